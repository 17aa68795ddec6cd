//! A broker's data directory: its identity, layout and lock.
//!
//! ```text
//! lock                 locked while a broker runs; holds its process id
//! enrolment            directory id, incarnation count and cluster membership; written first
//! starts               incarnation count (writable on a full disk) and incarnation history
//! meta                 format, cluster id, node id, checksum; written last on a first start
//! journal              persisted promises and durability marks
//! clock                a recent time, to detect a jump of the clock across a restart
//! carrier/             the shared WAL: small appends that are not yet synced in their segments
//! partitions/          one directory per partition, named by its key
//!   ….deleted          deleted; its files are being removed
//!   ….corrupt          corrupt from its first record; moved aside and replicated again
//! suspect              why a write or sync failed, if that could be stored
//! ```
//!
//! `meta` marks a directory as formatted. Without it, an interrupted first startup is repeated,
//! provided that the directory contains nothing that could be data. With it, the other files must
//! exist too: a missing journal means lost promises, and is never treated as empty.

mod claim;
mod meta;
mod node_identity;
mod purge;
mod reserve;
mod sheet;
mod starts;
#[cfg(test)]
mod tests;

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use self::claim::ClaimedDir;
use self::claim::directory_of;
use self::meta::{Meta, MetaError};
pub use self::reserve::{SpacePriority, SpaceReserve};
pub use self::starts::Starts;
use crate::error::LockError;
use crate::file_names::join;
use crate::identity::{ClusterId, Identity};
use crate::journal::{Journal, JournalConfig, JournalOpenError, JournalStore, OpenedJournal};
use crate::key::PartitionKey;
use crate::storage::{Access, EntryKind, Lock, Storage, read_file, remove_tree, replace_file};

/// Where the broker saves the time.
pub const CLOCK: &str = "clock";

/// File in which an operator lists users to add at the next startup, including the first.
pub const NEW_USERS: &str = "new-users";
const LOCK: &str = "lock";
const META: &str = "meta";
const NODE_IDENTITY: &str = "enrolment";
const STARTS: &str = "starts";
const JOURNAL: &str = "journal";
const WAL_DIRECTORY: &str = "carrier";
const PARTITIONS: &str = "partitions";
const SUSPECT: &str = "suspect";
const DELETED_SUFFIX: &str = ".deleted";
const ASIDE_SUFFIX: &str = ".corrupt";

/// Maximum size of the failure reason in the `suspect` file, in bytes.
const SUSPECT_NOTE_SIZE: usize = 4096;

/// The cluster id that a directory must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterClaim {
    /// Require this id.
    Expect(ClusterId),
    /// Accept any existing id; a new directory gets this one.
    AnyOrNew(ClusterId),
}

/// Why a data directory could not be opened. The messages have no final period, so that the caller
/// can extend them.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DataDirError {
    /// Another broker uses it.
    #[error(
        "{} is in use by {}; each broker needs its own data directory",
        .path.display(),
        match .holder { Some(pid) => format!("process {pid}"), None => "another process".into() }
    )]
    InUse {
        /// The data directory.
        path: PathBuf,
        /// The process, if it is known.
        holder: Option<u32>,
    },
    /// It cannot be written to.
    #[error("{} is not writable: {source}", .path.display())]
    NotWritable {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The directory is not empty and is not a data directory.
    #[error(
        "{} is not empty and not a data directory (it contains {found:?}); choose an empty one",
        .path.display()
    )]
    NotOurs {
        /// The directory.
        path: PathBuf,
        /// A name found in it.
        found: String,
    },
    /// A newer build wrote it.
    #[error(
        "{} has format {found}, but this release reads only up to {supported}; use a newer release",
        .path.display()
    )]
    NewerFormat {
        /// The data directory.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest known format.
        supported: u32,
    },
    /// It belongs to another cluster.
    #[error("{} belongs to cluster {found}, not to {expected}", .path.display())]
    WrongCluster {
        /// The data directory.
        path: PathBuf,
        /// Its cluster.
        found: ClusterId,
        /// The cluster of the broker that opens it.
        expected: ClusterId,
    },
    /// It belongs to another node.
    #[error("{} belongs to broker {found}, not to broker {expected}", .path.display())]
    WrongNode {
        /// The data directory.
        path: PathBuf,
        /// Its node.
        found: u32,
        /// The node that opens it.
        expected: u32,
    },
    /// A required file or directory is missing.
    #[error(
        "{} has lost its {missing}; restore it, or move the directory away and start with an \
         empty one",
        .path.display()
    )]
    Incomplete {
        /// The data directory.
        path: PathBuf,
        /// What is missing.
        missing: &'static str,
    },
    /// The `meta` file or the node identity file is corrupt.
    #[error("{}: {reason}; restore the file", .path.display())]
    CorruptMeta {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The cluster has rejected it before, because the broker has run on a newer copy.
    #[error(
        "{} is an older copy: incarnation {known} of this broker used a newer one. Promises and \
         records are missing from this copy, so it can never be used again; start the broker with \
         the newest copy",
        .path.display()
    )]
    OlderCopy {
        /// The data directory.
        path: PathBuf,
        /// Number of an incarnation that used the newer copy.
        known: u64,
    },
    /// The storage reported an error.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// An open and locked data directory. Dropping it releases the lock.
