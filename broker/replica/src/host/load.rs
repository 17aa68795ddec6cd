//! Reads decided records, on the shard or on another thread.

use std::any::Any;
use std::fmt;
use std::io::ErrorKind;

use bytes::Bytes;
use synod_cluster::metadata::named;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::batches::{Run, runs};
use synod_cluster::state_log::checkpoint::CheckpointDir;
use synod_cluster::state_log::{AppliedState, StateError, StateMachine, small_log_size, step_size};
use synod_log::LogError;
use synod_wire::batch::Batches;

use crate::partition::{Partition, PartitionView};

/// Bytes that are read at a time on another thread.
const LOAD_SIZE: usize = 1 << 20;

/// A replay, or the writing of a checkpoint, that is to be done where it holds up nobody.
pub struct Load(Box<dyn FnOnce() -> Loaded + Send>);

/// What came of it, such as the [`AppliedState`] of some state.
pub struct Loaded(Box<dyn Any + Send>);

impl Load {
    pub(super) fn of<T: Any + Send>(work: impl FnOnce() -> T + Send + 'static) -> Load {
        Load(Box::new(move || Loaded(Box::new(work()))))
    }

    /// Continues a replay. One that has not begun begins with its checkpoint, if it may.
    pub(super) fn replay<S: StateMachine>(
        of: &Partition,
        applied: AppliedState<S>,
        may_restore: bool,
    ) -> Load {
        let (view, compacted_end) = (of.view().clone(), of.compacted_end());
        let dir = CheckpointDir::of(of.log());
        Load::of(move || {
            let Some(checkpointing) = S::CHECKPOINTING.filter(|_| applied.is_empty()) else {
                return load(&view, applied);
            };
            let restored = may_restore.then(|| (checkpointing.restore)(&dir));
            match restored {
                Some(Ok((state, prefix))) if prefix.fits(view.log(), compacted_end) => {
                    let is_all = is_planted(PlantedBug::CheckpointTakenForAll);
                    let end = if is_all { view.log().end() } else { prefix.end };
                    return load(&view, AppliedState::restored(state, applied.end(), end));
                }
                Some(Err(error)) if error.kind() != ErrorKind::NotFound => {
                    tracing::warn!(
                        partition = %named(view.key()), %error,
                        "cannot read the checkpoint; replaying the whole log"
                    );
                }
                Some(Ok(_)) => {
                    tracing::info!(
                        partition = %named(view.key()),
                        "the checkpoint is outdated; replaying the whole log"
                    );
                }
                _ => {}
            }
            dir.clear();
            load(&view, applied)
        })
    }

    /// Does it. Blocks.
    pub fn run(self) -> Loaded {
        (self.0)()
    }
}

impl Loaded {
    /// What came of it, if that is a `T`.
    pub(super) fn take<T: Any>(self) -> Result<T, Loaded> {
        self.0.downcast().map(|it| *it).map_err(Loaded)
    }
}

/// Applies all decided records that can be read: the next reader stops at the same offset
/// and sees the error. A state with checkpoints comes back for one now and then.
fn load<S: StateMachine>(view: &PartitionView, mut applied: AppliedState<S>) -> AppliedState<S> {
    let unsaved = |applied: &AppliedState<S>| {
        S::CHECKPOINTING.map(|it| (it.status)(applied.state()).unsaved_size)
    };
    let enough = unsaved(&applied).map(|size| size + 4 * small_log_size());
    while applied.end() < view.high_watermark() && unsaved(&applied) <= enough {
        let batches = read(view, applied.end(), step_size(LOAD_SIZE)).map_err(StateError::from);
        let result = batches.and_then(|batches| {
            let mut batches = batches.into_iter();
            batches.try_for_each(|bytes| each_run(bytes, |run| applied.apply_run(&run)))
        });
        if let Err(error) = result {
            tracing::debug!(
                partition = %named(view.key()), %error,
                "replay of the state log stopped early"
            );
            break;
        }
    }
    applied
}

/// Some decided batches from an offset on; at least one.
pub(super) fn read(view: &PartitionView, from: u64, size: usize) -> Result<Vec<Bytes>, ReadError> {
    let decided_end = view.high_watermark();
    let slice = view.log().read(from, size, true, decided_end)?;
    if slice.batches.is_empty() { Err(ReadError::Missing(from)) } else { Ok(slice.batches) }
}

/// Why decided records could not be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("the log has no batch at decided offset {0}")]
    Missing(u64),
}

/// Decodes batches that lie back to back.
pub(super) fn each_run(
    bytes: Bytes,
    mut handle: impl FnMut(Run) -> Result<(), StateError>,
) -> Result<(), StateError> {
    for batch in Batches::new(bytes) {
        runs(&batch?)?.into_iter().try_for_each(&mut handle)?;
    }
    Ok(())
}

impl fmt::Debug for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Load")
    }
}

impl fmt::Debug for Loaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Loaded")
    }
}
