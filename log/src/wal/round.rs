//! The WAL's blocking jobs: writing a frame and preallocating space.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::log_error::{LogError, LogResult};
use crate::storage::{Access, File, Storage, ZEROS};
use crate::write_policy::{BLOCK_SIZE, FrameWrite, frame_write};

/// One frame, whose write and sync make everything in it durable. Blocks; the result goes back to
/// [`Wal::handle_done`](super::Wal::handle_done).
#[derive(Debug)]
#[must_use]
pub struct WalRound {
    pub(super) file: Arc<dyn File>,
    pub(super) path: Arc<Path>,
    pub(super) bytes: Bytes,
    pub(super) position: u64,
    pub(super) prepared_end: u64,
    pub(super) sequence: u64,
    /// Another descriptor of the file, for a sync that overlaps others.
    pub(super) descriptor: Option<Arc<dyn File>>,
}

/// The result of a [`WalRound`].
#[derive(Debug)]
#[must_use]
pub struct WalDone {
    pub(super) sequence: u64,
    pub(super) result: LogResult<()>,
}

impl WalRound {
    /// Bytes that it writes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Writes and syncs. A failure is fatal and is never retried.
    pub fn run(self) -> WalDone {
        let result =
            self.write().and_then(|()| self.descriptor.as_ref().unwrap_or(&self.file).sync());
        WalDone { sequence: self.sequence, result: result.map_err(LogError::io(&self.path)) }
    }

    fn write(&self) -> io::Result<()> {
        let (end, block) = (self.position + self.bytes.len() as u64, BLOCK_SIZE as u64);
        if frame_write(end) == FrameWrite::Direct {
            return self.file.write_direct(&self.bytes, self.position);
        }
        // An earlier direct write has dropped the cached pages, and the system would read a block
        // that is only written in part. So the first write to a block fills it.
        let begins_block = self.position.next_multiple_of(block) < end;
        let filled_end = if begins_block { end.next_multiple_of(block) } else { end };
        let zeros = &ZEROS[..(filled_end.min(self.prepared_end) - end) as usize];
        self.file.write_at(&[IoSlice::new(&self.bytes), IoSlice::new(zeros)], self.position)
    }
}

/// Preallocates space in a WAL file. Blocks, for longer than a sync; the result goes back to
/// [`Wal::handle_prepared`](super::Wal::handle_prepared).
#[derive(Debug)]
#[must_use]
pub struct WalPreparation {
    pub(super) storage: Arc<dyn Storage>,
    pub(super) path: Arc<Path>,
    pub(super) file: Option<Arc<dyn File>>,
    pub(super) range: Range<u64>,
}

/// The result of a [`WalPreparation`].
#[derive(Debug)]
#[must_use]
pub struct WalPrepared {
    /// Where the prepared space ends.
    pub(super) end: u64,
    pub(super) result: LogResult<Arc<dyn File>>,
}

impl WalPreparation {
    /// Creates the file where it is missing, and fills the range with durable zeros.
    pub fn run(self) -> WalPrepared {
        let result = self.prepare().map_err(LogError::io(&self.path));
        WalPrepared { end: self.range.end, result }
    }

    fn prepare(&self) -> io::Result<Arc<dyn File>> {
        let (storage, dir) = (&*self.storage, self.path.parent().unwrap_or(Path::new("")));
        let file = match &self.file {
            Some(file) => file.clone(),
            None => create(storage, dir, &self.path)?,
        };
        // A lost write is reported once for each descriptor. On the shared one this sync could take
        // the error of a round that runs meanwhile, whose batches would then be acknowledged.
        let descriptor = storage.open_file(&self.path, Access::ReadWrite)?;
        file.zero(self.range.clone())?;
        descriptor.sync()?;
        if self.file.is_none() {
            storage.sync_dir(dir)?;
        }
        Ok(file)
    }
}

/// Creates a WAL file and, if necessary, its directory. Replaces a file left by an attempt that
/// failed on a full disk.
fn create(storage: &dyn Storage, dir: &Path, path: &Path) -> io::Result<Arc<dyn File>> {
    if !storage.exists(dir)? {
        match storage.create_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            other => other?,
        }
    }
    storage.sync_dir(dir.parent().unwrap_or(Path::new("")))?;
    if storage.exists(path)? {
        storage.remove_file(path)?;
    }
    storage.create_file(path)
}
