//! Removing the files of deleted partitions, which may take long.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::{DELETED_SUFFIX, DataDir, PARTITIONS, remove_tree};
use crate::key::PartitionKey;
use crate::storage::Storage;

impl DataDir {
    /// Removes the files of deleted partitions and returns the number of partitions. May take long.
    ///
    /// # Errors
    /// Any IO error; the rest is removed next time.
    pub fn purge_deleted(&self) -> io::Result<usize> {
        self.purge_job()()
    }

    /// Returns a closure that runs [`DataDir::purge_deleted`], for use on another thread.
    pub fn purge_job(&self) -> impl FnOnce() -> io::Result<usize> + Send + 'static {
        let (storage, path) = (Arc::clone(&self.storage), self.path.join(PARTITIONS));
        move || {
            let entries = storage.list(&path)?;
            let deleted = entries.iter().filter_map(|it| it.name.strip_suffix(DELETED_SUFFIX));
            purge(&*storage, &path, deleted.filter_map(|key| key.parse().ok()))
        }
    }

    /// Like [`DataDir::purge_deleted`] for these partitions only, without listing the others.
    ///
    /// # Errors
    /// Any IO error.
    pub fn purge_partitions(&self, keys: &[PartitionKey]) -> io::Result<usize> {
        purge(&*self.storage, &self.path.join(PARTITIONS), keys.iter().copied())
    }
}

fn purge(
    storage: &dyn Storage,
    partitions: &Path,
    keys: impl Iterator<Item = PartitionKey>,
) -> io::Result<usize> {
    let mut count = 0;
    for key in keys {
        match remove_tree(storage, &partitions.join(format!("{key}{DELETED_SUFFIX}"))) {
            Ok(()) => count += 1,
            // It never had files, or another thread has removed them.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    if count > 0 {
        storage.sync_dir(partitions)?;
    }
    Ok(count)
}
