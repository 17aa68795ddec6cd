//! Management of a log's producer snapshot files.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::error::is_resource_exhausted;
use crate::file_names::file_name;
use crate::mutex::lock_for_sync;
use crate::producers::{ProducerSnapshot, ProducerStates};
use crate::storage::{File, Storage, read_file, remove_if_there, replace_file, temporary_path};
use crate::transactions::Transactions;

/// Suffix of a snapshot file.
pub(crate) const SNAPSHOT_SUFFIX: &str = ".snapshot";

/// How many snapshots are kept beside the oldest, so that a truncation need not walk from the log's
/// start.
const KEPT_COUNT: usize = 3;

/// Largest snapshot that is read: some seven million producers.
pub(crate) const MAX_SIZE: u64 = 1 << 30;

/// The snapshot files in one directory.
#[derive(Debug)]
pub(crate) struct Snapshots {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    held: Mutex<Held>,
    /// Number of truncations. A snapshot encoded before a truncation is discarded.
    generation: AtomicU64,
}

#[derive(Debug)]
struct Held {
    /// Ascending.
    offsets: Vec<u64>,
}

/// An encoded snapshot that a background job installs.
#[derive(Debug)]
pub(crate) struct NewSnapshot {
    generation: u64,
    offset: u64,
    image: Vec<u8>,
}

impl Held {
    fn check(&self) {
        assert!(self.offsets.is_sorted_by(|a, b| a < b), "snapshots ascend");
    }
}

impl Snapshots {
    /// Creates the handle for a directory that has snapshots at `offsets`.
    pub(crate) fn new(storage: &Arc<dyn Storage>, dir: &Path, mut offsets: Vec<u64>) -> Self {
        offsets.sort_unstable();
        let held = Mutex::new(Held { offsets });
        Self { storage: storage.clone(), dir: dir.to_owned(), held, generation: 0.into() }
    }

    /// Encodes a snapshot of the states at `offset`.
    pub(crate) fn encode(
        &self,
        states: &ProducerStates,
        offset: u64,
        leader_epoch: Option<i32>,
        transactions: &Transactions,
    ) -> NewSnapshot {
        let generation = self.generation.load(Ordering::Acquire);
        NewSnapshot { generation, offset, image: states.encode(offset, leader_epoch, transactions) }
    }

    /// Writes a snapshot file and deletes old ones. It is not synced: a snapshot is only a hint,
    /// and its checksum detects a partial write.
    pub(crate) fn install(&self, new: &NewSnapshot) -> io::Result<()> {
        let mut held = lock_for_sync(&self.held);
        if self.generation.load(Ordering::Acquire) != new.generation
            || held.offsets.contains(&new.offset)
        {
            return Ok(());
        }
        let path = self.path(new.offset);
        let temporary = temporary_path(&path)?;
        if self.storage.exists(&temporary)? {
            self.storage.remove_file(&temporary)?;
        }
        let file = self.storage.create_file(&temporary)?;
        file.write_at(&[IoSlice::new(&new.image)], 0)?;
        self.storage.rename(&temporary, &path)?;
        held.offsets.push(new.offset);
        held.offsets.sort_unstable();
        // Keep the oldest: it may have the producer state from before the first segment.
        while held.offsets.len() > KEPT_COUNT + 1 {
            let old = held.offsets.remove(1);
            remove_if_there(&*self.storage, &self.path(old))?;
        }
        held.check();
        Ok(())
    }

    /// Durably writes the snapshot for a log whose first batch is at `offset`. This state cannot be
    /// rebuilt from the remaining batches.
    pub(crate) fn inherit(&self, offset: u64, image: &[u8]) -> io::Result<()> {
        if image.is_empty() {
            return Ok(());
        }
        let is_of = |image| ProducerStates::image_offset(image) == Some(offset);
        debug_assert!(is_of(image), "the image is for another offset");
        let mut held = lock_for_sync(&self.held);
        replace_file(&*self.storage, &self.path(offset), image)?;
        if let Err(at) = held.offsets.binary_search(&offset) {
            held.offsets.insert(at, offset);
        }
        held.check();
        Ok(())
    }

    /// Removes the snapshots before `offset`, where the log begins now.
    pub(crate) fn trim(&self, offset: u64) -> io::Result<()> {
        let mut held = lock_for_sync(&self.held);
        let count = held.offsets.partition_point(|at| *at < offset);
        let mut before = held.offsets.drain(..count);
        before.try_for_each(|at| remove_if_there(&*self.storage, &self.path(at)))
    }

    /// Like [`Snapshots::trim`], for a log restart. Also cancels a pending snapshot.
    pub(crate) fn restart(&self, offset: u64) -> io::Result<()> {
        self.generation.fetch_add(1, Ordering::AcqRel);
        self.trim(offset)
    }

    /// The newest intact snapshot at or before `end`.
    ///
    /// # Errors
    /// Resource exhaustion, which must not be mistaken for a corrupt snapshot.
    pub(crate) fn newest(&self, end: u64) -> io::Result<Option<ProducerSnapshot>> {
        let offsets = lock_for_sync(&self.held).offsets.clone();
        for offset in offsets.into_iter().rev().filter(|o| *o <= end) {
            let path = self.path(offset);
            let image = match read_file(&*self.storage, &path, MAX_SIZE) {
                Err(error) if is_resource_exhausted(&error) => return Err(error),
                read => read.ok(),
            };
            let snapshot = image.and_then(|image| ProducerStates::decode(&image));
            if let Some(snapshot) = snapshot.filter(|s| s.offset == offset) {
                return Ok(Some(snapshot));
            }
            tracing::warn!(
                path = %path.display(),
                "skipping a corrupt producer snapshot; the producer state is rebuilt from the log"
            );
        }
        Ok(None)
    }

    /// Removes the snapshots beyond `end`. Returns whether there were any; the caller then syncs
    /// the directory.
    pub(crate) fn truncate(&self, end: u64) -> io::Result<bool> {
        let mut held = lock_for_sync(&self.held);
        self.generation.fetch_add(1, Ordering::AcqRel);
        let keep = held.offsets.partition_point(|o| *o <= end);
        let cut = held.offsets.split_off(keep);
        for offset in &cut {
            remove_if_there(&*self.storage, &self.path(*offset))?;
        }
        Ok(!cut.is_empty())
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    fn path(&self, offset: u64) -> PathBuf {
        self.dir.join(file_name(offset, SNAPSHOT_SUFFIX))
    }
}

/// Writes the size of an image, and the image, over the start of a deleted segment. That needs no
/// free space. Returns the bytes of the file that are in use.
pub(crate) fn embed(file: &dyn File, image: &[u8]) -> io::Result<u64> {
    if image.is_empty() {
        return Ok(0);
    }
    let size = (image.len() as u64).to_le_bytes();
    match file.write_at(&[IoSlice::new(&size), IoSlice::new(image)], 0) {
        Err(error) if is_resource_exhausted(&error) => Ok(0),
        written => written.and_then(|()| file.sync()).map(|()| (size.len() + image.len()) as u64),
    }
}

/// What [`embed`] may have written. Its checksum is not verified.
pub(crate) fn embedded(file: &dyn File) -> Option<Vec<u8>> {
    let mut head = [0; 8];
    file.read_at(&mut head, 0).ok()?;
    let size = Some(u64::from_le_bytes(head)).filter(|it| *it < file.size().min(MAX_SIZE))?;
    let mut image = vec![0; size as usize];
    file.read_at(&mut image, head.len() as u64).ok().map(|()| image)
}
