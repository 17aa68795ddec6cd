//! The state that results from the store's log. A clone is a snapshot, and costs nothing.
//!
//! A replay may read a compacted log in which a version's successor or lease is already removed,
//! while the version's own tombstone comes later. So no record may rely on an earlier one.
//!
//! Iterators yield `None` for each deleted entry that they skip, so that every step takes about the
//! same time.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use rpds::RedBlackTreeMapSync;
use synod_cluster::limits::MAX_OVERLAP_COUNT;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::checkpoint::Checkpointing;
use synod_cluster::state_log::{EncodedRecord, PROPOSAL_SIZE, StateError, StateMachine};
use synod_etcd::messages::{Header, KeyValue, Quota};
use synod_etcd::protobuf::Message;
use synod_etcd::{Error, KeyRange};
use synod_log::LogView;

use super::checkpoint::CHECKPOINTING;
use super::keys::{self, Garbage};
use super::limits::ENTRY_SIZE;
use super::record::{Lease, Place, Record, Restore};
use super::tree::Tree;
use super::version::Version;

/// Keys with their history, leases and quotas.
#[derive(Clone, Default)]
pub struct Store {
    /// Laid out as [`keys`] says.
    pub(super) tree: Tree,
    pub(super) totals: Totals,
    /// In the order of their prefixes.
    pub(super) quotas: Arc<Vec<Quota>>,
    /// A copy of the leases in the tree. Timers need them on the shard, which must not read files.
    pub(super) leases: RedBlackTreeMapSync<i64, Lease>,
    /// For the values that checkpoints leave there.
    pub(super) log: Option<LogView>,
}

synod_etcd::messages! {
    Totals {
        /// First offset that is not applied.
        1 end: u64,
        /// The highest of any version, or `compacted` where a restore has raised that above it.
        2 last_revision: i64,
        /// Reads and watches cannot begin before this revision.
        3 compacted: i64,
        4 key_count: u64,
        5 lease_count: u64,
        6 present_size: u64,
        /// Of all garbage.
        7 history_size: u64,
        8 restore: Option<Restore>,
    }
}

/// What a version counts for in limits and quotas.
pub(super) fn size_of(version: &KeyValue) -> u64 {
    deletion_size(&version.key) + version.value.len() as u64
}

pub(super) fn deletion_size(key: &[u8]) -> u64 {
    ENTRY_SIZE + key.len() as u64
}

impl Store {
    /// That of an empty store is 1.
    pub fn revision(&self) -> i64 {
        self.totals.last_revision.max(1)
    }

    pub(super) fn header(&self) -> Header {
        Header::at(self.revision())
    }

    /// What the present keys and the leases count for.
    pub(super) fn size(&self) -> u64 {
        self.totals.present_size + self.totals.lease_count * ENTRY_SIZE
    }

    pub(super) fn is_restoring(&self) -> bool {
        self.totals.restore.as_ref().is_some_and(|it| !it.is_finished)
    }

    /// What was made of reads of this store, unless one of them has failed.
    pub(super) fn vouch<T>(&self, made: Result<T, Error>) -> Result<T, Error> {
        if self.tree.is_corrupt() { Err(Error::UNREADABLE) } else { made }
    }

    pub(super) fn key(&self, key: &[u8]) -> Option<Version> {
        self.tree.get(&keys::present(key)).map(Version::decode)
    }

