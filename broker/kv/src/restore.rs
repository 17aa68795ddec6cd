//! Replaces the store's contents with those of a snapshot, in steps that a client drives.
//!
//! ```text
//! clear    close the store, raise its revision, remove versions, leases and quotas
//! load     write the snapshot's quotas, leases and keys; keys keep their revisions
//! finish   open the store
//! ```
//!
//! The progress is in the log, so a new leader continues, and no client reads half a snapshot.
//!
//! Fencing tokens are revisions, and the snapshot does not know which were issued after it was
//! saved, perhaps by a cluster that is lost. So the revision rises to the time in microseconds,
//! which no store overtakes, and the keys of locks are created again above it.

use std::sync::Arc;

use synod_cluster::state_log::{EncodedRecord, StateMachine};
use synod_etcd::Error;
use synod_etcd::messages::{
    KeyValue, RestoreClear, RestoreLoad, RestoreRequest, RestoreResponse, RestoreStep,
    SnapshotLease,
};

use super::ask::Written;
use super::limits::{ENTRY_SIZE, MAX_REVISION, MAX_TTL, MIN_TTL, REVISION_SIZE, SWEPT_VERSIONS};
use super::record::{Lease, Place, Record, Restore};
use super::{Store, space};

/// What one step of a restore makes of the store.
pub(super) fn step(
    store: &Store,
    RestoreRequest { id, step }: RestoreRequest,
    store_size: u64,
    wall_ms: i64,
) -> Written {
    let last = store.totals.restore.clone().unwrap_or_default();
    let is_own = id != 0 && id == last.id;
    let mut edit = Edit { store: store.clone(), records: Vec::new() };
    match step {
        RestoreStep::Inspect(_) => {}
        RestoreStep::Clear(_) if is_own && last.is_cleared => {}
        RestoreStep::Clear(_) if is_own => edit.clear(last)?,
        RestoreStep::Clear(it) if id != 0 && it.previous_id == last.id => {
            edit.begin(id, &it, store_size, wall_ms)?;
        }
        RestoreStep::Clear(_) => return Err(Error::RESTORE_SUPERSEDED),
        RestoreStep::Finish(_) if is_own && last.is_finished => {}
        _ if !is_own || !last.is_cleared || last.is_finished => {
            return Err(Error::RESTORE_SUPERSEDED);
        }
        RestoreStep::Load(it) => edit.load(it, store_size)?,
        RestoreStep::Finish(it) if it.key_count == store.totals.key_count => {
            // A watch that was opened meanwhile waits for the next revision, and has to end, too.
            edit.add(Record::Compacted(store.revision() + 2))?;
            edit.add(Record::Restore(Restore { is_finished: true, ..last }))?;
        }
        RestoreStep::Finish(_) => return Err(Error::INVALID_SNAPSHOT),
        RestoreStep::Unknown => return Err(Error::UNKNOWN_METHOD),
    }
    let Restore { id, is_cleared, .. } = edit.store.totals.restore.clone().unwrap_or_default();
    let header = edit.store.header();
    Ok((edit.records, RestoreResponse { header, id, is_cleared, ..Default::default() }.into()))
}

/// The record that raises the revision of a store whose log was restored from a backup.
pub fn revision_jump(wall_ms: i64) -> EncodedRecord {
    Record::Compacted(revision_at(wall_ms)).encode()
}

fn revision_at(wall_ms: i64) -> i64 {
    wall_ms.saturating_mul(1000).min(MAX_REVISION)
}

/// Records, and the store that has them applied.
struct Edit {
    store: Store,
    records: Vec<Record>,
}

impl Edit {
    fn add(&mut self, record: Record) -> Result<(), Error> {
        self.store.apply(self.store.totals.end, &record).or(Err(Error::INVALID_SNAPSHOT))?;
        self.records.push(record);
        Ok(())
    }

    fn begin(
        &mut self,
        id: u64,
        snapshot: &RestoreClear,
        store_size: u64,
        wall_ms: i64,
    ) -> Result<(), Error> {
        let store = &self.store;
        if store.size() > 0 && !snapshot.replace && !store.is_restoring() {
            return Err(Error::NOT_EMPTY);
        }
        if snapshot.entry_count.saturating_mul(ENTRY_SIZE).saturating_add(snapshot.size)
            > store_size
        {
            return Err(Error::SNAPSHOT_TOO_LARGE);
        }
        if snapshot.revision > MAX_REVISION {
            return Err(Error::INVALID_SNAPSHOT);
        }
        // Watches wait for the revision behind the present one. That is compacted, too.
        let revision = revision_at(wall_ms).max(store.revision().max(snapshot.revision) + 2);
        for quota in store.quotas.clone().iter() {
            self.add(Record::Quota(quota.prefix.clone(), None))?;
        }
        self.add(Record::Compacted(revision))?;
        self.add(Record::Restore(Restore { id, next_lease: i64::MIN, ..Restore::default() }))
    }

    /// Removes the next versions, or else the next leases.
    fn clear(&mut self, mut restore: Restore) -> Result<(), Error> {
        let store = self.store.clone();
        for version in store.versions_from(restore.next_revision).take(SWEPT_VERSIONS.1) {
            restore.next_revision = version.mod_revision();
            self.add(Record::Version(version.place, None))?;
        }
        let leases = store.leases_from(restore.next_lease);
        for (id, _) in leases.take(SWEPT_VERSIONS.1 - self.records.len()) {
            restore.next_lease = id;
            self.add(Record::Lease(id, None))?;
        }
        restore.is_cleared = self.records.len() < SWEPT_VERSIONS.1;
        self.add(Record::Restore(restore))
    }

    /// Skips the leases and keys that are there: the request is a retry.
    fn load(&mut self, load: RestoreLoad, store_size: u64) -> Result<(), Error> {
        for quota in load.quotas {
            let (records, _) = space::set_quota(&self.store, quota)?;
            records.into_iter().try_for_each(|record| self.add(record))?;
        }
        for SnapshotLease { id, ttl } in load.leases {
            if id != 0 && self.store.lease(id).is_none() {
                let (ttl, granted) = (ttl.clamp(MIN_TTL, MAX_TTL), self.store.totals.end);
                self.add(Record::Lease(id, Some(Lease { ttl, left: ttl, granted })))?;
            }
        }
        for kv in load.kvs {
            if kv.mod_revision >= self.store.totals.compacted {
                return Err(Error::INVALID_SNAPSHOT);
            }
            self.add_key(Place::restored(kv.mod_revision, self.store.totals.end), kv)?;
        }
        for kv in load.locks {
            let revision = self.store.revision() + 1;
            let kv = KeyValue { create_revision: revision, mod_revision: revision, ..kv };
            self.add_key(Place { revision, index: 0 }, kv)?;
        }
        if self.store.size() > store_size { Err(Error::SNAPSHOT_TOO_LARGE) } else { Ok(()) }
    }

    fn add_key(&mut self, place: Place, kv: KeyValue) -> Result<(), Error> {
        let lease = kv.lease;
        let is_valid = !kv.key.is_empty()
            && (1..=kv.mod_revision).contains(&kv.create_revision)
            && (1..=MAX_REVISION).contains(&kv.version)
            && (lease == 0 || self.store.lease(lease).is_some());
        if !is_valid {
            return Err(Error::INVALID_SNAPSHOT);
        }
        if self.store.key(&kv.key).is_none() {
            self.add(Record::Version(place, Some(Arc::new(kv))))?;
        }
        let fits = lease == 0 || self.store.revocation_size(lease) <= REVISION_SIZE;
        if fits { Ok(()) } else { Err(Error::LEASE_FULL) }
    }
}
