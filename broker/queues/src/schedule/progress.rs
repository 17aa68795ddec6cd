//! The durable state of one partition's scheduler.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::key::PartitionKey;

/// The first byte of the encoded state.
const FORMAT: u8 = 1;

/// A record's place in the order of delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) due_ms: u64,
    pub(super) offset: u64,
}

/// Covers the records before the offset `end` up to the position `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bound {
    pub(super) end: u64,
    pub(super) last: Position,
}

/// The set of records that are no longer pending: delivered, in the outbox, or cancelled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// No record before this offset is needed any more.
    pub(super) start: u64,
    /// Usually one. A step leaves an older bound in place if it ends at an earlier position: when
    /// the clock went back, or when overdue records arrive during a backlog.
    pub(super) bounds: Vec<Bound>,
}

impl Cursor {
    pub(super) fn covers(&self, position: Position) -> bool {
        let is_inside = |bound: &Bound| {
            position <= bound.last
                && (position.offset < bound.end || is_planted(PlantedBug::OverdueRecordSkipped))
        };
        position.offset < self.start || self.bounds.iter().any(is_inside)
    }

    pub(super) fn add(&mut self, bound: Bound) {
        self.bounds.retain(|old| old.last > bound.last || old.end > bound.end);
        self.bounds.push(bound);
    }

    pub(super) fn set_start(&mut self, start: u64) {
        self.start = self.start.max(start);
        self.bounds.retain(|bound| bound.end > start);
    }
}

/// Records that go to one partition of the target as one batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Delivery {
    /// The number of its step. The target detects duplicates by it.
    pub(super) number: u64,
    pub(super) topic: [u8; 16],
    pub(super) partition: u32,
    /// In ascending order.
    pub(super) records: Vec<Position>,
}

impl Delivery {
    pub(super) fn target(&self) -> PartitionKey {
        PartitionKey { topic: self.topic, partition: self.partition }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    /// Chosen by the first leader.
    pub(super) producer_id: i64,
    /// The number of the latest step.
    pub(super) number: u64,
    pub(super) cursor: Cursor,
    /// Deliveries that the target may not have yet, oldest first.
    pub(super) outbox: Vec<Delivery>,
    #[serde(skip)]
    pub(super) rounds: Rounds,
}

/// Stored after the other fields. Release 0.2 neither writes nor reads it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rounds {
    pub(super) written: Option<u32>,
    /// The latest round that has found the log shorter than the progress.
    pub(super) truncated: Option<u32>,
}

impl Progress {
    pub(super) fn encode(&self) -> Bytes {
        let mut encoded = vec![FORMAT];
        postcard::to_extend(&(self, self.rounds), &mut encoded).expect("a vector grows as needed");
        encoded.into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Progress> {
        let (progress, rest) = postcard::take_from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()?;
        Some(Progress { rounds: postcard::from_bytes(rest).unwrap_or_default(), ..progress })
    }

    /// Forgets the offsets from `end` on. Returns whether it knew any.
    pub(super) fn truncate(&mut self, end: u64) -> bool {
        let Cursor { start, bounds } = &mut self.cursor;
        let is_ahead = *start > end || bounds.iter().any(|it| it.end > end);
        *start = end.min(*start);
        bounds.iter_mut().for_each(|it| it.end = it.end.min(end));
        self.outbox.iter_mut().for_each(|it| it.records.retain(|it| it.offset < end));
        self.outbox.retain(|it| !it.records.is_empty());
        is_ahead
    }
}