#[derive(Debug)]
pub struct DataDir {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    identity: Identity,
    is_new: bool,
    suspect: Option<String>,
    starts: Arc<Starts>,
    reserve: Arc<SpaceReserve>,
    _lock: Box<dyn Lock>,
}

impl DataDir {
    /// Opens the directory. Creates it and its parents if it is missing, formats it if it is empty,
    /// and completes an interrupted first startup.
    ///
    /// # Errors
    /// See [`DataDirError`].
    pub fn open(
        storage: Arc<dyn Storage>,
        path: &Path,
        cluster: ClusterClaim,
        node_id: u32,
    ) -> Result<Self, DataDirError> {
        let new = match cluster {
            ClusterClaim::Expect(id) | ClusterClaim::AnyOrNew(id) => id,
        };
        DataDir::claim(storage, path, node_id, directory_of(new))?.open(cluster)
    }

    /// Finishes opening the directory, after checking that nothing is missing.
    fn complete(
        storage: Arc<dyn Storage>,
        path: PathBuf,
        identity: Identity,
        is_new: bool,
        starts: Arc<Starts>,
        lock: Box<dyn Lock>,
    ) -> Result<Self, DataDirError> {
        let fail = |source| io_error(&path, source);
        for missing in [JOURNAL, PARTITIONS] {
            if !storage.exists(&path.join(missing)).map_err(fail)? {
                return Err(DataDirError::Incomplete { path, missing });
            }
        }
        // An earlier process may have ended before a partition's name was durable.
        storage.sync_dir(&path.join(PARTITIONS)).map_err(fail)?;
        let suspect = read_suspect(&*storage, &path).map_err(fail)?;
        let reserve = Arc::new(SpaceReserve::new(storage.clone(), path.clone()));
        Ok(Self { storage, path, identity, is_new, suspect, starts, reserve, _lock: lock })
    }

    /// The cluster and node that own the directory.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Whether it was just formatted. The node cannot tell that apart from having lost its data.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// The directory's incarnation count and history.
    #[must_use]
    pub fn starts(&self) -> &Arc<Starts> {
        &self.starts
    }

    /// The directory itself.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The storage that holds it.
    #[must_use]
    pub fn storage(&self) -> &Arc<dyn Storage> {
        &self.storage
    }

    /// Where the journal is.
    #[must_use]
    pub fn journal_path(&self) -> PathBuf {
        self.path.join(JOURNAL)
    }

    /// The directory of the WAL files. It exists only once the WAL has been used.
    #[must_use]
    pub fn wal_path(&self) -> PathBuf {
        self.path.join(WAL_DIRECTORY)
    }

    /// Persists whether WALs may contain appends that the partitions' own files lack. Builds
    /// without WAL support then reject the directory. Set it before creating a WAL, and clear it
    /// after the WAL files are deleted.
    ///
    /// # Errors
    /// See [`DataDirError`].
    pub fn set_uses_wal(&self, uses_wal: bool) -> Result<(), DataDirError> {
        let meta = read_meta(&*self.storage, &self.path)?;
        if meta.uses_wal() == uses_wal {
            return Ok(());
        }
        let text = meta.with_wal(uses_wal).encode();
        replace_file(&*self.storage, &self.path.join(META), text.as_bytes())
            .map_err(|source| io_error(&self.path, source))
    }

    /// Opens the journal on its own thread.
    ///
    /// # Errors
    /// See [`JournalOpenError`].
    pub fn open_journal(&self, config: JournalConfig) -> Result<OpenedJournal, JournalOpenError> {
        Journal::open(Arc::clone(&self.storage), &self.journal_path(), self.identity, config)
    }

    /// The directory of one partition, whether it exists or not.
    #[must_use]
    pub fn partition_path(&self, key: PartitionKey) -> PathBuf {
        let mut name = String::with_capacity(64);
        // Writing to a string cannot fail.
        let _ = write!(name, "{PARTITIONS}/{key}");
        join(&self.path, &name)
    }

