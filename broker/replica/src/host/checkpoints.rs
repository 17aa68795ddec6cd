//! Schedules the checkpoints of a hosted state, and installs the finished ones.

use std::io;

use synod_cluster::metadata::named;
use synod_cluster::state_log::checkpoint::{CheckpointDir, Prefix, Saved};
use synod_cluster::state_log::{StateLog, StateMachine, small_log_size};

use super::Load;
use crate::partition::Partition;

/// One checkpoint is written at a time.
pub(super) enum Saving<S> {
    Idle,
    InProgress,
    Done(io::Result<Saved<S>>),
    /// The next try waits for so many maintenance runs.
    Paused(u32),
}

/// Maintenance runs between a checkpoint that failed and the next try.
const PAUSE: u32 = 10;

impl<S: StateMachine> Saving<S> {
    /// What is to be done on another thread. Not to be called while the log is replayed elsewhere.
    pub(super) fn poll(&mut self, log: &mut StateLog<S>, partition: &Partition) -> Option<Load> {
        let checkpointing = S::CHECKPOINTING?;
        match std::mem::replace(self, Saving::Idle) {
            Saving::Idle => {}
            Saving::Done(Ok(saved)) => {
                let before = log.state().clone();
                saved(log.state_mut());
                // To free its memory and its files takes long, too.
                return Some(Load::of(move || drop(before)));
            }
            Saving::Done(Err(error)) => {
                let partition = named(partition.key());
                tracing::warn!(
                    %partition, %error,
                    "cannot write a checkpoint; retrying later, and until then a startup replays \
                     more of the log"
                );
                *self = Saving::Paused(PAUSE);
                return None;
            }
            waiting => {
                *self = waiting;
                return None;
            }
        }
        let status = (checkpointing.status)(log.state());
        let is_outdated = |end| end < partition.compacted_end().min(log.end());
        if status.unsaved_size < 2 * small_log_size() && !status.saved_end.is_some_and(is_outdated)
        {
            return None;
        }
        let prefix = Prefix::of(partition.view().log(), log.end())?;
        let save = (checkpointing.begin)(log.state_mut(), prefix);
        let dir = CheckpointDir::of(partition.log());
        *self = Saving::InProgress;
        Some(Load::of(move || Saving::Done(save(&dir))))
    }

    /// Whether a replay has to wait for the device, since memory would hold too much of it.
    pub(super) fn is_behind(&self, log: &StateLog<S>) -> bool {
        let status = S::CHECKPOINTING.map(|it| (it.status)(log.state()));
        !matches!(self, Saving::Idle)
            && status.is_some_and(|it| it.unsaved_size > 16 * small_log_size())
    }

    pub(super) fn handle_maintenance(&mut self) {
        match self {
            Saving::Paused(0) => *self = Saving::Idle,
            Saving::Paused(left) => *left -= 1,
            _ => {}
        }
    }
}
