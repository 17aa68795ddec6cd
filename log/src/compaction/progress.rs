//! Persistent compaction progress of a log.
//!
//! # File `compaction`
//!
//! Five numbers of 64 bits, little-endian: [`Progress`] in the order of its fields. Held twice,
//! like `log-start`, and replaced as a whole. No file means that nothing was ever compacted.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::fields::{Fields, decode_either, encode_twice};
use crate::file_names::join;
use crate::log_error::{LogError, LogResult};
use crate::mutex::{lock, lock_for_sync};
use crate::storage::{Storage, read_file, replace_file};

const NAME: &str = "compaction";
const FIELDS_SIZE: usize = 40;

/// A log's compaction progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Before this offset only the last record of each key is left.
    pub(crate) compacted_end: u64,
    /// Before this offset transaction markers are removed, or about to be.
    pub(crate) removed_end: u64,
    /// Offsets of the segments that were joined last, or are about to be.
    pub(crate) joined: Range<u64>,
    /// Start time of the compaction that reached `compacted_end`, in ms since 1970.
    pub(crate) time_ms: i64,
}

/// The durable progress.
#[derive(Debug)]
pub(crate) struct ProgressFile {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    durable: Mutex<Progress>,
    writing: Mutex<()>,
}

impl ProgressFile {
    /// For a directory that has no such file.
    pub(crate) fn absent(storage: &Arc<dyn Storage>, dir: &Path) -> Self {
        Self {
            storage: storage.clone(),
            path: join(dir, NAME),
            durable: Mutex::default(),
            writing: Mutex::default(),
        }
    }

    /// Reads the file. Also returns whether it is there and corrupt.
    pub(crate) fn open(storage: &Arc<dyn Storage>, dir: &Path) -> LogResult<(Self, bool)> {
        let path = join(dir, NAME);
        let decoded = match storage.exists(&path).map_err(LogError::io(&path))? {
            false => Some(Progress::default()),
            true => decode(&read_file(&**storage, &path, 4096).map_err(LogError::io(&path))?),
        };
        let is_corrupt = decoded.is_none();
        let durable = Mutex::new(decoded.unwrap_or_default());
        Ok((
            Self { storage: storage.clone(), path, durable, writing: Mutex::default() },
            is_corrupt,
        ))
    }

    pub(crate) fn get(&self) -> Progress {
        lock(&self.durable).clone()
    }

    /// Changes the progress durably.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Progress)) -> LogResult<()> {
        let _writing = lock_for_sync(&self.writing);
        let durable = self.get();
        let mut progress = durable.clone();
        change(&mut progress);
        assert!(progress.removed_end >= durable.removed_end, "the removed end decreased");
        if progress != durable {
            let written = replace_file(&*self.storage, &self.path, &encode(&progress));
            written.map_err(LogError::io(&self.path))?;
            *lock(&self.durable) = progress;
        }
        Ok(())
    }
}

fn encode(progress: &Progress) -> Vec<u8> {
    let Progress { compacted_end, removed_end, joined, time_ms } = progress;
    let time = time_ms.cast_unsigned();
    let numbers = [*compacted_end, *removed_end, joined.start, joined.end, time];
    let image = encode_twice(&numbers.map(u64::to_le_bytes).concat());
    debug_assert_eq!(decode(&image).as_ref(), Some(progress), "encoding must round-trip");
    image
}

fn decode(image: &[u8]) -> Option<Progress> {
    let mut fields = Fields(decode_either(image, FIELDS_SIZE)?);
    Some(Progress {
        compacted_end: fields.u64()?,
        removed_end: fields.u64()?,
        joined: fields.u64()?..fields.u64()?,
        time_ms: fields.i64()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_survives_a_bad_copy() {
        let progress = Progress { compacted_end: 9, removed_end: 5, joined: 2..7, time_ms: -1 };
        let mut image = encode(&progress);
        assert_eq!(decode(&image), Some(progress.clone()));
        image[3] ^= 1;
        assert_eq!(decode(&image), Some(progress));
        let last = image.len() - 1;
        image[last] ^= 1;
        assert_eq!(decode(&image), None);
    }
}
