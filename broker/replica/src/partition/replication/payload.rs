//! Message payloads: validates the batches received from peers, and fetches the batches to send
//! from memory or from the log.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use smallvec::SmallVec;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::batch::{Batch, BatchError, BatchHeader};
use synod_log::pieces::pieces;
use synod_log::{LogError, LogView};
use synod_paxos as paxos;

use super::cold_reads::ColdReads;
use super::feeds::Feeds;
use super::producer_snapshots::ProducerSnapshots;
use crate::partition::durability::change::JobResult;

/// Why a payload does not match its message's batch descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PayloadError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("batch {0} of the message is missing or differs from its description")]
    Differs(usize),
    #[error("the payload is longer than the message describes")]
    Surplus,
}

/// The core's descriptor of a batch. `None` if no Synod leader can have stamped the header.
pub(crate) fn describe(header: &BatchHeader) -> Option<paxos::Batch> {
    Some(paxos::Batch {
        base: header.base_offset(),
        end: header.end_offset(),
        round: u32::try_from(header.leader_epoch()).ok()?,
        size: u32::try_from(header.size()).ok()?,
        checksum: header.crc(),
    })
}

/// The core's proposal for a new batch. `None` if its offset count or size exceeds `u32`.
pub(crate) fn proposal(batch: &Batch) -> Option<paxos::Proposal> {
    Some(paxos::Proposal {
        count: u32::try_from(batch.header().offset_count()).ok()?,
        size: u32::try_from(batch.size()).ok()?,
        checksum: batch.header().crc(),
    })
}

/// Batches that are in the log and not proposed yet. A turn rarely has many for one partition.
pub(crate) type Written = SmallVec<Batch, 2>;

/// The batches being proposed, kept in memory so that the resulting messages need not read them
/// back from the log or verify them again.
#[derive(Debug, Default)]
pub(crate) struct InHand {
    batches: Written,
    /// The most recently built payload. Usually all followers get the same one.
    made: Option<(Range<usize>, Vec<Bytes>)>,
}

impl InHand {
    pub(crate) fn take(&mut self, batches: Written) {
        *self = InHand { batches, made: None };
    }

    pub(crate) fn clear(&mut self) {
        *self = InHand::default();
    }

    /// The bytes of the batches from an offset on, if the batch at that offset is held here.
    pub(crate) fn size_from(&self, base: u64) -> Option<u64> {
        let first = self.batches.binary_search_by_key(&base, Batch::base_offset).ok()?;
        Some(self.batches[first..].iter().map(|batch| batch.size() as u64).sum())
    }

    /// The payload of the described batches, if all are held here and match their descriptors.
    pub(crate) fn payload(&mut self, described: &[paxos::Batch]) -> Option<Vec<Bytes>> {
        let first = described.first()?;
        let from = self.batches.partition_point(|batch| batch.base_offset() < first.base);
        let range = from..from + described.len();
        let held = self.batches.get(range.clone())?;
        let same = held.iter().map(|batch| describe(batch.header()));
        if !same.eq(described.iter().map(|batch| Some(*batch))) {
            return None;
        }
        if self.made.as_ref().is_none_or(|(made, _)| *made != range) {
            self.made = Some((range, pieces(held.iter())));
        }
        self.made.as_ref().map(|(_, pieces)| pieces.clone())
    }
}

/// Data in transit between messages, the core and the log.
#[derive(Debug, Default)]
pub(crate) struct InTransit {
    /// End of the batches that are already in the log, until the core outputs their single
    /// `Append`.
    pub(crate) written_ahead: Option<u64>,
    /// The batches being proposed, for the messages that the proposal produces.
    pub(crate) in_hand: InHand,
    /// The payload of the message being handled.
    pub(crate) incoming: VecDeque<Batch>,
    pub(crate) producer_snapshots: ProducerSnapshots,
    pub(crate) cold_reads: ColdReads,
    pub(crate) feeds: Feeds,
    /// Results that arrived while the log was lent.
    pub(crate) held_results: Vec<JobResult>,
}

/// Parses a payload and checks that it has exactly the described batches. Verifies their checksums
/// unless `is_checked`.
///
/// # Errors
/// See [`PayloadError`].
pub(crate) fn parse(
    mut payload: Vec<Bytes>,
    is_checked: bool,
    described: &[paxos::Batch],
) -> Result<Vec<Batch>, PayloadError> {
    let mut batches = Vec::with_capacity(described.len());
    // A payload received over the network is a single buffer.
    let mut rest = match payload.len() {
        0 | 1 => payload.pop().unwrap_or_default(),
        _ => payload.concat().into(),
    };
    while !rest.is_empty() {
        let (batch, after) = Batch::parse(rest)?;
        rest = after;
        let place = batches.len();
        let Some(expected) = described.get(place) else { return Err(PayloadError::Surplus) };
        if describe(batch.header()) != Some(*expected) {
            return Err(PayloadError::Differs(place));
        }
        if !is_checked {
            batch.verify_crc()?;
        }
        batches.push(batch);
    }
    if batches.len() < described.len() {
        return Err(PayloadError::Differs(batches.len()));
    }
    Ok(batches)
}

