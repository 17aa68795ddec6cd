//! The fold of the store's log. Its maps are persistent: a clone is a snapshot, and costs nothing.
//!
//! A fold may meet a log that compaction has thinned out, where a version's successor or lease is
//! gone and its own tombstone still to come. So no record relies on an earlier one.

use std::sync::Arc;
use std::{fmt, iter};

use bytes::Bytes;
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};
use synod_etcd::KeyRange;
use synod_etcd::messages::{Header, KeyValue, Quota};

use super::limits::ENTRY_SIZE;
use super::record::{Lease, Place, Record};
use crate::planted::{PlantedBug, is_planted};
use crate::state_log::{EncodedRecord, StateError, StateMachine};

/// Keys with their history, leases and quotas.
#[derive(Clone, Default, PartialEq)]
pub struct Store {
    /// First offset that is not folded in.
    pub(super) end: u64,
    /// Of the last version. Compaction leaves that one, so no record says it.
    last_revision: i64,
    /// Reads and watches cannot begin before this revision.
    pub(super) compacted: i64,
    /// All that the log holds, deletions too. Each is in `present` or in `garbage`.
    versions: Map<Place, Arc<KeyValue>>,
    present: Map<Bytes, (Place, Arc<KeyValue>)>,
    /// Values that were replaced or deleted, by key and revision, and the revision that did so.
    past: Map<(Bytes, i64), (i64, Arc<KeyValue>)>,
    /// Sizes of versions that may go, by the revision that has to be compacted for that.
    garbage: Map<(i64, Place), u64>,
    pub(super) leases: Map<i64, Lease>,
    /// By lease, for those that have keys.
    attached: Map<i64, Attached>,
    /// In the order of their prefixes.
    pub(super) quotas: Arc<Vec<Quota>>,
    present_size: u64,
    /// Sum of `garbage`.
    pub(super) history_size: u64,
}

