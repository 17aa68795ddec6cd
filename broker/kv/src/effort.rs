//! A request's remaining budget for scanning and responding, and the values it reads from the log.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_cluster::state_log::batches::{Run, runs};
use synod_cluster::state_log::{EncodedRecord, PROPOSAL_SIZE, StateError};
use synod_etcd::Error;
use synod_etcd::messages::KeyValue;
use synod_log::waiting;
use synod_wire::batch::Batches;

use super::Store;
use super::limits::{ANSWER_SIZE, BRIEF_READ_KEYS, NUMBERS_SIZE, SEEK_KEYS};
use super::record::Record;
use super::version::Version;

/// Batches that a request keeps at hand: neighbours are often written together.
const KEPT_BATCHES: usize = 16;

/// So many bytes of a batch, or so many of its records, take as long to read as one key.
const LIKE_A_KEY: (usize, usize) = (4 << 10, 8);

/// The unit is the time that it takes to look at one key.
#[derive(Debug)]
pub(super) struct Effort {
    key_count: usize,
    answer_size: usize,
    /// Whether it may wait for the device to read a value.
    may_wait: bool,
    batches: VecDeque<Vec<Run>>,
}

impl Effort {
    pub(super) fn new(key_count: usize) -> Effort {
        Effort { key_count, answer_size: ANSWER_SIZE, may_wait: true, batches: VecDeque::new() }
    }

    /// For a read that is better left to another thread than hold up the shard.
    pub(super) fn brief() -> Effort {
        Effort { may_wait: false, ..Effort::new(BRIEF_READ_KEYS) }
    }

    /// Counts a key that is looked at.
    pub(super) fn look(&mut self) -> Result<(), Error> {
        self.spend(1)
    }

    pub(super) fn spend(&mut self, key_count: usize) -> Result<(), Error> {
        self.key_count = self.key_count.checked_sub(key_count).ok_or(Error::TOO_MANY_KEYS)?;
        Ok(())
    }

    /// Counts versions that go into the answer, and gives them their values. It reads those in the
    /// order of the log, and so each batch once.
    pub(super) fn tell(
        &mut self,
        store: &Store,
        mut versions: Vec<Version>,
    ) -> Result<Vec<KeyValue>, Error> {
        let left = self.answer_size.checked_sub(versions.iter().map(Version::told_size).sum());
        self.answer_size = left.ok_or(Error::ANSWER_TOO_LARGE)?;
        let mut unread: Vec<_> = versions.iter_mut().filter(|it| it.value.is_none()).collect();
        unread.sort_unstable_by_key(|it| it.offset);
        for version in unread {
            version.value = Some(self.value(store, version)?);
        }
        Ok(versions.iter().map(|it| it.with(it.value.clone().unwrap_or_default())).collect())
    }

    pub(super) fn value(&mut self, store: &Store, version: &Version) -> Result<Bytes, Error> {
        if let Some(value) = &version.value {
            return Ok(value.clone());
        }
        if self.record(version.offset).is_none() {
            self.read_batch(store, version)?;
        }
        // A long read may find that compaction has removed what its snapshot still has.
        match self.record(version.offset).map(Record::decode) {
            Some(Ok(Record::Version(place, Some(it)))) if place == version.place => {
                Ok(it.value.clone())
            }
            _ => Err(Error::UNREADABLE),
        }
    }

    fn record(&self, offset: u64) -> Option<&EncodedRecord> {
        let mut runs = self.batches.iter().flatten();
        runs.find_map(|run| run.records.get(offset.checked_sub(run.base)? as usize))
    }

    /// Corruption that this meets is repaired from peers, as for any reader of the log.
    fn read_batch(&mut self, store: &Store, version: &Version) -> Result<(), Error> {
        let log = store.log.as_ref().ok_or(Error::UNREADABLE)?;
        let (offset, size) = (version.offset, PROPOSAL_SIZE + version.value_size);
        if !log.is_resident(offset, size) {
            if !self.may_wait {
                return Err(Error::TOO_MANY_KEYS);
            }
            // This may be a write on the shard. The following ones go to another thread.
            let _exception = waiting::allow();
            store.tree.note_cache_miss();
            log.load(offset, size);
        }
        let read = || -> Result<_, StateError> {
            let bytes = log.read(offset, 0, true, log.end())?.batches.pop().unwrap_or_default();
            Ok((
                bytes.len(),
                runs(&Batches::new(bytes).next().ok_or("the log has no batch at this offset")??)?,
            ))
        };
        let (size, runs) = read().or(Err(Error::UNREADABLE))?;
        let count: usize = runs.iter().map(|run| run.records.len()).sum();
        self.batches.truncate(KEPT_BATCHES - 1);
        self.batches.push_front(runs);
        self.spend(SEEK_KEYS + size / LIKE_A_KEY.0 + count / LIKE_A_KEY.1)
    }
}

/// Bytes of a version in an answer, at most.
pub(super) fn told_size(version: &KeyValue) -> usize {
    NUMBERS_SIZE + version.key.len() + version.value.len()
}
