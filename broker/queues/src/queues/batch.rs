//! One batch of the log as a share partition uses it: parsed at most once, and sent whole or in
//! part.

use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;

use bytes::Bytes;
use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_log::batch::{CODEC_MASK, checksum};
use synod_log::{AbortedTransaction, LogView};
use synod_wire::batch::{Batch, BatchError, HEADER_SIZE, LENGTH_PREFIX_SIZE};
use synod_wire::jobs::{ADDRESS, Queue};

/// A batch of up to this size is always sent whole.
const SMALL_SIZE: usize = 1024;

#[derive(Debug)]
pub(super) struct LogBatch {
    batch: Batch,
    index: Index,
    /// The runs of records that are for one queue, ascending. Empty until the batch is parsed.
    addressed: Vec<Addressed>,
    /// For a batch from the object store: whether it is aborted.
    remote: Option<bool>,
}

#[derive(Debug)]
enum Index {
    Unparsed,
    /// The batch is sent whole, and its records are ordered as if they had one key.
    Unreadable,
    /// The decompressed records, and where each of them is.
    Parsed(Bytes, Vec<Entry>),
}

#[derive(Debug)]
struct Entry {
    offset: u64,
    position: usize,
    key: Option<u64>,
}

#[derive(Debug)]
struct Addressed {
    offsets: Range<u64>,
    address: Bytes,
}

impl LogBatch {
    pub(super) fn new(batch: Batch) -> LogBatch {
        LogBatch { batch, index: Index::Unparsed, addressed: Vec::new(), remote: None }
    }

    /// `aborted` has the offsets of the transactions' markers.
    pub(super) fn from_remote(batch: Batch, aborted: &[(AbortedTransaction, u64)]) -> LogBatch {
        let (id, base) = (batch.header().producer_id, batch.header().base_offset.cast_unsigned());
        let is_aborted = aborted
            .iter()
            .any(|(it, marker)| it.producer_id == id && (it.first_offset..*marker).contains(&base));
        LogBatch { remote: Some(is_aborted), ..LogBatch::new(batch) }
    }

    pub(super) fn is_remote(&self) -> bool {
        self.remote.is_some()
    }

    pub(super) fn offsets(&self) -> Range<u64> {
        let header = self.batch.header();
        header.base_offset.cast_unsigned()..header.end_offset().cast_unsigned()
    }

    pub(super) fn bytes(&self) -> &Bytes {
        self.batch.bytes()
    }

    /// The latest of its records.
    pub(super) fn timestamp(&self) -> i64 {
        self.batch.header().max_timestamp
    }

    pub(super) fn is_parsed(&self) -> bool {
        !matches!(self.index, Index::Unparsed)
    }

    /// Whether compaction has removed some of its records, but not all.
    pub(super) fn has_holes(&self) -> bool {
        self.batch.header().record_count > 0 && !self.batch.header().is_dense()
    }

    pub(super) fn is_aborted(&self, log: &LogView) -> bool {
        let (header, base) = (self.batch.header(), self.offsets().start);
        let is_listed = || {
            log.aborted_transactions(base, base + 1)
                .iter()
                .any(|it| it.producer_id == header.producer_id)
        };
        header.is_transactional() && self.remote.unwrap_or_else(is_listed)
    }

    /// An estimate of its heap memory. A local batch itself is part of a mapped segment.
    pub(super) fn heap_size(&self) -> usize {
        let size = 256 + if self.is_remote() { self.bytes().len() } else { 0 };
        let Index::Parsed(data, entries) = &self.index else { return size };
        let is_compressed = self.batch.header().attributes & CODEC_MASK != 0;
        let size = size + size_of_val(&self.addressed[..]);
        size + size_of_val(&entries[..]) + if is_compressed { data.len() } else { 0 }
    }

    /// Parses the records, unless they take more than `max_size` bytes. Returns the bytes handled.
    pub(super) fn parse(&mut self, max_size: usize) -> usize {
        match self.entries(max_size) {
            Ok((data, entries, addressed)) => {
                let size = data.len();
                self.addressed = addressed;
                self.index = Index::Parsed(data, entries);
                return size;
            }
            Err(BatchError::TooLarge { .. }) if max_size < DECOMPRESSED_SIZE => {}
            Err(_) => self.index = Index::Unreadable,
        }
        max_size
    }

