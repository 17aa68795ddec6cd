//! Produce and DeleteRecords requests that wait for their required durability.

use std::collections::VecDeque;
use std::sync::Arc;

use synod_cluster::reply::Reply;

use crate::partition::{AppendError, AppendSlot, Appended, DiskShare, MemoryShare};

/// Maximum number of pending DeleteRecords requests per partition.
const WAITING_DELETIONS: usize = 1024;

/// A producer's batch that is in the log but not yet durable enough to be acknowledged.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) end: u64,
    pub(crate) slot: AppendSlot,
    pub(crate) appended: Appended,
    pub(crate) awaited: Awaited,
}

/// The event that acknowledges a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    Nothing,
    LeaderSync,
    Decision,
    /// The decision, and a sync on as many replicas as the topic requires.
    EnoughReplicas,
}

/// A request that waits until the records before `end` are deleted.
#[derive(Debug)]
struct Deletion {
    end: u64,
    reply: DeleteReply,
}

/// The pending client requests of one replica.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// Producers that wait for the decision, or for more replicas, by offset.
    undecided: VecDeque<Waiting>,
    /// Producers that wait for the leader's own sync, by offset.
    unsynced: VecDeque<Waiting>,
    /// The ends of the batches that are not yet both decided and synced here, and their requests.
    unfinished: VecDeque<(u64, MemoryShare)>,
    /// The same for those that are not yet synced here.
    disk_shares: VecDeque<(u64, Arc<dyn DiskShare>)>,
    deletions: Vec<Deletion>,
    /// Ticks that the replica has spent without leading since the latest batch was queued.
    pub(crate) leaderless_ticks: u32,
}

impl Answers {
    /// Queues a batch until it is as durable as its producer requires.
    pub(crate) fn wait(&mut self, waiting: Waiting) {
        self.leaderless_ticks = 0;
        self.unfinished.extend(waiting.slot.share().map(|share| (waiting.end, share)));
        match waiting.awaited {
            Awaited::Decision | Awaited::EnoughReplicas => self.undecided.push_back(waiting),
            Awaited::LeaderSync => self.unsynced.push_back(waiting),
            Awaited::Nothing => waiting.slot.fill(Ok(waiting.appended)),
        }
    }

    pub(crate) fn hold_until_synced(&mut self, end: u64, share: Arc<dyn DiskShare>) {
        self.disk_shares.push_back((end, share));
    }

    /// Queues a request to delete the records before `end`.
    pub(crate) fn wait_for_deletion(&mut self, end: u64, reply: DeleteReply) {
        if self.deletions.len() == WAITING_DELETIONS {
            // Without a majority no request completes. The oldest has most likely timed out.
            self.deletions.remove(0);
        }
        self.deletions.push(Deletion { end, reply });
    }

    /// Whether producers wait for the decision.
    pub(crate) fn has_undecided(&self) -> bool {
        !self.undecided.is_empty()
    }

    /// Releases the request memory of the batches that wait for the decision.
    pub(crate) fn release_shares(&mut self) {
        self.unfinished.clear();
        self.disk_shares.clear();
        self.undecided.iter().for_each(|waiting| waiting.slot.release_share());
    }

    /// Releases the requests of the batches that end at or before `finished_end`.
    pub(crate) fn finished(&mut self, finished_end: u64) {
        while self.unfinished.front().is_some_and(|(end, _)| *end <= finished_end) {
            self.unfinished.pop_front();
        }
    }

    /// Acknowledges the batches that wait for the decision and end at or before `acked_end`.
    pub(crate) fn acked(&mut self, acked_end: u64) {
        answer(&mut self.undecided, acked_end, Ok);
    }

    /// Acknowledges the decided batches that need no more than a majority, also behind others that
    /// still wait for `min.insync.replicas`.
    pub(crate) fn decided(&mut self, decided_end: u64) {
        let mut index = 0;
        while let Some(waiting) = self.undecided.get(index).filter(|it| it.end <= decided_end) {
            if waiting.awaited == Awaited::EnoughReplicas {
                index += 1;
            } else if let Some(Waiting { slot, appended, .. }) = self.undecided.remove(index) {
                slot.fill(Ok(appended));
            }
        }
    }

