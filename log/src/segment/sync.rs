//! Syncing a segment's file, and recording how much of it is synced.

use std::io;
use std::sync::atomic::Ordering;

use super::Segment;
use crate::error::is_resource_exhausted;
use crate::mutex::lock;
use crate::planted::{PlantedBug, is_planted};
use crate::storage::{Access, File};

impl Segment {
    /// Syncs the file. After a fatal error, every later sync fails too.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.sync_file(&*self.open(Access::ReadWrite)?.file)
    }

    /// Syncs through another descriptor, without waiting for a sync that is in progress. It leaves
    /// the synced size as it is, since the segment may be truncated meanwhile.
    pub(crate) fn sync_through(&self, descriptor: &dyn File) -> io::Result<()> {
        self.overlapped_size.fetch_max(self.size(), Ordering::Relaxed);
        self.kept_file().map_or(Ok(()), |file| file.flush())?;
        let result = descriptor.sync();
        self.note_sync(|| result)
    }

    /// Syncs the first `size` bytes, which are written to the file. Later batches stay buffered.
    pub(crate) fn sync_written(&self, size: u64) -> io::Result<()> {
        let Some(file) = self.kept_file() else { return self.sync() };
        self.note_sync(|| {
            file.sync_written()?;
            // The segment may have been synced or truncated since.
            self.synced_size.fetch_max(size.min(self.size()), Ordering::Relaxed);
            Ok(())
        })
    }

    /// Records that the log has applied the syncs of all batches.
    pub(crate) fn note_fully_synced(&self) {
        self.synced_size.store(self.size(), Ordering::Relaxed);
    }

    pub(super) fn sync_file(&self, file: &dyn File) -> io::Result<()> {
        self.note_sync(|| {
            let size = self.size();
            file.sync()?;
            self.synced_size.store(size, Ordering::Relaxed);
            Ok(())
        })
    }

    fn note_sync(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut failed = lock(&self.sync_failed);
        if *failed {
            return Err(io::Error::other("an earlier sync of the file failed"));
        }
        let result = sync();
        let is_final = result.as_ref().is_err_and(|error| !is_resource_exhausted(error));
        *failed = is_final && !is_planted(PlantedBug::SyncRetried);
        result
    }
}