    /// Lists the partitions that have a directory, in order. Unrecognized names are skipped, so
    /// that they are never deleted.
    ///
    /// # Errors
    /// Any IO error.
    pub fn partitions(&self) -> io::Result<Vec<PartitionKey>> {
        let entries = self.storage.list(&self.path.join(PARTITIONS))?;
        let mut keys: Vec<PartitionKey> = entries
            .iter()
            .filter(|entry| entry.kind == EntryKind::Directory)
            .filter_map(|entry| entry.name.parse().ok())
            .collect();
        keys.sort_unstable();
        Ok(keys)
    }

    /// Creates the empty directory of a partition, durably; one that exists is left as it is.
    ///
    /// # Errors
    /// Any IO error.
    pub fn create_partition(&self, key: PartitionKey) -> io::Result<PathBuf> {
        self.create_partitions([key])?;
        Ok(self.partition_path(key))
    }

    /// Like [`DataDir::create_partition`] for many, with one sync.
    ///
    /// # Errors
    /// Any IO error.
    pub fn create_partitions(
        &self,
        keys: impl IntoIterator<Item = PartitionKey>,
    ) -> io::Result<()> {
        for key in keys {
            match self.storage.create_dir(&self.partition_path(key)) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => created?,
            }
        }
        // Also when all exist: an earlier attempt may have failed to sync the names.
        self.storage.sync_dir(&self.path.join(PARTITIONS))
    }

    /// Marks a partition as deleted by a durable rename; [`DataDir::purge_deleted`] frees its
    /// space. Call it only for a decided deletion. A missing partition is not an error, because an
    /// interrupted deletion may have renamed it already.
    ///
    /// # Errors
    /// Any IO error.
    pub fn delete_partition(&self, key: PartitionKey) -> io::Result<()> {
        self.rename_partition(key, DELETED_SUFFIX)
    }

    /// Durably moves an unreadable partition aside, replacing any copy that was moved aside before.
    /// Its records are replicated again from peers; the files are kept only for operators.
    ///
    /// # Errors
    /// Any IO error.
    pub fn set_partition_aside(&self, key: PartitionKey) -> io::Result<()> {
        self.rename_partition(key, ASIDE_SUFFIX)
    }

    fn rename_partition(&self, key: PartitionKey, suffix: &str) -> io::Result<()> {
        let path = self.partition_path(key);
        if self.storage.exists(&path)? {
            let mut name = key.to_string();
            name.push_str(suffix);
            let renamed = path.with_file_name(name);
            if self.storage.exists(&renamed)? {
                remove_tree(&*self.storage, &renamed)?;
            }
            self.storage.rename(&path, &renamed)?;
        }
        self.storage.sync_dir(&self.path.join(PARTITIONS))
    }

    /// The disk space that is reserved for the metadata and the internal topics.
    #[must_use]
    pub fn reserve(&self) -> &Arc<SpaceReserve> {
        &self.reserve
    }

    /// Bytes that are free on the device.
    ///
    /// # Errors
    /// Any IO error.
    pub fn free_size(&self) -> io::Result<u64> {
        self.storage.free_size(&self.path)
    }

    /// The write or sync failure that ended the last run, if any. The page cache may then contain
    /// data that is not on the device. Recovery does not depend on this marker.
    #[must_use]
    pub fn suspect(&self) -> Option<&str> {
        self.suspect.as_deref()
    }

    /// Records a failed write or sync for the next startup. The process must then exit. Writing the
    /// marker may fail too.
    ///
    /// # Errors
    /// Any IO error.
    pub fn mark_suspect(&self, reason: &str) -> io::Result<()> {
        let note = &reason.as_bytes()[..reason.len().min(SUSPECT_NOTE_SIZE)];
        replace_file(&*self.storage, &self.path.join(SUSPECT), note)
    }

    /// Evicts every file from the page cache, so that reads go to the device. Call it on a
    /// [suspect](DataDir::suspect) directory before opening anything in it.
    ///
    /// # Errors
    /// Any IO error.
    pub fn evict(&self) -> io::Result<()> {
        evict_tree(&*self.storage, &self.path)
    }

    /// Removes the `suspect` marker. Call it once nothing relies on the old page cache contents.
    ///
    /// # Errors
    /// Any IO error.
    pub fn clear_suspect(&mut self) -> io::Result<()> {
        let path = self.path.join(SUSPECT);
        if self.storage.exists(&path)? {
            self.storage.remove_file(&path)?;
            self.storage.sync_dir(&self.path)?;
        }
        self.suspect = None;
        Ok(())
    }
}

fn evict_tree(storage: &dyn Storage, path: &Path) -> io::Result<()> {
    for entry in storage.list(path)? {
        let inner = path.join(&entry.name);
        match entry.kind {
            EntryKind::Directory => evict_tree(storage, &inner)?,
            EntryKind::File => {
                let file = storage.open_file(&inner, Access::ReadOnly)?;
                file.evict(0..file.size());
            }
            EntryKind::Other => {}
        }
    }
    Ok(())
}

