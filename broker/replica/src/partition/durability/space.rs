//! Keeps a partition's appends out of the reserved disk space.

use std::io;
use std::sync::Arc;

use synod_cluster::limits::REOPEN_FREE_SIZE;
use synod_cluster::metadata::internal_topics::is_internal;
use synod_log::LogError;
use synod_log::batch::Batch;
use synod_log::data_dir::{SpacePriority, SpaceReserve};
use synod_paxos::Role;

use crate::partition::Partition;

const NO_SPACE: &str = "No space left except the reserve for metadata and internal topics";

impl Partition {
    /// Subjects this partition of `topic` to the reserve.
    pub(crate) fn limit_space(&mut self, reserve: &Arc<SpaceReserve>, topic: &str) {
        self.space_reserve = Some(reserve.clone());
        self.is_internal = is_internal(topic);
    }

    /// Appends to the log. Reaching the reserve has the same result as a full disk.
    pub(crate) fn append_to_log(&mut self, batches: &[Batch]) -> Result<(), LogError> {
        if self.has_space_for(batches) {
            return self.log.append(batches);
        }
        let source = io::Error::new(io::ErrorKind::StorageFull, NO_SPACE);
        Err(LogError::ResourceExhausted { path: self.log.dir().to_owned(), source })
    }

    pub(super) fn has_space_for(&self, batches: &[Batch]) -> bool {
        let has_records = batches.iter().any(|batch| !batch.header().is_control());
        let priority = match has_records && matches!(self.replica.role(), Role::Leader { .. }) {
            true => SpacePriority::Records,
            false => SpacePriority::Replication,
        };
        self.is_admitted(priority, batches.iter().map(|batch| batch.size() as u64).sum())
    }

    /// Whether the reserve would admit several large batches of a producer.
    pub(crate) fn has_spare_space(&self) -> bool {
        self.is_admitted(SpacePriority::Records, REOPEN_FREE_SIZE)
    }

    fn is_admitted(&self, priority: SpacePriority, size: u64) -> bool {
        let priority = if self.is_internal { SpacePriority::Internal } else { priority };
        self.space_reserve.as_ref().is_none_or(|reserve| reserve.admits(priority, size))
    }
}
