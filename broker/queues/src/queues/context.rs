//! The inputs and outputs of a share partition, besides requests.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::kafka_config::ShareSettings;
use synod_cluster::state_log::Now;
use synod_groups::groups::partition_state::{
    Grant, ReadState, StateError, StateRead, TakePermits, WritePages,
};
use synod_log::key::PartitionKey;
use synod_replica::partition::LogReader;
use synod_wire::ErrorCode;
use synod_wire::jobs::Queue;

use super::batch::LogBatch;

/// What the metadata says about a share partition.
#[derive(Clone, Debug, Default)]
pub(super) struct Settings {
    pub(super) share: ShareSettings,
    pub(super) topic: Arc<str>,
    pub(super) partition_count: usize,
    /// `None` for a plain share group, which also gets the records that are for one queue.
    pub(super) queue: Option<Queue>,
    /// `None` if the dead-letter topic is not set, does not exist or is not enabled.
    pub(super) target: Option<Target>,
    /// The group was a queue, which is deleted. Only Kafka's clients can start it again.
    pub(super) is_deleted: bool,
    /// See [`PAGE_SIZE`](super::PAGE_SIZE).
    pub(super) page_size: usize,
}

/// The partition of the dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) key: PartitionKey,
    pub(super) max_batch_size: usize,
    pub(super) is_compacted: bool,
}

/// The surroundings of a share partition during one step.
#[derive(Debug)]
pub(super) struct Step<'a> {
    pub(super) log: &'a LogReader,
    pub(super) high_watermark: u64,
    pub(super) stable_end: u64,
    pub(super) now: Now,
    /// Bytes that may still be read or parsed in this turn of the shard.
    pub(super) effort: usize,
    /// The memory that the share partition may use before it stops taking in more records.
    pub(super) max_size: usize,
    /// When the share partition needs its next step.
    pub(super) wake_ms: u64,
    pub(super) commands: Vec<Command>,
}

impl Step<'_> {
    pub(super) fn wake_at(&mut self, time_ms: u64) {
        self.wake_ms = self.wake_ms.min(time_ms);
    }

    /// Whether there is effort left. If not, the share partition continues in the next turn.
    pub(super) fn has_effort(&mut self) -> bool {
        if self.effort == 0 {
            self.wake_at(self.now.mono_ms);
        }
        self.effort > 0
    }

    /// Whether the memory budget allows reading ahead, and keeping batches between steps.
    pub(super) fn may_cache(&self) -> bool {
        self.max_size == usize::MAX
    }

    pub(super) fn spend(&mut self, size: usize) {
        self.effort = self.effort.saturating_sub(size);
    }
}

/// Each command results in exactly one [`Event`].
pub(super) enum Command {
    Read(ReadState),
    /// With its number, which the event repeats.
    Write(u64, WritePages),
    TakePermits(TakePermits),
    Append {
        key: PartitionKey,
        batch: Bytes,
        epoch: u64,
    },
    /// Work that may block.
    Spawn(Box<dyn FnOnce() -> Event + Send>),
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Command")
    }
}

#[derive(Debug)]
pub(super) enum Event {
    Read(Result<StateRead, StateError>),
    Written(u64, Result<(), StateError>),
    Permitted(Result<Grant, StateError>),
    /// Dead letters of the state with this epoch.
    Appended {
        epoch: u64,
        result: Result<u64, ErrorCode>,
    },
    /// `None` if the log cannot be read.
    Loaded(Option<Vec<LogBatch>>),
    /// The start offset for `by_duration`; `None` if the log cannot be read.
    FoundStart(Option<u64>),
}
