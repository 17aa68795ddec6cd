//! Reading a scheduled topic's log. It may wait for the disk, so it never runs on the shard.

use std::collections::BTreeMap;

use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::{LogError, LogView};
use synod_replica::partition::ScheduleHeaders;
use synod_wire::batch::{Batch, BatchError, Batches, RecordRef};
use synod_wire::schedule::parse_position_id;

use super::ids::IdHash;
use super::index::Scanned;
use super::progress::Position;

/// Most bytes and records of one scan. The shard adds its result to the index in one turn.
const SCAN_SIZE: usize = 1 << 20;
const SCAN_COUNT: usize = 4096;

/// A batch's records that are due up to this much later than the wanted one are cached.
pub(super) const READ_AHEAD_MS: u64 = 30_000;

/// Memory of a cached record besides its content.
const CACHE_ENTRY_SIZE: usize = 96;

#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Batch(#[from] BatchError),
}

/// Some of the committed records from `from` up to `end`, and the offset at which to go on.
pub(super) fn scan(log: &LogView, from: u64, end: u64) -> Result<(Vec<Scanned>, u64), ReadError> {
    let slice = log.read(from, SCAN_SIZE, true, end)?;
    let mut found = Vec::new();
    for batch in slice.batches.into_iter().flat_map(Batches::new) {
        let batch = batch?;
        if batch.header().is_control() || is_aborted(log, &batch) {
            continue;
        }
        for_each_record(&batch, |position, headers, record, _| {
            if position.offset >= from && found.len() < SCAN_COUNT {
                let id = headers.id.filter(|id| !id.is_empty()).map(IdHash::of);
                let cancels = id.is_some() && record.value.is_none();
                let replaces = headers.id.and_then(parse_position_id);
                let replaces = replaces.map(|(offset, due_ms)| Position { due_ms, offset });
                found.push(Scanned { position, id, cancels, replaces });
            }
        })?;
        if let Some(last) = found.get(SCAN_COUNT - 1) {
            let end = last.position.offset + 1;
            return Ok((found, end));
        }
    }
    Ok((found, slice.next_offset))
}

fn is_aborted(log: &LogView, batch: &Batch) -> bool {
    let header = batch.header();
    let offset = header.base_offset.unsigned_abs();
    let aborted = || log.aborted_transactions(offset, offset + 1);
    header.is_transactional()
        && aborted().iter().any(|it| it.producer_id == header.producer_id)
        && !is_planted(PlantedBug::AbortedRecordScheduled)
}

/// Visits each record with its encoded content, and returns the size of all content.
fn for_each_record(
    batch: &Batch,
    mut visit: impl FnMut(Position, ScheduleHeaders<'_>, RecordRef<'_>, &[u8]),
) -> Result<usize, BatchError> {
    if batch.header().record_count == 0 {
        return Ok(0);
    }
    let (mut records, mut size) = (batch.records(DECOMPRESSED_SIZE)?, 0);
    loop {
        let mut headers = ScheduleHeaders::default();
        let next = records.next_encoded(|name, value| headers.add(name, value));
        let Some((record, content)) = next.transpose()? else { return Ok(size) };
        let (due_ms, offset) = (headers.due_ms(record.timestamp), record.offset.unsigned_abs());
        visit(Position { due_ms, offset }, headers, record, content);
        size += content.len();
    }
}

/// A record on its way to the target.
#[derive(Debug)]
pub(super) struct Payload {
    /// The hash that chooses its partition, if it has a key.
    key_hash: Option<u32>,
    /// Key, value and headers as they are encoded in a batch.
    pub(super) content: Box<[u8]>,
}

impl Payload {
    pub(super) fn partition(&self, partition_count: u32) -> Option<u32> {
        self.key_hash.map(|hash| hash % partition_count)
    }

    fn size(&self) -> usize {
        CACHE_ENTRY_SIZE + self.content.len()
    }
}

/// Reads records in the order of their positions.
///
/// Due records are scattered over the log, and to get one its whole batch must be checked and
/// decompressed. So the reader caches the batch's other records that are due soon.
#[derive(Debug, Default)]
pub(super) struct Reader {
    cache: BTreeMap<Position, Payload>,
    /// Memory of the cache, and its limit.
    pub(super) size: usize,
    pub(super) capacity: usize,
    /// Bytes of all records that were decoded.
    pub(super) decoded_size: usize,
}

impl Reader {
    /// Starts reading from the disk for several records at once.
    pub(super) fn prefetch(&self, log: &LogView, positions: &[Position]) {
        let missing = positions.iter().filter(|it| !self.cache.contains_key(it));
        missing.for_each(|it| log.prefetch(it.offset.max(log.start()), 16 << 10));
    }

    /// The record at a position below `end`; `None` if it has been deleted.
    pub(super) fn take(
        &mut self,
        log: &LogView,
        wanted: Position,
        end: u64,
    ) -> Result<Option<Payload>, ReadError> {
        if !self.cache.contains_key(&wanted) && wanted.offset >= log.start() {
            let slice = log.read(wanted.offset, 0, true, end)?;
            // The span varies, or all batches would be needed again at the same time.
            let scatter = wanted.offset.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
            let last_due_ms = wanted.due_ms + READ_AHEAD_MS - scatter % (READ_AHEAD_MS * 7 / 8);
            for batch in slice.batches.into_iter().flat_map(Batches::new) {
                let size = for_each_record(&batch?, |position, _, record, content| {
                    if position >= wanted && position.due_ms <= last_due_ms {
                        self.keep(position, record.key, content, wanted);
                    }
                })?;
                self.decoded_size += size;
            }
        }
        // Earlier records were cancelled, or were not pending in the first place.
        while let Some(first) = self.cache.first_entry().filter(|it| *it.key() <= wanted) {
            let (position, payload) = first.remove_entry();
            self.size -= payload.size();
            if position == wanted {
                return Ok(Some(payload));
            }
        }
        Ok(None)
    }

    /// Caches a record, at the expense of those that are due last.
    fn keep(&mut self, position: Position, key: Option<&[u8]>, content: &[u8], wanted: Position) {
        if self.cache.contains_key(&position) {
            return;
        }
        while self.size + content.len() > self.capacity {
            match self.cache.last_entry().filter(|last| *last.key() > position) {
                Some(last) => self.size -= last.remove().size(),
                None if position == wanted => break,
                None => return,
            }
        }
        let key_hash = key.map(|key| synod_wire::partition_for_key(key, u32::MAX));
        let payload = Payload { key_hash, content: content.into() };
        self.size += payload.size();
        self.cache.insert(position, payload);
    }
}