#[derive(Clone, Default, PartialEq)]
struct Attached {
    keys: Set<Bytes>,
    /// What their deletions count for.
    size: u64,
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
        self.last_revision.max(1)
    }

    pub(super) fn header(&self) -> Header {
        Header::at(self.revision())
    }

    /// What the present keys and the leases count for.
    pub(super) fn size(&self) -> u64 {
        self.present_size + self.leases.size() as u64 * ENTRY_SIZE
    }

    pub(super) fn key_count(&self) -> usize {
        self.present.size()
    }

    pub(super) fn key(&self, key: &[u8]) -> Option<&KeyValue> {
        self.present.get(key).map(|(_, version)| &**version)
    }

    /// The present keys of a range, in their order.
    pub(super) fn keys(&self, range: KeyRange) -> impl Iterator<Item = &KeyValue> {
        let from = self.present.range(range.key.clone()..).map(|(_, (_, version))| &**version);
        from.take_while(move |version| range.contains(&version.key))
    }

    /// What the keys of a range were at a revision, in their order. A key that had no value then
    /// comes as `None`, so that each step takes about as long.
    pub(super) fn keys_at(
        &self,
        range: KeyRange,
        revision: i64,
    ) -> impl Iterator<Item = Option<&KeyValue>> {
        let mut present = self.keys(range.clone()).peekable();
        let after = |from| self.past.range(from..).next().map(|((key, _), _)| key);
        let first = (revision < self.revision()).then(|| after((range.key.clone(), 0))).flatten();
        let past = iter::successors(first, move |key| after(((*key).clone(), i64::MAX)));
        let mut past = past.take_while(move |key| range.contains(key)).peekable();
        iter::from_fn(move || {
            match past.next_if(|key| present.peek().is_none_or(|it| **key <= it.key)) {
                Some(key) => Some(self.past_value(key, revision)),
                None => present.next().map(|it| (it.mod_revision <= revision).then_some(it)),
            }
        })
    }

    /// What a key was at a revision, if it has changed since.
    pub(super) fn past_value(&self, key: &Bytes, revision: i64) -> Option<&KeyValue> {
        let (_, (ended, version)) = self.past.range(..=(key.clone(), revision)).next_back()?;
        (version.key == key && revision < *ended).then_some(version)
    }

    /// The versions from a revision on, in the order in which they were made.
    pub(super) fn versions_from(&self, revision: i64) -> impl Iterator<Item = &KeyValue> {
        self.versions.range(Place { revision, index: 0 }..).map(|(_, version)| &**version)
    }

    /// Versions that are history, oldest first: the revision whose compaction frees each, where it
    /// is, and its size.
    pub(super) fn garbage(&self) -> impl Iterator<Item = (i64, Place, u64)> {
        self.garbage.iter().map(|((revision, place), size)| (*revision, *place, *size))
    }

    pub(super) fn keys_of(&self, lease: i64) -> impl Iterator<Item = &Bytes> {
        self.attached.get(&lease).into_iter().flat_map(|it| it.keys.iter())
    }

    /// What the revision that ends a lease would count for.
    pub(super) fn revocation_size(&self, lease: i64) -> u64 {
        self.attached.get(&lease).map_or(0, |it| it.size)
    }

    pub(super) fn add_version(&mut self, place: Place, version: &Arc<KeyValue>) {
        let key = &version.key;
        self.last_revision = place.revision;
        self.versions.insert_mut(place, version.clone());
        if let Some((old_place, old)) = self.present.get(key).cloned() {
            self.discharge(&old);
            self.add_garbage(place.revision, old_place, &old);
            self.past.insert_mut((old.key.clone(), old_place.revision), (place.revision, old));
        }
        if version.is_deletion() {
            self.present.remove_mut(key);
            self.add_garbage(deletion_freed_by(place), place, version);
        } else {
            self.present.insert_mut(key.clone(), (place, version.clone()));
            self.charge(version);
        }
    }

    fn add_garbage(&mut self, freed_by: i64, place: Place, version: &KeyValue) {
        self.garbage.insert_mut((freed_by, place), size_of(version));
        self.history_size += size_of(version);
    }

    fn remove_version(&mut self, place: Place) {
        let Some(version) = self.versions.get(&place).cloned() else { return };
        self.versions.remove_mut(&place);
        let past_key = (version.key.clone(), place.revision);
        let freed_by = match self.past.get(&past_key) {
            Some((ended, _)) => *ended,
            None if version.is_deletion() => deletion_freed_by(place),
            None => {
                self.present.remove_mut(&version.key);
                return self.discharge(&version);
            }
        };
        self.past.remove_mut(&past_key);
        self.garbage.remove_mut(&(freed_by, place));
        self.history_size -= size_of(&version);
    }

    /// Counts a present key towards the store, its quotas and its lease.
    fn charge(&mut self, version: &KeyValue) {
        self.usage(&version.key).for_each(|used| *used += size_of(version));
        if version.lease != 0 && !self.attached.contains_key(&version.lease) {
            self.attached.insert_mut(version.lease, Attached::default());
        }
        if let Some(attached) = self.attached_mut(version.lease) {
            attached.keys.insert_mut(version.key.clone());
            attached.size += deletion_size(&version.key);
        }
    }

    fn discharge(&mut self, version: &KeyValue) {
        self.usage(&version.key).for_each(|used| *used -= size_of(version));
        if let Some(attached) = self.attached_mut(version.lease) {
            attached.keys.remove_mut(&version.key);
            attached.size -= deletion_size(&version.key);
            if attached.keys.is_empty() {
                self.attached.remove_mut(&version.lease);
            }
        }
    }

    fn attached_mut(&mut self, lease: i64) -> Option<&mut Attached> {
        (lease != 0).then(|| self.attached.get_mut(&lease))?
    }

    /// The sums that a key is a part of.
    fn usage(&mut self, key: &[u8]) -> impl Iterator<Item = &mut u64> {
        let quotas = Arc::make_mut(&mut self.quotas).iter_mut();
        let quotas = quotas.filter(|quota| key.starts_with(&quota.prefix));
        quotas.map(|quota| &mut quota.used).chain([&mut self.present_size])
    }

    fn set_quota(&mut self, prefix: &Bytes, limit: Option<u64>) {
        let used = || self.keys(KeyRange::prefixed(prefix)).map(size_of).sum();
        let quota = limit.map(|limit| Quota { prefix: prefix.clone(), limit, used: used() });
        let quotas = Arc::make_mut(&mut self.quotas);
        quotas.retain(|quota| quota.prefix != prefix);
        quotas.extend(quota);
        quotas.sort_by(|a, b| a.prefix.cmp(&b.prefix));
    }
}

/// A watch may begin at the compacted revision, and has to see a deletion there.
fn deletion_freed_by(place: Place) -> i64 {
    place.revision + i64::from(!is_planted(PlantedBug::DeletionCompactedEarly))
}

impl StateMachine for Store {
    type Record = Record;

    fn apply(&mut self, offset: u64, record: &Record) -> Result<(), StateError> {
        match record {
            Record::Version(place, Some(version)) => {
                if place.revision < self.last_revision || place.revision != version.mod_revision {
                    return Err(format!("a version at {place:?} is out of order").into());
                }
                self.add_version(*place, version);
            }
            Record::Version(place, None) => self.remove_version(*place),
            Record::Lease(id, Some(lease)) => self.leases.insert_mut(*id, lease.clone()),
            Record::Lease(id, None) => _ = self.leases.remove_mut(id),
            Record::Quota(prefix, limit) => self.set_quota(prefix, *limit),
            Record::Compacted(revision) => self.compacted = *revision,
        }
        self.end = offset + 1;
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
        write!(f, "Store({} keys at revision {})", self.key_count(), self.revision())
    }
}
