//! An adding replica's side of a copy: whom it asks, and when it asks another.

use synod_cluster::metadata::{MetadataImage, PartitionImage};
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::budget::Pace;

/// Minimum and maximum timeout of a copy request, after which another replica is tried.
const TIMEOUT_MS: (u64, u64) = (200, 6_400);

#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// When the request in flight was sent.
    pub(super) asked_ms: Option<u64>,
    /// Bytes received but not yet charged to the budget.
    pub(super) answer: Option<usize>,
    timeout_ms: u64,
    /// Number of consecutive timeouts. `turn` counts all timeouts, and selects the source.
    pub(super) unanswered: u32,
    turn: usize,
    /// The last source had no more batches, so the rest is requested from the leader.
    pub(super) is_near: bool,
    /// The value of `is_near` at the last request.
    pub(super) was_near: bool,
    /// The log end at the last request. The next request waits until the log is synced up to here.
    pub(super) end: u64,
}

impl Transfer {
    /// Handles a response or a timeout. A response without progress does not stop the timeout.
    pub(super) fn note_answer(&mut self, end: u64, pace: &Pace<'_>, now: Now) {
        let waited_ms = self.asked_ms.map_or(0, |at| now.mono_ms - at);
        if let Some(size) = self.answer.take() {
            pace.charge(size, now);
        }
        if self.asked_ms.is_some() && (end != self.end || self.is_near && !self.was_near) {
            (self.asked_ms, self.unanswered, self.timeout_ms) = (None, 0, 3 * waited_ms);
        } else if waited_ms >= self.timeout_ms.clamp(TIMEOUT_MS.0, TIMEOUT_MS.1) {
            (self.asked_ms, self.is_near, self.timeout_ms) = (None, false, 2 * waited_ms);
            (self.unanswered, self.turn) = (self.unanswered + 1, self.turn + 1);
        }
    }

    /// Chooses the replica to copy from. Prefers followers, because the leader serves clients.
    pub(super) fn source(
        &self,
        image: &MetadataImage,
        key: PartitionKey,
        entry: &PartitionImage,
    ) -> NodeId {
        let followers =
            entry.replicas.iter().filter(|it| **it != entry.leader && image.is_live(**it));
        let mut all: Vec<_> = followers.filter(|_| !self.is_near).collect();
        let first = key.partition as usize % all.len().max(1);
        all.push(&entry.leader);
        NodeId(all[(first + self.turn) % all.len()].0)
    }
}
