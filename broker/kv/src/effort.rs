//! A request's remaining budget for scanning and responding, and the values it reads from the log.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use synod_cluster::state_log::batches::BATCH_SIZE_LIMIT;
use synod_cluster::state_log::{EncodedRecord, StateMachine};
use synod_etcd::Error;
use synod_etcd::messages::KeyValue;
use synod_log::{LogView, waiting};
use synod_wire::batch::{Batches, RecordIter};

use super::Store;
use super::limits::{ANSWER_SIZE, BRIEF_READ_KEYS, LONG_READ_KEYS, NUMBERS_SIZE, SEEK_KEYS};
use super::record::Record;
use super::version::Version;

/// Batches that a request keeps at hand: neighbours are often written together.
const KEPT_BATCHES: usize = 16;

/// Values that lie in more batches are left to another thread before the first is read.
const BRIEF_BATCHES: usize = 16;

/// So many bytes of a batch, or so many of its records, take as long to read as one key.
const LIKE_A_KEY: (usize, usize) = (4 << 10, 8);

/// The unit is the time that it takes to look at one key.
#[derive(Debug)]
pub(super) struct Effort {
    key_count: usize,
    answer_size: usize,
    waiting: Waiting,
    batches: VecDeque<OpenBatch>,
}

/// Whether a request may wait for the device to read a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Waiting {
    Never,
    /// It may run on the shard, but cannot be left to another thread any more.
    AsException,
    Always,
}

impl Effort {
    pub(super) fn new(key_count: usize) -> Effort {
        Effort {
            key_count,
            answer_size: ANSWER_SIZE,
            waiting: Waiting::AsException,
            batches: VecDeque::new(),
        }
    }

    /// For a read that is better left to another thread than hold up the shard.
    pub(super) fn brief() -> Effort {
        Effort { waiting: Waiting::Never, ..Effort::new(BRIEF_READ_KEYS) }
    }

    /// For a read on that other thread.
    pub(super) fn long() -> Effort {
        Effort { waiting: Waiting::Always, ..Effort::new(LONG_READ_KEYS) }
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
        if self.waiting == Waiting::Never && batch_count(&unread) > BRIEF_BATCHES {
            return Err(Error::TOO_MANY_KEYS);
        }
        for version in unread {
            version.value = Some(self.value(store, version)?);
        }
        Ok(versions.iter().map(|it| it.with(it.value.clone().unwrap_or_default())).collect())
    }

    pub(super) fn value(&mut self, store: &Store, version: &Version) -> Result<Bytes, Error> {
        if let Some(value) = &version.value {
            return Ok(value.clone());
        }
        if !self.batches.iter().any(|it| it.offsets.contains(&version.offset)) {
            self.read_batch(store, version)?;
        }
        // A long read may find that compaction has removed what its snapshot still has.
        let batch = self.batches.iter_mut().find(|it| it.offsets.contains(&version.offset));
        match batch.and_then(|it| it.record(version.offset)).as_ref().map(Record::decode) {
            Some(Ok(Record::Version(place, Some(it)))) if place == version.place => {
                Ok(it.value.clone())
            }
            _ => Err(Error::UNREADABLE),
        }
    }

    /// Corruption that this meets is repaired from peers, as for any reader of the log.
    fn read_batch(&mut self, store: &Store, version: &Version) -> Result<(), Error> {
        let log = store.log.as_ref().ok_or(Error::UNREADABLE)?;
        let offset = version.offset;
        let bytes = if self.waiting == Waiting::Always {
            log.load_batch(offset)
        } else {
            self.make_resident(store, log, version)?;
            log.read(offset, 0, true, log.end()).map(|mut slice| slice.batches.pop())
        };
        let batch = bytes.ok().flatten().and_then(OpenBatch::new).ok_or(Error::UNREADABLE)?;
        let size = batch.rest.data().len();
        let count = batch.rest.remaining();
        self.batches.truncate(KEPT_BATCHES - 1);
        self.batches.push_front(batch);
        self.spend(SEEK_KEYS + size / LIKE_A_KEY.0 + count / LIKE_A_KEY.1)
    }

    fn make_resident(&self, store: &Store, log: &LogView, version: &Version) -> Result<(), Error> {
        let size = Store::PROPOSAL_SIZE + version.value_size;
        if log.is_resident(version.offset, size) {
            return Ok(());
        }
        if self.waiting == Waiting::Never {
            return Err(Error::TOO_MANY_KEYS);
        }
        // This may be a write on the shard. The following ones go to another thread.
        let _exception = waiting::allow();
        store.tree.note_cache_miss();
        log.load(version.offset, size);
        Ok(())
    }
}

/// A low estimate of the batches that hold these versions, which are in the order of the log.
fn batch_count(versions: &[&mut Version]) -> usize {
    let are_near = |a: &&mut Version, b: &&mut Version| {
        (b.offset - a.offset).saturating_mul(a.value_size as u64) <= Store::PROPOSAL_SIZE as u64
    };
    versions.chunk_by(are_near).count()
}

/// A verified batch, whose records are parsed only as far as they are needed.
#[derive(Debug)]
struct OpenBatch {
    offsets: Range<u64>,
    /// The offsets of the records before `rest`, and where their keys and values lie in its data.
    parsed: Vec<(u64, [Option<Range<usize>>; 2])>,
    rest: RecordIter,
}

impl OpenBatch {
    fn new(bytes: Bytes) -> Option<OpenBatch> {
        let batch = Batches::new(bytes).next()?.ok()?;
        let header = batch.header();
        let offsets = header.base_offset.cast_unsigned()..header.end_offset().cast_unsigned();
        Some(OpenBatch { offsets, parsed: Vec::new(), rest: batch.records(BATCH_SIZE_LIMIT).ok()? })
    }

    fn record(&mut self, offset: u64) -> Option<EncodedRecord> {
        let start = self.rest.data().as_ptr().addr();
        let range = |part: &[u8]| {
            let from = part.as_ptr().addr() - start;
            from..from + part.len()
        };
        while self.parsed.last().is_none_or(|(last, _)| *last < offset) {
            let record = self.rest.next_ref()?.ok()?;
            let parts = [record.key, record.value].map(|it| it.map(range));
            self.parsed.push((record.offset.cast_unsigned(), parts));
        }
        let index = self.parsed.binary_search_by_key(&offset, |it| it.0).ok()?;
        let [key, value] = self.parsed[index].1.clone().map(|it| Some(self.rest.data().slice(it?)));
        Some(EncodedRecord { key, value })
    }
}

/// Bytes of a version in an answer, at most.
pub(super) fn told_size(version: &KeyValue) -> usize {
    NUMBERS_SIZE + version.key.len() + version.value.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_count_as_one_batch_while_they_could_fit_into_one() {
        let count = |offsets: &[u64]| {
            let at = |&offset| Version { offset, value_size: 2000, ..Version::default() };
            let mut versions: Vec<_> = offsets.iter().map(at).collect();
            batch_count(&Vec::from_iter(&mut versions))
        };
        assert_eq!(count(&[]), 0);
        assert_eq!(count(&[0, 1, 5, 15]), 1);
        assert_eq!(count(&[0, 100, 101, u64::MAX]), 3);
    }
}
