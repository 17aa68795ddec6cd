//! S28: a mirror has its source's batches at their offsets, until its promotion and no longer.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_cluster::metadata::mirror::MirroredPartition;
use synod_groups::groups::CommittedOffset;
use synod_log::batch::Batch;

use crate::checks::violation::{Checked, Violation, demand};
use crate::workloads::mirror::source::{FIRST_EPOCH, FIRST_TIMESTAMP, SourceLog, marker};

const SAME: &str = "S28 the source's batches, without omissions";
const ORDER: &str = "S28 copies before the promotion, clients' batches after it";
const PROMOTION: &str = "S28 a promotion loses nothing and leaves nothing open";
const OFFSETS: &str = "S28 copied group offsets";
const DIVERGENCE: &str = "S28 nothing is copied from a source that has diverged";

/// The timestamp of local producers' batches, and the metadata of local consumers' commits.
pub(crate) const OWN_TIMESTAMP: i64 = 1;
pub(crate) const OWN_METADATA: &str = "own";

/// What is decided in one mirrored partition.
#[derive(Debug, Default)]
pub(crate) struct Copy {
    pub(crate) end: u64,
    /// The source's batch that was copied last.
    last: Option<usize>,
    /// The end of the last range that was deleted before the simulator could look at it.
    unseen_end: u64,
    /// The end of the last abort marker that the source does not have.
    aborts_end: u64,
    /// The sequence numbers of local batches by their offsets: decided, and acknowledged.
    own: BTreeMap<u64, i32>,
    pub(crate) acked: Vec<(u64, i32)>,
    /// What supervisors saw: the sealed version, the source's end, and its last batch.
    pub(crate) source_ends: Vec<(u64, u64, Option<usize>)>,
}

impl Copy {
    /// Batches are decided, perhaps not for the first time.
    pub(crate) fn decided(
        &mut self,
        mut bytes: Bytes,
        source: &SourceLog,
        may_skip: bool,
    ) -> Checked {
        while !bytes.is_empty() {
            let (batch, rest) =
                Batch::parse(bytes).map_err(|it| Violation::new(SAME, it.to_string()))?;
            if batch.base_offset() > self.end {
                self.unseen_end = batch.base_offset();
            }
            if batch.base_offset() >= self.end {
                self.end = batch.end_offset();
                self.check(&batch, source, may_skip)?;
            }
            bytes = rest;
        }
        Ok(())
    }

    fn check(&mut self, batch: &Batch, source: &SourceLog, may_skip: bool) -> Checked {
        let (header, offset) = (batch.header(), batch.base_offset());
        demand(SAME, header.leader_epoch() < FIRST_EPOCH, || {
            format!("the source's epoch at {offset}")
        })?;
        let timestamp = header.max_timestamp();
        let place = usize::try_from(timestamp - FIRST_TIMESTAMP).ok();
        let Some((place, written)) = place.and_then(|at| Some((at, source.written.get(at)?)))
        else {
            if timestamp == OWN_TIMESTAMP {
                self.own.insert(offset, header.base_sequence());
            } else if !header.is_gap() {
                let abort = marker(header.producer_id().unwrap_or(-1), false, timestamp);
                demand(SAME, abort.body() == batch.body(), || format!("{header:?} is foreign"))?;
                self.aborts_end = batch.end_offset();
            }
            return Ok(());
        };
        let original = &written.batch;
        let is_same = (original.base_offset(), original.header().crc()) == (offset, header.crc());
        demand(SAME, is_same, || format!("{header:?} is {:?} at the source", original.header()))?;
        let (last, mut before) = (self.last.replace(place), written.parent);
        let copied_end = last.map_or(0, |it| source.written[it].batch.end_offset());
        while let Some(omitted) = before.filter(|_| before != last).map(|it| &source.written[it]) {
            let end = omitted.batch.end_offset();
            if end <= self.unseen_end || (omitted.is_deleted && (may_skip || last.is_none())) {
                break;
            }
            demand(DIVERGENCE, end > copied_end, || format!("offset {offset} is of another log"))?;
            demand(SAME, omitted.is_compacted, || format!("the batch before {end} is missing"))?;
            before = omitted.parent;
        }
        demand(ORDER, self.own.is_empty(), || format!("a copy at {offset} follows a local batch"))
    }

    /// `open_count` is the number of transactions that are open on the replicas.
    pub(crate) fn check_end(
        &self,
        known: &MirroredPartition,
        source: &SourceLog,
        open_count: usize,
    ) -> Checked {
        let (copied_end, own_start) =
            known.seal.as_ref().map_or((0, None), |it| (it.copied_end, it.end));
        let last_end = self.last.map_or(0, |it| source.written[it].batch.end_offset());
        let is_ordered = last_end <= copied_end
            && self.own.keys().next().copied() == own_start
            && own_start >= Some(self.aborts_end);
        demand(ORDER, is_ordered, || format!("{known:?}, {self:?}"))?;
        let lost = self.acked.iter().find(|(offset, it)| self.own.get(offset) != Some(it));
        demand(ORDER, lost.is_none(), || format!("acknowledged but not written: {lost:?}"))?;
        demand(PROMOTION, open_count == 0, || format!("{open_count} transactions are open"))?;
        // A failover has another version than any that a supervisor has seen.
        let mut seen = self.source_ends.iter().filter(|it| it.0 == known.version).peekable();
        let has_all = |&(_, end, last): &(u64, u64, Option<usize>)| {
            let is_gone = last.is_none_or(|it| source.written[it].is_deleted);
            own_start == Some(end) && (last == self.last || is_gone)
        };
        let is_whole = seen.peek().is_none() || seen.any(has_all);
        demand(PROMOTION, is_whole, || format!("{known:?}, {:?}", self.source_ends))
    }
}

/// A group's committed offset: a copy that is at most `limit`, or what it has committed here.
pub(crate) fn check_offset(
    found: Option<&CommittedOffset>,
    limit: u64,
    has_committed: bool,
) -> Checked {
    let is_right = match found {
        Some(own) if &*own.metadata == OWN_METADATA => true,
        _ if has_committed => false,
        copy => copy.is_none_or(|it| it.leader_epoch.is_none() && it.offset <= limit.cast_signed()),
    };
    demand(OFFSETS, is_right, || {
        format!("{found:?}; limit {limit}, committed here: {has_committed}")
    })
}
