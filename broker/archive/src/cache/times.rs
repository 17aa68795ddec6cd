//! The timestamps at the positions of consumer groups, for their lag in seconds.
//!
//! Monitoring must not download what the consumers download anyway. So the newest timestamp of an
//! object stands in for the exact one, until a group has stayed at one offset for a while.

use std::collections::BTreeMap;
use std::task::{Poll, ready};

use synod_cluster::metadata::archive::Extent;
use synod_log::{BatchHeader, PartitionKey};
use synod_replica::partition::Seek;

use super::index::Index;
use super::pool::PAUSE_PERIODS;
use super::state::{Need, Outcome, State};
use crate::format::headers;

pub(super) const STALLED_PERIODS: u64 = 60;

/// The most positions that are remembered. Further ones get only estimates.
const POSITION_COUNT: usize = 50_000;

#[derive(Clone, Copy, Debug, Default)]
struct Position {
    first_period: u64,
    last_period: u64,
    /// The batches from the position up to this offset have no record to consume.
    searched_end: u64,
    time_ms: Option<i64>,
    is_exact: bool,
}

#[derive(Debug)]
pub(super) struct Times {
    positions: BTreeMap<(PartitionKey, u64), Position>,
    /// An object of this size is downloaded at once.
    small_size: u64,
    period: u64,
}

impl Times {
    pub(super) fn new(small_size: u64) -> Times {
        Times { positions: BTreeMap::new(), small_size, period: 0 }
    }

    pub(super) fn poll(
        &mut self,
        state: &mut State,
        key: PartitionKey,
        root: &Extent,
        offset: u64,
    ) -> Poll<Option<i64>> {
        let new =
            Position { first_period: self.period, searched_end: offset, ..Position::default() };
        let mut position = self.positions.remove(&(key, offset)).unwrap_or(new);
        position.last_period = self.period;
        let found = self.search(state, root, &mut position);
        if self.positions.len() < POSITION_COUNT {
            self.positions.insert((key, offset), position);
        }
        if let Poll::Ready(Ok(exact)) = found {
            return Poll::Ready(exact);
        }
        match position.time_ms.or(estimate(root, position.searched_end)) {
            None => Poll::Pending,
            estimate => Poll::Ready(estimate),
        }
    }

    pub(super) fn end_period(&mut self) {
        self.period += 1;
        self.positions
            .retain(|_, position| self.period <= position.last_period + 2 * PAUSE_PERIODS);
    }

    /// Continues the search for the exact timestamp.
    fn search(
        &self,
        state: &mut State,
        root: &Extent,
        position: &mut Position,
    ) -> Outcome<Option<i64>> {
        while !position.is_exact {
            let seek = Seek::offset(position.searched_end, 0);
            let Some(leaf) = ready!(state.find(root, seek, Need::Background))? else {
                return Poll::Ready(Ok(None));
            };
            position.time_ms = estimate(&leaf, seek.offset);
            let is_worth_a_download = self.period >= position.first_period + STALLED_PERIODS
                || leaf.object.size <= self.small_size
                || position.time_ms.is_none();
            let need = if is_worth_a_download { Need::Background } else { Need::OnlyCached };
            let cached = ready!(state.chunks(&leaf, seek, need))?;
            let Some((chunk, bytes)) = cached.chunks.first() else { return Poll::Pending };
            let first = headers(bytes)
                .map(|(_, header)| header)
                .filter(|header| {
                    header.end_offset() > seek.offset && header.base_offset() < leaf.end
                })
                .find(|header| is_consumable(header, &cached.index));
            position.searched_end = chunk.offsets.end.min(leaf.end);
            position.time_ms = first.map(|header| header.base_timestamp());
            position.is_exact = first.is_some();
        }
        Poll::Ready(Ok(position.time_ms))
    }
}

/// The last offset may be a transaction marker, before which a group rests when it has caught up.
fn estimate(extent: &Extent, offset: u64) -> Option<i64> {
    (offset.saturating_add(1) < extent.end && extent.max_timestamp > 0)
        .then_some(extent.max_timestamp)
}

fn is_consumable(header: &BatchHeader, index: &Index) -> bool {
    let is_aborted = index.aborted.iter().any(|(transaction, marker)| {
        header.is_transactional()
            && header.producer_id() == Some(transaction.producer_id)
            && (transaction.first_offset..*marker).contains(&header.base_offset())
    });
    header.record_count() > 0 && !header.is_control() && !is_aborted
}