    /// The present keys of a range, in their order.
    pub(super) fn keys(&self, range: &KeyRange) -> impl Iterator<Item = Option<Version>> + use<'_> {
        let one = range.end.is_empty().then(|| self.key(&range.key));
        let many = one.is_none().then(|| self.tree.scan(keys::present_in(range)));
        one.into_iter().chain(many.into_iter().flatten().map(|(_, it)| it.map(Version::decode)))
    }

    /// What those keys of a range were at a revision that have changed since. Each step takes two
    /// seeks.
    pub(super) fn past_keys(
        &self,
        range: &KeyRange,
        revision: i64,
    ) -> impl Iterator<Item = Option<Version>> + use<'_> {
        let mut rest = keys::past_in(range);
        std::iter::from_fn(move || {
            let (any, _) = self.tree.scan(rest.clone()).next()?;
            rest.start = keys::past_up_to(&any, revision).end;
            Some(self.past_at(&any, revision))
        })
    }

    /// What a key was at a revision, if it has changed since.
    pub(super) fn past_value(&self, key: &[u8], revision: i64) -> Option<Version> {
        self.past_at(&keys::past(key, revision), revision)
    }

    fn past_at(&self, any: &[u8], revision: i64) -> Option<Version> {
        let (_, last) = self.tree.scan(keys::past_up_to(any, revision)).next()?;
        last.map(Version::decode).filter(|last| revision < last.ended)
    }

    /// The versions from a revision on, in the order in which they were made.
    pub(super) fn versions_from(&self, revision: i64) -> impl Iterator<Item = Version> {
        let all = self.tree.scan(keys::from(keys::version(Place { revision, index: 0 })));
        all.filter_map(|(_, version)| version.map(Version::decode))
    }

    /// Versions that are history, oldest first, with their sizes. Much that is gone may lie before
    /// the first: whoever asks again begins there.
    pub(super) fn garbage_from(&self, first: Garbage) -> impl Iterator<Item = (Garbage, u64)> {
        let all = self.tree.scan(keys::from(keys::garbage(first)));
        all.filter_map(|(key, size)| Some((keys::garbage_of(&key), size?.get_u64())))
    }

    pub(super) fn lease(&self, id: i64) -> Option<Lease> {
        self.leases.get(&id).cloned()
    }

    pub(super) fn leases_from(&self, id: i64) -> impl Iterator<Item = (i64, &Lease)> {
        self.leases.range(id..).map(|(id, lease)| (*id, lease))
    }

    pub(super) fn keys_of(&self, lease: i64) -> impl Iterator<Item = Bytes> {
        let all = self.tree.scan(keys::attached_to(lease));
        all.filter_map(|(key, value)| value.map(|_| keys::attached_of(&key)))
    }

    /// What the revision that ends a lease would count for.
    pub(super) fn revocation_size(&self, lease: i64) -> u64 {
        self.tree.get(&keys::attached_size(lease)).map_or(0, |mut size| size.get_u64())
    }

    pub(super) fn add_version(&mut self, version: &Version) {
        let (key, place, encoded) = (&version.key, version.place, version.encode());
        self.totals.last_revision = self.totals.last_revision.max(place.revision);
        self.tree.insert(keys::version(place), encoded.clone());
        if let Some(old) = self.key(key) {
            self.discharge(&old);
            self.add_garbage(place.revision, &old);
            let past = keys::past(key, old.mod_revision());
            self.tree.insert(past, Version { ended: place.revision, ..old }.encode());
            if version.is_deletion() {
                self.tree.remove(keys::present(key));
            }
        }
        if version.is_deletion() {
            self.add_garbage(deletion_freed_by(place), version);
        } else {
            self.tree.insert(keys::present(key), encoded);
            self.charge(version);
        }
    }

    fn add_garbage(&mut self, freed_by: i64, version: &Version) {
        self.tree.insert(keys::garbage((freed_by, version.place)), number(version.size()));
        self.totals.history_size += version.size();
    }

    fn remove_version(&mut self, place: Place) {
        let Some(version) = self.tree.get(&keys::version(place)).map(Version::decode) else {
            return;
        };
        self.tree.remove(keys::version(place));
        let past = keys::past(&version.key, place.revision);
        let freed_by = match self.tree.get(&past).map(Version::decode) {
            Some(Version { ended, .. }) => {
                self.tree.remove(past);
                ended
            }
            None if version.is_deletion() => deletion_freed_by(place),
            None if self.tree.is_corrupt() => return,
            None => {
                self.tree.remove(keys::present(&version.key));
                return self.discharge(&version);
            }
        };
        self.tree.remove(keys::garbage((freed_by, place)));
        self.totals.history_size -= version.size();
    }

    /// Counts a present key towards the store, its quotas and its lease.
    fn charge(&mut self, version: &Version) {
        self.count(version, 1);
        if version.lease != 0 {
            self.tree.insert(keys::attached(version.lease, &version.key), Bytes::new());
        }
    }

    fn discharge(&mut self, version: &Version) {
        self.count(version, -1);
        if version.lease != 0 {
            self.tree.remove(keys::attached(version.lease, &version.key));
        }
    }

    fn count(&mut self, version: &Version, sign: i64) {
        let add = |sum: u64, size: u64| sum.saturating_add_signed(sign * size.cast_signed());
        self.totals.key_count = add(self.totals.key_count, 1);
        self.totals.present_size = add(self.totals.present_size, version.size());
        if self.quotas.iter().any(|quota| version.key.starts_with(&quota.prefix)) {
            let quotas = Arc::make_mut(&mut self.quotas).iter_mut();
            for quota in quotas.filter(|quota| version.key.starts_with(&quota.prefix)) {
                quota.used = add(quota.used, version.size());
            }
        }
        if version.lease != 0 {
            let key = keys::attached_size(version.lease);
            match add(self.revocation_size(version.lease), deletion_size(&version.key)) {
                0 => self.tree.remove(key),
                size => self.tree.insert(key, number(size)),
            }
        }
    }

    fn set_lease(&mut self, id: i64, lease: Option<&Lease>) {
        let was_there = self.lease(id).is_some();
        self.totals.lease_count += u64::from(lease.is_some());
        self.totals.lease_count -= u64::from(was_there);
        match lease {
            Some(lease) => {
                self.leases.insert_mut(id, lease.clone());
                self.tree.insert(keys::lease(id), lease.encode().into());
            }
            None if self.leases.remove_mut(&id) => self.tree.remove(keys::lease(id)),
            None => {}
        }
    }

    fn set_quota(&mut self, prefix: &Bytes, limit: Option<u64>) {
        let known = self.quotas.iter().find(|quota| quota.prefix == prefix).map(|it| it.used);
        let sum = || self.keys(&KeyRange::prefixed(prefix)).flatten().map(|it| it.size()).sum();
        let quota = limit.map(|limit| Quota {
            prefix: prefix.clone(),
            limit,
            used: known.unwrap_or_else(sum),
        });
        let quotas = Arc::make_mut(&mut self.quotas);
        quotas.retain(|quota| quota.prefix != prefix);
        quotas.extend(quota);
        quotas.sort_by(|a, b| a.prefix.cmp(&b.prefix));
    }
}

