//! The file that keeps the leader-epoch history (its format: see [`crate::epochs`]).

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::epochs::{DecodedEpochs, ENTRY_SIZE, EpochHistory};
use crate::error::is_resource_exhausted;
use crate::file_names::join;
use crate::log_error::{LogError, LogResult};
use crate::mutex::{lock, lock_for_sync};
use crate::storage::{Access, Storage, read_file, replace_file};

const NAME: &str = "leader-epochs";
/// The file grows in zero-filled steps of this size, so that most appends change no file metadata.
const GROW_SIZE: u64 = 4096;
/// Maximum file size: enough for one new epoch per second for two years.
const MAX_SIZE: u64 = 1 << 30;

/// The history file.
#[derive(Debug)]
pub(crate) struct EpochsFile {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    /// Number of replacements. An extension prepared before a replacement is discarded.
    generation: AtomicU64,
    /// Held while the file is written. Writes are rare, so the file is not kept open.
    writing: Mutex<()>,
}

/// New entries that a sync job has to make durable together with their batches.
#[derive(Debug, Clone)]
pub(crate) struct EpochsExtension {
    generation: u64,
    position: u64,
    bytes: Vec<u8>,
}

impl EpochsFile {
    pub(crate) fn at(storage: &Arc<dyn Storage>, dir: &Path) -> Self {
        Self {
            storage: storage.clone(),
            path: join(dir, NAME),
            generation: 0.into(),
            writing: Mutex::default(),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the file; `None` if there is none.
    pub(crate) fn load(&self) -> LogResult<Option<DecodedEpochs>> {
        if !self.storage.exists(&self.path).map_err(LogError::io(&self.path))? {
            return Ok(None);
        }
        match read_file(&*self.storage, &self.path, MAX_SIZE) {
            Ok(image) => Ok(Some(EpochHistory::decode(&image))),
            Err(error) if is_resource_exhausted(&error) => Err(LogError::io(&self.path)(error)),
            Err(error) => {
                tracing::warn!(
                    path = %self.path.display(), %error,
                    "cannot read the leader epoch file; rebuilding it from the log"
                );
                Ok(Some(DecodedEpochs { history: EpochHistory::new(), intact: false }))
            }
        }
    }

    /// Prepares the write of the entries from index `from` on.
    pub(crate) fn extension(&self, history: &EpochHistory, from: usize) -> EpochsExtension {
        EpochsExtension {
            generation: self.generation.load(Ordering::Acquire),
            position: (from * ENTRY_SIZE) as u64,
            bytes: history.encode_from(from),
        }
    }

    /// Preallocates space for `entry_count` entries, so that [`extend`](Self::extend) cannot fail
    /// on a full disk. Returns whether the file was created; the next sync then covers the
    /// directory.
    pub(crate) fn reserve(&self, entry_count: usize) -> io::Result<bool> {
        let exists = self.storage.exists(&self.path)?;
        let file = match exists {
            true => self.storage.open_file(&self.path, Access::ReadWrite)?,
            false => self.storage.create_file(&self.path)?,
        };
        let end = (entry_count * ENTRY_SIZE) as u64;
        if end > file.size() {
            // An extension that is in flight may grow the file too.
            let _writing = lock(&self.writing);
            let file =
                if exists { self.storage.open_file(&self.path, Access::ReadWrite)? } else { file };
            file.zero(file.size()..end.next_multiple_of(GROW_SIZE))?;
        }
        Ok(!exists)
    }

    /// Writes and syncs new entries, unless the history was replaced since they were prepared.
    pub(crate) fn extend(&self, extension: &EpochsExtension) -> io::Result<()> {
        let _writing = lock_for_sync(&self.writing);
        if self.generation.load(Ordering::Acquire) != extension.generation {
            return Ok(());
        }
        let file = self.storage.open_file(&self.path, Access::ReadWrite)?;
        file.write_at(&[IoSlice::new(&extension.bytes)], extension.position)?;
        file.sync()
    }

    /// Replaces the file durably.
    pub(crate) fn replace(&self, history: &EpochHistory) -> io::Result<()> {
        let _writing = lock_for_sync(&self.writing);
        self.generation.fetch_add(1, Ordering::AcqRel);
        let mut image = history.encode_from(0);
        image.resize(image.len().next_multiple_of(GROW_SIZE as usize), 0);
        replace_file(&*self.storage, &self.path, &image)
    }
}