    fn entries(&self, max_size: usize) -> Result<(Bytes, Vec<Entry>, Vec<Addressed>), BatchError> {
        let mut records = self.batch.records(max_size)?;
        let mut entries = Vec::with_capacity(records.remaining());
        let mut addressed: Vec<Addressed> = Vec::new();
        let data = records.data().clone();
        loop {
            let position = records.position();
            let mut address = None;
            let note = |name, value| {
                if name == ADDRESS {
                    address = value;
                }
            };
            let Some((record, _)) = records.next_encoded(note).transpose()? else { break };
            let offset = record.offset.cast_unsigned();
            match (address, addressed.last_mut()) {
                (Some(address), Some(run))
                    if run.offsets.end == offset && run.address == address =>
                {
                    run.offsets.end += 1;
                }
                (Some(address), _) => {
                    let address = data.slice_ref(address);
                    addressed.push(Addressed { offsets: offset..offset + 1, address });
                }
                (None, _) => {}
            }
            let key = record.key.map(|key| {
                let mut hasher = DefaultHasher::new();
                hasher.write(key);
                hasher.finish()
            });
            entries.push(Entry { offset, position, key });
        }
        Ok((data, entries, addressed))
    }

    /// Whether there is a record to deliver at the first of these offsets, and the end of the
    /// offsets for which that is the same. A batch with holes must be parsed.
    pub(super) fn run(&self, offsets: &Range<u64>) -> (bool, u64) {
        let end = offsets.end.min(self.offsets().end);
        let header = self.batch.header();
        match &self.index {
            _ if header.is_control() || header.record_count == 0 => (false, end),
            Index::Parsed(_, entries) if self.has_holes() => {
                let rest = &entries[entries.partition_point(|it| it.offset < offsets.start)..];
                let pairs = rest.iter().zip(offsets.start..end);
                match pairs.take_while(|(it, offset)| it.offset == *offset).count() {
                    0 => (false, rest.first().map_or(end, |it| it.offset.min(end))),
                    count => (true, offsets.start + count as u64),
                }
            }
            _ => (true, end),
        }
    }

    /// Whether the first of these offsets is for this queue, and the end of the offsets for which
    /// that is the same. The batch must be parsed.
    pub(super) fn run_of(&self, queue: &Queue, offsets: &Range<u64>) -> (bool, u64) {
        let first = self.addressed.partition_point(|run| run.offsets.end <= offsets.start);
        let runs = self.addressed[first..].iter();
        let mut runs = runs.take_while(|run| run.offsets.start < offsets.end);
        match runs.find(|run| queue.skips(&run.address)) {
            None => (true, offsets.end),
            Some(other) if other.offsets.start > offsets.start => (true, other.offsets.start),
            Some(other) => (false, other.offsets.end.min(offsets.end)),
        }
    }

    /// The hash of the key at each of these offsets. The batch must be parsed.
    pub(super) fn keys(&self, offsets: Range<u64>) -> impl Iterator<Item = Option<u64>> {
        let (entries, absent) = match &self.index {
            Index::Parsed(_, entries) => (&entries[..], None),
            _ => (&[][..], Some(0)),
        };
        let from = entries.partition_point(|it| it.offset < offsets.start);
        let mut entries = entries[from..].iter().peekable();
        offsets.map(move |at| entries.next_if(|it| it.offset == at).map_or(absent, |it| it.key))
    }

    /// Whether to send the whole batch when `count` of its records are acquired.
    pub(super) fn is_sent_whole(&self, count: u64) -> bool {
        let record_count = u64::from(self.batch.header().record_count.unsigned_abs());
        self.batch.size() <= SMALL_SIZE || 4 * count >= 3 * record_count
    }

    /// The batch with only the records in these ascending ranges, uncompressed. `None` if it is not
    /// parsed.
    pub(super) fn excerpt(
        &self,
        ranges: impl Iterator<Item = Range<u64>> + Clone,
    ) -> Option<Bytes> {
        let Index::Parsed(data, entries) = &self.index else { return None };
        let mut header = *self.batch.header();
        header.attributes &= !CODEC_MASK;
        header.record_count = 0;
        let position = |index: usize| entries.get(index).map_or(data.len(), |it| it.position);
        let indexes = ranges.map(|offsets| {
            [offsets.start, offsets.end].map(|at| entries.partition_point(|it| it.offset < at))
        });
        let size: usize = indexes.clone().map(|[from, to]| position(to) - position(from)).sum();
        let mut out = Vec::with_capacity(HEADER_SIZE + size);
        out.resize(HEADER_SIZE, 0);
        for [from, to] in indexes {
            out.extend_from_slice(&data[position(from)..position(to)]);
            header.record_count += i32::try_from(to - from).ok()?;
        }
        header.batch_length = i32::try_from(out.len() - LENGTH_PREFIX_SIZE).ok()?;
        out[..HEADER_SIZE].copy_from_slice(&header.to_bytes());
        header.crc = checksum(&out);
        out[..HEADER_SIZE].copy_from_slice(&header.to_bytes());
        Some(out.into())
    }
}
