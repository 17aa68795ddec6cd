//! The directory of the run, and the files in it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Bytes of zeros written at once.
const STEP: usize = 1 << 20;

/// A directory that is removed at the end.
#[derive(Debug)]
pub(crate) struct Space {
    path: PathBuf,
}

impl Space {
    /// A new directory in `parent`, or where the system keeps temporary files.
    ///
    /// # Errors
    /// When it cannot be made.
    pub(crate) fn make(parent: Option<&Path>) -> io::Result<Self> {
        let parent = parent.map_or_else(std::env::temp_dir, Path::to_owned);
        let path = parent.join(format!("synod-ceiling-{}", std::process::id()));
        fs::create_dir_all(&path)?;
        Ok(Self { path })
    }

    /// Where a replica's file is.
    pub(crate) fn file(&self, index: u32) -> PathBuf {
        self.path.join(format!("replica-{index}"))
    }
}

impl Drop for Space {
    fn drop(&mut self) {
        // What stays behind is in a directory for temporary things.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// A file that is written from its front to its end, as a log is.
#[derive(Debug)]
pub(crate) struct Written {
    file: File,
    /// Where it is written from the front again. Up to there its blocks exist and are synced, so
    /// writing changes no metadata.
    round: Option<u64>,
    position: u64,
}

impl Written {
    /// An empty one that grows.
    ///
    /// # Errors
    /// What the file system says.
    pub(crate) fn growing(path: &Path) -> io::Result<Self> {
        Ok(Self { file: File::create(path)?, round: None, position: 0 })
    }

    /// One of this size that is written round and round, or that which is there already.
    ///
    /// # Errors
    /// What the file system says.
    pub(crate) fn round(path: &Path, size: u64) -> io::Result<Self> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        if file.metadata()?.len() != size {
            let zeros = vec![0; STEP];
            let mut at = 0;
            while at < size {
                let step = (size - at).min(STEP as u64);
                file.write_all_at(&zeros[..step as usize], at)?;
                at += step;
            }
            file.sync_all()?;
        }
        Ok(Self { file, round: Some(size), position: 0 })
    }

    /// Writes bytes behind those written before, and syncs them.
    ///
    /// # Errors
    /// What the file system says.
    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let remaining = self.round.map_or(u64::MAX, |size| size - self.position);
            let (now, later) = bytes.split_at(remaining.min(bytes.len() as u64) as usize);
            self.file.write_all_at(now, self.position)?;
            self.position += now.len() as u64;
            if Some(self.position) == self.round {
                self.position = 0;
            }
            bytes = later;
        }
        self.file.sync_data()
    }
}
