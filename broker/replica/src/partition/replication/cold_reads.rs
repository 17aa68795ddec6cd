//! Reads of records that are not in the page cache.
//!
//! Another thread loads them, one range of a replica at a time, and the read is repeated then.

use std::collections::BTreeMap;

use synod_cluster::limits::HELD_MESSAGES;
use synod_log::LogView;
use synod_paxos::{Message, NodeId, ReadId};

/// Loads a part of a log into the page cache. [`Partition::handle_read_done`] follows.
#[derive(Debug)]
pub struct ReadJob {
    pub(crate) log: LogView,
    pub(crate) from: u64,
    pub(crate) size: usize,
    /// It is for a lagging follower, so no election and no request waits for it.
    pub is_catch_up: bool,
}

impl ReadJob {
    /// Whether it needs no device, because the range was loaded while it waited for its turn.
    pub fn is_cached(&self) -> bool {
        self.log.is_resident(self.from, self.size)
    }

    /// Loads the range. Blocks.
    pub fn run(self) {
        if self.is_catch_up {
            return self.log.load_in_background(self.from, self.size);
        }
        self.log.prefetch(self.from, self.size);
        self.log.load(self.from, self.size);
    }
}

/// The requester of a read of batch descriptors.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reader {
    Core(ReadId),
    Repair(NodeId),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Read {
    pub(crate) reader: Reader,
    pub(crate) from: u64,
    pub(crate) end: u64,
    pub(crate) max_size: u64,
}

/// Deferred reads and messages. Both are retried if lost, so the queues can be bounded.
#[derive(Debug, Default)]
pub(crate) struct ColdReads {
    pub(crate) reads: Vec<Read>,
    pub(crate) messages: Vec<(NodeId, Message)>,
    /// Offset and size of the job in flight.
    pub(crate) loading: Option<(u64, usize)>,
    /// Offset and size of the job that just ended. That range is read even if it still looks cold.
    pub(crate) loaded: Option<(u64, usize)>,
}

impl ColdReads {
    pub(crate) fn is_idle(&self) -> bool {
        self.loading.is_none()
    }

    pub(crate) fn defer_read(&mut self, read: Read) {
        // The core repeats a slow read, and ignores the result of the earlier one.
        self.reads.retain(|it| it.from != read.from);
        if self.reads.len() < HELD_MESSAGES {
            self.reads.push(read);
        }
    }

    pub(crate) fn defer_message(&mut self, to: NodeId, message: Message) {
        // The core sends batches again while they wait here.
        if let Message::Accept(new) = &message
            && !new.batches.is_empty()
        {
            self.messages.retain(|(peer, old)| {
                *peer != to || !matches!(old, Message::Accept(old) if old.base >= new.base)
            });
        }
        if self.messages.len() < HELD_MESSAGES {
            self.messages.push((to, message));
        }
    }

    /// Whether a follower that has all decided batches is waiting.
    pub(crate) fn holds_up(&self, decided_end: u64) -> bool {
        let bases =
            self.messages.iter().rev().filter_map(|it| Some((it.0, it.1.batches().first()?.base)));
        let firsts = BTreeMap::from_iter(bases).into_values();
        firsts.chain(self.reads.iter().map(|it| it.from)).any(|it| it >= decided_end)
    }

    /// Whether sending this message ahead of the deferred ones would make the follower see a gap.
    pub(crate) fn would_overtake(&self, to: NodeId, message: &Message) -> bool {
        self.messages.iter().any(|(peer, _)| *peer == to)
            && matches!(message, Message::Accept(_) | Message::Adopt(_) | Message::Decide(_))
    }
}
