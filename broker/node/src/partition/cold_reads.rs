//! Reads of records that are not in the page cache.
//!
//! Another thread loads them, one range of a replica at a time, and the read is repeated then.

use synod_log::LogView;
use synod_paxos::{Message, NodeId, ReadId};

use super::{Effects, Partition, PartitionError};
use crate::limits::HELD_MESSAGES;

/// Loads a part of a log into the page cache. [`Partition::handle_read_done`] follows.
#[derive(Debug)]
pub struct ReadJob {
    log: LogView,
    from: u64,
    size: usize,
    /// It is for a lagging follower, so no election and no request waits for it.
    pub is_catch_up: bool,
}

impl ReadJob {
    /// Loads the range. Blocks.
    pub fn run(self) {
        self.log.prefetch(self.from, self.size);
        self.log.load(self.from, self.size);
    }
}

/// The requester of a read of batch descriptors.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reader {
    Core(ReadId),
    Repair(NodeId),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Read {
    pub(super) reader: Reader,
    pub(super) from: u64,
    pub(super) end: u64,
    pub(super) max_size: u64,
}

/// Deferred reads and messages. Both are retried if lost, so the queues can be bounded.
#[derive(Debug, Default)]
pub(super) struct ColdReads {
    reads: Vec<Read>,
    messages: Vec<(NodeId, Message)>,
    /// Offset and size of the job in flight.
    loading: Option<(u64, usize)>,
    /// Offset and size of the job that just ended. That range is read even if it still looks cold.
    loaded: Option<(u64, usize)>,
}

impl ColdReads {
    pub(super) fn is_idle(&self) -> bool {
        self.loading.is_none()
    }

    pub(super) fn defer_read(&mut self, read: Read) {
        // The core repeats a slow read, and ignores the result of the earlier one.
        self.reads.retain(|it| it.from != read.from);
        if self.reads.len() < HELD_MESSAGES {
            self.reads.push(read);
        }
    }

    pub(super) fn defer_message(&mut self, to: NodeId, message: Message) {
        if self.messages.len() < HELD_MESSAGES {
            self.messages.push((to, message));
        }
    }

    /// Whether sending this message ahead of the deferred ones would make the follower see a gap.
    pub(super) fn would_overtake(&self, to: NodeId, message: &Message) -> bool {
        self.messages.iter().any(|(peer, _)| *peer == to)
            && matches!(message, Message::Accept(_) | Message::Adopt(_) | Message::Decide(_))
    }
}

impl Partition {
    /// Whether `size` bytes of batches can be read now. If not, [`Partition::retry_reads`] follows.
    pub(super) fn prepare_read(&mut self, from: u64, size: u64, effects: &mut Effects) -> bool {
        if self.log.is_lent() {
            return false;
        }
        let is_catch_up = size > 0 && self.is_ready();
        let (log, cold) = (self.view.log(), &mut self.transit.cold_reads);
        let (from, size) = (from.max(log.start()), usize::try_from(size).unwrap_or(usize::MAX));
        if cold.loaded.is_some_and(|it| it.0 == from && it.1 >= size) || log.is_resident(from, size)
        {
            return true;
        }
        if cold.loading.is_none() {
            cold.loading = Some((from, size));
            effects.reads.push((self.key, ReadJob { log: log.clone(), from, size, is_catch_up }));
        }
        false
    }

    /// A [`ReadJob`] has ended.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn handle_read_done(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        let cold = &mut self.transit.cold_reads;
        cold.loaded = cold.loading.take();
        let result = self.retry_reads(effects);
        self.transit.cold_reads.loaded = None;
        result
    }

    pub(super) fn retry_reads(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        // Step first: a deferred read may depend on appends that were also deferred.
        self.step(effects)?;
        for (to, message) in std::mem::take(&mut self.transit.cold_reads.messages) {
            if self.ended.is_none() {
                self.send(to, message, effects);
            }
        }
        for read in std::mem::take(&mut self.transit.cold_reads.reads) {
            if self.ended.is_none() {
                self.answer_read(read, effects);
            }
        }
        self.step(effects)
    }
}