fn io_error(path: &Path, source: io::Error) -> DataDirError {
    let path = path.to_owned();
    match source.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            DataDirError::NotWritable { path, source }
        }
        _ => DataDirError::Io { path, source },
    }
}

/// Creates the directory with its parents.
fn create_dirs(storage: &dyn Storage, path: &Path) -> io::Result<()> {
    if path.as_os_str().is_empty() || storage.exists(path)? {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        create_dirs(storage, parent)?;
    }
    match storage.create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// Syncs all ancestor directories, because an earlier attempt may have created any of them without
/// a sync. Skips those without permission, which the broker cannot have created.
fn sync_parents(storage: &dyn Storage, path: &Path) -> io::Result<()> {
    for parent in path.ancestors().skip(1) {
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        match storage.sync_dir(parent) {
            Err(error) if error.kind() != io::ErrorKind::PermissionDenied => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn take_lock(storage: &dyn Storage, path: &Path) -> Result<Box<dyn Lock>, DataDirError> {
    storage.lock(&path.join(LOCK)).map_err(|error| match error {
        LockError::Held { holder } => DataDirError::InUse { path: path.to_owned(), holder },
        LockError::Io(source) => io_error(path, source),
    })
}

/// Checks that a directory without `meta` is empty, except for the files of an interrupted startup.
fn check_unformatted(storage: &dyn Storage, path: &Path) -> Result<(), DataDirError> {
    let fail = |source| io_error(path, source);
    let lost_meta = || DataDirError::Incomplete { path: path.to_owned(), missing: META };
    for entry in storage.list(path).map_err(fail)? {
        match entry.name.as_str() {
            LOCK | PARTITIONS | JOURNAL | NODE_IDENTITY | STARTS | NEW_USERS | CLOCK => {}
            "journal.tmp" | "meta.tmp" | "enrolment.tmp" | "starts.tmp" | "lost+found" => {}
            WAL_DIRECTORY => return Err(lost_meta()),
            _ => {
                return Err(DataDirError::NotOurs { path: path.to_owned(), found: entry.name });
            }
        }
    }
    let partitions = path.join(PARTITIONS);
    if storage.exists(&partitions).map_err(fail)?
        && !storage.list(&partitions).map_err(fail)?.is_empty()
    {
        return Err(lost_meta());
    }
    let journal = path.join(JOURNAL);
    if storage.exists(&journal).map_err(fail)?
        && !JournalStore::is_unused(storage, &journal).map_err(fail)?
    {
        return Err(lost_meta());
    }
    Ok(())
}

/// Formats an empty or partly formatted directory. `meta` is written last.
fn format(storage: &dyn Storage, path: &Path, identity: Identity) -> Result<(), DataDirError> {
    let fail = |source| io_error(path, source);
    let (partitions, journal) = (path.join(PARTITIONS), path.join(JOURNAL));
    if !storage.exists(&partitions).map_err(fail)? {
        storage.create_dir(&partitions).map_err(fail)?;
    }
    JournalStore::create(storage, &journal, identity).map_err(fail)?;
    sync_parents(storage, path).map_err(fail)?;
    let meta = Meta::new(identity).encode();
    replace_file(storage, &path.join(META), meta.as_bytes()).map_err(fail)
}

fn read_meta(storage: &dyn Storage, path: &Path) -> Result<Meta, DataDirError> {
    let file = path.join(META);
    let content = read_file(storage, &file, Meta::MAX_SIZE).map_err(|e| io_error(path, e))?;
    Meta::decode(&content).map_err(|error| match error {
        MetaError::Newer(found) => {
            DataDirError::NewerFormat { path: path.to_owned(), found, supported: Meta::FORMAT }
        }
        MetaError::Corrupt(reason) => DataDirError::CorruptMeta { path: file, reason },
    })
}

fn check_owner(
    path: &Path,
    found: Identity,
    cluster: ClusterClaim,
    node_id: u32,
) -> Result<(), DataDirError> {
    if let ClusterClaim::Expect(expected) = cluster
        && expected != found.cluster_id
    {
        let found = found.cluster_id;
        return Err(DataDirError::WrongCluster { path: path.to_owned(), found, expected });
    }
    if node_id != found.node_id {
        let (found, expected) = (found.node_id, node_id);
        return Err(DataDirError::WrongNode { path: path.to_owned(), found, expected });
    }
    Ok(())
}

fn read_suspect(storage: &dyn Storage, path: &Path) -> io::Result<Option<String>> {
    let path = path.join(SUSPECT);
    if !storage.exists(&path)? {
        return Ok(None);
    }
    let note = read_file(storage, &path, SUSPECT_NOTE_SIZE as u64)?;
    Ok(Some(String::from_utf8_lossy(&note).into_owned()))
}