/// Reads the described batches from the log without copying. `None` if they are missing or differ.
///
/// # Errors
/// The batches cannot be read.
pub(crate) fn read(
    view: &LogView,
    described: &[paxos::Batch],
) -> Result<Option<Vec<Bytes>>, LogError> {
    let (Some(first), Some(last)) = (described.first(), described.last()) else {
        return Ok(Some(Vec::new()));
    };
    let size = described.iter().map(|batch| batch.size as usize).sum();
    if view.start() >= first.end {
        return Ok(None);
    }
    let batches = read_from(view, first.base, size, false, last.end)?;
    let held = headers(&batches).map(|header| describe(&header?));
    let same = held.eq(described.iter().map(|batch| Some(*batch)));
    Ok(same.then_some(batches))
}

/// Reads batches, starting with the one whose base offset is `from`; returns none if there is no
/// such batch. The log start offset may lie inside it. A gap batch that spans `from` is shortened
/// to start there, because the other replica may still have records that were compacted here. If it
/// spans `end` too, it is shortened to end there.
fn read_from(
    view: &LogView,
    from: u64,
    max_size: usize,
    min_one: bool,
    end: u64,
) -> Result<Vec<Bytes>, LogError> {
    let mut slice = match view.read(from.max(view.start()), max_size, min_one, end) {
        Ok(slice) => slice,
        Err(LogError::OutOfRange { .. }) => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    if slice.is_empty() {
        return Ok(Vec::from_iter(part_of_gap(view, from..end)?));
    }
    if slice.first_offset == from {
        return Ok(slice.batches);
    }
    if is_planted(PlantedBug::GapNotCut) {
        return Ok(Vec::new());
    }
    let Some(first) = slice.batches.first_mut() else { return Ok(Vec::new()) };
    let header = BatchHeader::parse(first).ok();
    let gap = header.filter(|gap| gap.is_gap() && gap.base_offset() < from);
    let Some(gap) = gap.filter(|gap| from < gap.end_offset()) else { return Ok(Vec::new()) };
    let rest = first.split_off(gap.size());
    *first = Batch::gap(&(from..gap.end_offset()), gap.leader_epoch()).to_bytes();
    if !rest.is_empty() {
        slice.batches.insert(1, rest);
    }
    Ok(slice.batches)
}

/// A gap batch for these offsets, if they lie inside one. The core ends its reads at the batches
/// that it remembers, and compaction may have joined those with earlier ones.
fn part_of_gap(view: &LogView, offsets: Range<u64>) -> Result<Option<Bytes>, LogError> {
    let start = offsets.start.max(view.start());
    if start >= offsets.end {
        return Ok(None);
    }
    let first = view.read(start, 0, true, view.end())?.batches.into_iter().next();
    let header = first.and_then(|batch| BatchHeader::parse(&batch).ok());
    let gap = header.filter(|gap| {
        gap.is_gap() && gap.base_offset() <= offsets.start && offsets.end <= gap.end_offset()
    });
    Ok(gap.map(|gap| Batch::gap(&offsets, gap.leader_epoch()).to_bytes()))
}

/// Descriptors of whole batches from the one that begins at `from` on: at least one, then as many
/// as fit `max_size` bytes and end at or before `end`.
///
/// # Errors
/// The batches cannot be read.
pub(crate) fn describe_range(
    view: &LogView,
    from: u64,
    end: u64,
    max_size: u64,
) -> Result<Vec<paxos::Batch>, LogError> {
    let end = end.min(view.end());
    let max_size = usize::try_from(max_size).unwrap_or(usize::MAX);
    let batches = read_from(view, from, max_size, true, end)?;
    Ok(headers(&batches).map_while(|header| describe(&header?)).collect())
}

/// The headers of the consecutive batches in each buffer. Invalid data yields `None` and ends its
/// buffer.
fn headers(pieces: &[Bytes]) -> impl Iterator<Item = Option<BatchHeader>> + '_ {
    pieces.iter().flat_map(|piece| {
        let mut rest = &piece[..];
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let header = BatchHeader::parse(rest).ok().filter(|header| header.size() <= rest.len());
            rest = header.map_or(&[], |header| &rest[header.size()..]);
            Some(header)
        })
    })
}