fn number(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// A watch may begin at the compacted revision, and has to see a deletion there.
fn deletion_freed_by(place: Place) -> i64 {
    place.revision + i64::from(!is_planted(PlantedBug::DeletionCompactedEarly))
}

impl StateMachine for Store {
    type Record = Record;

    const CHECKPOINTING: Option<Checkpointing<Store>> = Some(CHECKPOINTING);

    /// To read a value, the leader verifies its whole batch.
    const PROPOSAL_SIZE: usize = PROPOSAL_SIZE / MAX_OVERLAP_COUNT;

    fn is_cold(&self) -> bool {
        self.tree.is_cold()
    }

    fn apply(&mut self, offset: u64, record: &Record) -> Result<(), StateError> {
        match record {
            // It only waits to be rebuilt from the log.
            _ if self.tree.is_corrupt() => {}
            Record::Version(place, Some(version)) => {
                let is_late = place.revision < self.totals.last_revision && !place.is_restored();
                if is_late || place.revision != version.mod_revision {
                    return Err(format!("the key version at {place:?} is out of order").into());
                }
                self.add_version(&Version::new(*place, offset, version));
            }
            Record::Version(place, None) => self.remove_version(*place),
            Record::Lease(id, lease) => self.set_lease(*id, lease.as_ref()),
            Record::Quota(prefix, limit) => self.set_quota(prefix, *limit),
            Record::Compacted(revision) => {
                self.totals.compacted = *revision;
                self.totals.last_revision = self.totals.last_revision.max(*revision);
            }
            Record::Restore(restore) => self.totals.restore = Some(restore.clone()),
        }
        self.totals.end = offset + 1;
        Ok(())
    }

    fn encode(record: &Record) -> EncodedRecord {
        record.encode()
    }

    fn decode(record: &EncodedRecord) -> Result<Record, StateError> {
        Record::decode(record)
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({} keys at revision {})", self.totals.key_count, self.revision())
    }
}
