//! S24: the KV store is strictly serializable, watches deliver every change in order, a lock has
//! one holder, and the tokens in a fenced log never decrease.
//!
//! Each response has a revision, which must not be older than any revision returned before the
//! request was sent. The response must match a simple model, the list of all decided versions, at
//! that revision.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_etcd::KeyRange;
use synod_etcd::messages::{
    KeyValue, LeaderKey, RangeRequest, RequestOp, ResponseOp, TxnRequest, TxnResponse,
};
use synod_etcd::protobuf::{Budget, Message};

use crate::checks::violation::{Checked, Violation, demand};

const KEYS: &str = "S24 keys are strictly serializable";
const WATCHES: &str = "S24 watches tell everything once";
const LOCKS: &str = "S24 a lock has one holder";
pub(crate) const LEASES: &str = "S24 no lease ends early";

/// The prefix of keys whose values only get longer.
pub(crate) const LISTS: &str = "list/";

/// What a client was told about a revision.
#[derive(Debug)]
pub(crate) enum Fact {
    Range(RangeRequest, Vec<KeyValue>),
    /// It compares revisions of change, and puts values that nobody else puts.
    Txn(TxnRequest, TxnResponse),
    /// It was surely not done.
    Refused(TxnRequest),
    /// All that happened to a range from a revision on.
    Watched(KeyRange, i64, Vec<KeyValue>),
    Locked(LeaderKey),
}

/// All that clients were told.
#[derive(Debug, Default)]
pub(crate) struct Told {
    /// With the least revision that each may have, and the one that it has.
    facts: Vec<(i64, i64, Fact)>,
    revision: i64,
    /// Of acknowledged records of the fenced topic, by offset.
    pub(crate) tokens: BTreeMap<u64, i64>,
}

/// All decided versions, in the order of the log.
struct History(Vec<KeyValue>);

impl Told {
    /// The greatest that anybody knows of.
    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    pub(crate) fn note(&mut self, floor: i64, revision: i64, fact: Fact) {
        self.revision = self.revision.max(revision);
        self.facts.push((floor, revision, fact));
    }

    /// `log`: key and value of each record that was ever decided.
    pub(crate) fn check<'a>(&self, log: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Checked {
        let versions = log.filter(|(key, _)| key.starts_with(b"v"));
        let versions = versions.map(|(_, value)| KeyValue::decode(value, Budget::ANSWER));
        let versions = versions.collect::<Result<_, _>>();
        let history = History(versions.map_err(|error| Violation::new(KEYS, error.message))?);
        history.check()?;
        for (floor, revision, fact) in &self.facts {
            let name = match fact {
                Fact::Watched(..) => WATCHES,
                Fact::Locked(_) => LOCKS,
                _ => KEYS,
            };
            demand(name, floor <= revision, || format!("revision {revision} after {floor}"))?;
            demand(name, history.bears_out(*revision, fact), || {
                format!("at {revision}: {fact:?}")
            })?;
        }
        demand(LOCKS, self.tokens.values().is_sorted(), || format!("tokens {:?}", self.tokens))
    }
}

impl History {
    /// Revisions have no gaps, and each version follows from the one before it.
    fn check(&self) -> Checked {
        let (mut revision, mut keys) = (1, BTreeMap::new());
        for new in &self.0 {
            let old = keys.insert(&new.key, new).filter(|old| !old.is_deletion());
            let follows = match old {
                None => (new.version, new.create_revision) == (1, new.mod_revision),
                Some(_) if new.is_deletion() => true,
                Some(old) => {
                    (new.version, new.create_revision) == (old.version + 1, old.create_revision)
                        && (!new.key.starts_with(LISTS.as_bytes())
                            || new.value.starts_with(&old.value))
                }
            };
            let is_next = [revision, revision + 1].contains(&new.mod_revision);
            demand(KEYS, follows && is_next, || format!("{new:?} after {revision} and {old:?}"))?;
            revision = new.mod_revision;
        }
        Ok(())
    }

    fn bears_out(&self, revision: i64, fact: &Fact) -> bool {
        match fact {
            Fact::Range(request, read) => {
                let revision = if request.revision == 0 { revision } else { request.revision };
                self.at(revision, &KeyRange::new(&request.key, &request.range_end)).eq(read)
            }
            Fact::Txn(request, response) => self.bears_out_txn(revision, request, response),
            Fact::Refused(request) => self.has_puts(request, None),
            Fact::Watched(range, from, told) => {
                let since =
                    self.0.iter().filter(|it| (*from..=revision).contains(&it.mod_revision));
                since.filter(|it| range.contains(&it.key)).eq(told)
            }
            Fact::Locked(holder) => {
                let queue = KeyRange::prefixed(&holder.name);
                self.at(revision, &queue).map(|it| it.create_revision).min() == Some(holder.rev)
            }
        }
    }

    fn bears_out_txn(&self, revision: i64, request: &TxnRequest, response: &TxnResponse) -> bool {
        let is_idle =
            |it: &ResponseOp| matches!(it, ResponseOp::DeleteRange(it) if it.deleted == 0);
        let before = revision - i64::from(!response.responses.iter().all(is_idle));
        let changed = |revision, key| {
            self.at(revision, &KeyRange::new(key, &Bytes::new()))
                .next()
                .map_or(0, |it| it.mod_revision)
        };
        let holds = request.compare.iter().all(|it| changed(before, &it.key) == it.mod_revision);
        let mut operations = request.success.iter();
        holds == response.succeeded
            && self.has_puts(request, holds.then_some(revision))
            && !operations.any(
                |it| matches!(it, RequestOp::DeleteRange(it) if changed(revision, &it.key) > 0),
            )
    }

    /// Whether each put of a transaction is there once, at this revision; or not at all.
    fn has_puts(&self, request: &TxnRequest, revision: Option<i64>) -> bool {
        request.success.iter().all(|operation| {
            let RequestOp::Put(put) = operation else { return true };
            let same = self.0.iter().filter(|it| (&it.key, &it.value) == (&put.key, &put.value));
            same.map(|it| it.mod_revision).eq(revision)
        })
    }

    fn at(&self, revision: i64, range: &KeyRange) -> impl Iterator<Item = &KeyValue> {
        let mut keys = BTreeMap::new();
        let until =
            self.0.iter().filter(|it| it.mod_revision <= revision && range.contains(&it.key));
        keys.extend(until.map(|it| (&it.key, it)));
        keys.into_values().filter(|it| !it.is_deletion())
    }
}
