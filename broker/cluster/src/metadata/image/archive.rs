//! The object store in the image.

use std::sync::Arc;

use super::{Applied, MetadataImage, TopicImage};
use crate::metadata::archive::{ArchiveChange, Catalog};

impl TopicImage {
    /// The `deleted_ms` of a topic that is being restored from a backup. Like a soft-deleted one,
    /// it has running replicas, but neither clients nor services.
    pub const RESTORING: i64 = i64::MAX;

    #[must_use]
    pub fn is_restoring(&self) -> bool {
        self.deleted_ms == Some(Self::RESTORING)
    }
}

impl MetadataImage {
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub(super) fn change_archive(&mut self, change: &ArchiveChange) -> Applied {
        match change {
            ArchiveChange::StateSet(it) => Arc::make_mut(&mut self.catalog).state = *it.clone(),
            ArchiveChange::BackupAdded(it) => {
                Arc::make_mut(&mut self.catalog).backups.push(it.clone())
            }
            ArchiveChange::BackupDeleted(id) => {
                Arc::make_mut(&mut self.catalog).backups.retain(|it| it.info.id != *id);
            }
            ArchiveChange::PartitionSet(id, index, archived) => {
                let partition = self.topic_mut(*id)?.partitions.get_mut(*index as usize);
                partition.ok_or("no such partition")?.archived = Some(archived.clone());
            }
        }
        Ok(())
    }
}