    /// Acknowledges the batches that wait for the leader's sync and end at or before `synced_end`.
    pub(crate) fn synced(&mut self, synced_end: u64) {
        while self.disk_shares.front().is_some_and(|(end, _)| *end <= synced_end) {
            self.disk_shares.pop_front();
        }
        answer(&mut self.unsynced, synced_end, Ok);
    }

    /// Makes producers that asked only for the leader's sync wait for the decision.
    pub(crate) fn require_decision(&mut self) {
        if !self.unsynced.is_empty() {
            self.undecided.append(&mut self.unsynced);
            self.undecided.make_contiguous().sort_by_key(|waiting| waiting.end);
        }
    }

    /// Fails the batches that are decided but will not reach `min.insync.replicas` soon.
    pub(crate) fn held_by_too_few(&mut self, decided_end: u64) {
        let refusal = AppendError::NotEnoughReplicasAfterAppend;
        answer(&mut self.undecided, decided_end, |_| Err(refusal));
    }

    /// Completes the deletions up to `deleted_end`, with `start` as the log start offset.
    pub(crate) fn deleted(&mut self, deleted_end: u64, start: u64) {
        for done in self.deletions.extract_if(.., |waiting| waiting.end <= deleted_end) {
            done.reply.send(Ok(start));
        }
    }

    /// Fails all pending requests: this replica will not learn in time whether a later ballot
    /// decides its batches.
    pub(crate) fn give_up(&mut self, decided_end: u64) {
        self.held_by_too_few(decided_end);
        for waiting in self.undecided.drain(..).chain(self.unsynced.drain(..)) {
            waiting.slot.fill(Err(AppendError::Unknown));
        }
        self.unfinished.clear();
        self.disk_shares.clear();
        self.give_up_deletions();
    }

    /// Fails the deletions, which belong to the round in which they were requested.
    pub(crate) fn give_up_deletions(&mut self) {
        for waiting in self.deletions.drain(..) {
            waiting.reply.send(Err(DeletionError::NotLeader));
        }
    }

    /// Fails the batches beyond a truncation at `end`. Other batches will take their offsets.
    pub(crate) fn truncated(&mut self, end: u64) {
        self.unfinished.retain(|(batch_end, _)| *batch_end <= end);
        self.disk_shares.retain(|(batch_end, _)| *batch_end <= end);
        for queue in [&mut self.undecided, &mut self.unsynced] {
            for waiting in std::mem::take(queue) {
                match waiting.end <= end {
                    true => queue.push_back(waiting),
                    false => waiting.slot.fill(Err(AppendError::Unknown)),
                }
            }
        }
    }

    /// Whether no request is pending.
    pub(crate) fn is_empty(&self) -> bool {
        self.undecided.is_empty()
            && self.unsynced.is_empty()
            && self.unfinished.is_empty()
            && self.disk_shares.is_empty()
            && self.deletions.is_empty()
    }
}

/// Completes the batches at the front of a queue that end at or before `end`.
fn answer(
    queue: &mut VecDeque<Waiting>,
    end: u64,
    outcome: impl Fn(Appended) -> Result<Appended, AppendError>,
) {
    while queue.front().is_some_and(|waiting| waiting.end <= end)
        && let Some(Waiting { slot, appended, .. }) = queue.pop_front()
    {
        slot.fill(outcome(appended));
    }
}

/// Reply channel of a deletion. Carries the new log start offset.
pub type DeleteReply = Reply<Result<u64, DeletionError>>;

/// Why a deletion failed, or why its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeletionError {
    #[error("this broker has no replica of the partition")]
    NotHosted,
    #[error("this broker is not the partition's leader")]
    NotLeader,
    #[error("the offset is beyond the high watermark")]
    OutOfRange,
}
