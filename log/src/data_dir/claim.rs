//! Claiming a data directory before its cluster id is known.
//!
//! A cluster of several brokers forms from the ids of their data directories. So startup first
//! assigns the directory id and counts the incarnation, then records the cluster that has formed,
//! and only then formats the directory with that cluster's id.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::meta::{Meta, MetaError};
use super::node_identity::NodeIdentity;
use super::starts::Starts;
use super::{
    ClusterClaim, DataDir, DataDirError, JOURNAL, META, NODE_IDENTITY, PARTITIONS, STARTS,
    check_owner, check_unformatted, create_dirs, format, io_error, read_meta, sync_parents,
    take_lock,
};
use crate::identity::{ClusterId, DirectoryId, Identity, InitialMembership};
use crate::storage::{Lock, Storage, read_file, replace_file};

/// A locked directory that has an id. Nothing in it may be used before it is
/// [opened](ClaimedDir::open).
#[derive(Debug)]
pub struct ClaimedDir {
    storage: Arc<dyn Storage>,
    path: std::path::PathBuf,
    lock: Box<dyn Lock>,
    node_identity: NodeIdentity,
    starts: Arc<Starts>,
    meta: Option<Meta>,
}

impl DataDir {
    /// Placeholder node id: use the id stored in the directory, or wait to be assigned one.
    pub const UNNUMBERED: u32 = u32::MAX;

    /// Persists the cluster's current membership, given as one line of text.
    ///
    /// # Errors
    /// Any IO error.
    pub fn keep_membership(&self, current_membership: &str) -> io::Result<()> {
        let path = self.path.join(NODE_IDENTITY);
        let found =
            NodeIdentity::decode(&read_file(&*self.storage, &path, NodeIdentity::MAX_SIZE)?);
        let found =
            found.map_err(|_| io::Error::other(format!("{} is corrupt", path.display())))?;
        let node_identity =
            NodeIdentity { current_membership: Some(current_membership.to_owned()), ..found };
        replace_file(&*self.storage, &path, node_identity.encode().as_bytes())
    }

    /// Checks that a directory has all required files, and returns its identity. Takes no lock and
    /// changes nothing.
    ///
    /// # Errors
    /// The first file that is missing or corrupt. The journal's content is not read.
    pub fn inspect(storage: &dyn Storage, path: &Path) -> Result<Identity, DataDirError> {
        let incomplete = |missing| DataDirError::Incomplete { path: path.to_owned(), missing };
        for name in [META, JOURNAL, PARTITIONS] {
            if !storage.exists(&path.join(name)).map_err(|source| io_error(path, source))? {
                return Err(incomplete(name));
            }
        }
        let meta = read_meta(storage, path)?;
        match read_node_identity(storage, path)? {
            None if meta.has_node_identity() => Err(incomplete(NODE_IDENTITY)),
            _ => Ok(meta.identity),
        }
    }

    /// Claims the directory for one incarnation of a node: creates it and its parents if missing,
    /// locks it and increments the incarnation count. One without an id gets `new_directory`.
    ///
    /// # Errors
    /// See [`DataDirError`].
    pub fn claim(
        storage: Arc<dyn Storage>,
        path: &Path,
        node_id: u32,
        new_directory: DirectoryId,
    ) -> Result<ClaimedDir, DataDirError> {
        let fail = |source| io_error(path, source);
        create_dirs(&*storage, path).map_err(fail)?;
        let lock = take_lock(&*storage, path)?;
        let is_formatted = storage.exists(&path.join(META)).map_err(fail)?;
        let meta = if is_formatted { Some(read_meta(&*storage, path)?) } else { None };
        let found = read_node_identity(&*storage, path)?;
        let known = found.as_ref().filter(|_| node_id == Self::UNNUMBERED);
        let node_id = known.map_or(node_id, |known| known.node_id);
        let incomplete = |missing| DataDirError::Incomplete { path: path.to_owned(), missing };
        match (&meta, &found) {
            (None, Some(node_identity)) if node_identity.is_formatted => {
                return Err(incomplete(META));
            }
            (None, _) => check_unformatted(&*storage, path)?,
            // Directories made before there were clusters have no id; newer ones do.
            (Some(meta), None) if meta.has_node_identity() => {
                return Err(incomplete(NODE_IDENTITY));
            }
            (Some(meta), _) => check_node(path, meta.identity.node_id, node_id)?,
        }
        let is_new = found.is_none();
        let mut node_identity = found.unwrap_or(NodeIdentity {
            directory: new_directory,
            node_id,
            starts: 0,
            is_formatted,
            initial_membership: None,
            current_membership: None,
        });
        if node_identity.node_id == Self::UNNUMBERED {
            node_identity.node_id = node_id;
        }
        check_node(path, node_identity.node_id, node_id)?;
        let starts = Starts::next(storage.clone(), path.join(STARTS), node_identity.starts);
        let starts = Arc::new(starts.map_err(fail)?);
        if let Some(known) = starts.refused_for() {
            return Err(DataDirError::OlderCopy { path: path.to_owned(), known });
        }
        node_identity.starts = starts.number();
        node_identity.is_formatted = is_formatted;
        if is_new {
            sync_parents(&*storage, path).map_err(fail)?;
        }
        let claimed =
            ClaimedDir { storage, path: path.to_owned(), lock, node_identity, starts, meta };
        claimed.count(is_new).map_err(fail)?;
        Ok(claimed)
    }
}

impl ClaimedDir {
    /// The directory's id.
    #[must_use]
    pub fn directory(&self) -> DirectoryId {
        self.node_identity.directory
    }

    /// This incarnation's number: the count of startups, including this one.
    #[must_use]
    pub fn start(&self) -> u64 {
        self.node_identity.starts
    }

    /// The directory's incarnation count and history.
    #[must_use]
    pub fn starts(&self) -> &Arc<Starts> {
        &self.starts
    }

    /// The cluster of several brokers that the directory is part of, if there is one.
    #[must_use]
    pub fn initial_membership(&self) -> Option<&InitialMembership> {
        self.node_identity.initial_membership.as_ref()
    }

    /// The id of the node that owns the directory.
    #[must_use]
    pub fn node_id(&self) -> u32 {
        self.node_identity.node_id
    }

    /// The membership that was last [persisted](DataDir::keep_membership).
    #[must_use]
    pub fn current_membership(&self) -> Option<&str> {
        self.node_identity.current_membership.as_deref()
    }

    /// Persists the node id and membership after a running cluster has admitted this broker.
    ///
    /// # Errors
    /// Any IO error.
    pub fn admit(
        &mut self,
        node_id: u32,
        initial_membership: InitialMembership,
        current_membership: String,
    ) -> Result<(), DataDirError> {
        assert!(self.meta.is_none(), "a formatted directory cannot join a cluster");
        let node_identity = &mut self.node_identity;
        (
            node_identity.node_id,
            node_identity.initial_membership,
            node_identity.current_membership,
        ) = (node_id, Some(initial_membership), Some(current_membership));
        self.write().map_err(|source| io_error(&self.path, source))
    }

    /// Whether it holds the data of a single-broker cluster.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.meta.is_some() && self.node_identity.initial_membership.is_none()
    }

    /// The directory itself.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Persists the membership of a newly formed cluster. The directory must be unformatted and one
    /// of the members.
    ///
    /// # Errors
    /// Any IO error.
    pub fn join(&mut self, initial_membership: InitialMembership) -> Result<(), DataDirError> {
        assert!(self.meta.is_none(), "a formatted directory cannot join a cluster");
        let own = initial_membership.directory(self.node_identity.node_id);
        assert_eq!(own, Some(self.node_identity.directory), "the directory is not a member");
        self.node_identity.initial_membership = Some(initial_membership);
        self.write().map_err(|source| io_error(&self.path, source))
    }

    /// Opens the directory, formatting it if necessary. The cluster id is that of the cluster that
    /// it has joined, or else comes from `cluster`.
    ///
    /// # Errors
    /// See [`DataDirError`].
    pub fn open(mut self, cluster: ClusterClaim) -> Result<DataDir, DataDirError> {
        let cluster = match &self.node_identity.initial_membership {
            Some(initial_membership) => ClusterClaim::Expect(initial_membership.cluster_id),
            None => cluster,
        };
        let is_new = self.meta.is_none();
        let identity = match self.meta {
            Some(meta) => meta.identity,
            None => {
                let cluster_id = match cluster {
                    ClusterClaim::Expect(id) | ClusterClaim::AnyOrNew(id) => id,
                };
                let identity = Identity { cluster_id, node_id: self.node_identity.node_id };
                format(&*self.storage, &self.path, identity)?;
                self.node_identity.is_formatted = true;
                self.write().map_err(|source| io_error(&self.path, source))?;
                identity
            }
        };
        assert!(self.node_identity.is_formatted, "opening an unformatted directory");
        check_owner(&self.path, identity, cluster, self.node_identity.node_id)?;
        DataDir::complete(self.storage, self.path, identity, is_new, self.starts, self.lock)
    }

    /// Persists the incarnation number. A full disk must not prevent a broker from restarting.
    fn count(&self, is_new: bool) -> io::Result<()> {
        // `starts` comes first: a higher count in the node identity file indicates that a build
        // without incarnation histories has run.
        self.starts.write().and_then(|()| self.write()).or_else(|error| {
            let is_full = error.kind() == io::ErrorKind::StorageFull;
            if is_full && !is_new { Ok(()) } else { Err(error) }
        })
    }

    fn write(&self) -> io::Result<()> {
        let text = self.node_identity.encode();
        replace_file(&*self.storage, &self.path.join(NODE_IDENTITY), text.as_bytes())
    }
}

/// The directory id of a single-broker cluster, derived from the cluster id.
pub(super) fn directory_of(cluster: ClusterId) -> DirectoryId {
    DirectoryId(cluster.0)
}

fn check_node(path: &Path, found: u32, expected: u32) -> Result<(), DataDirError> {
    if found == expected {
        return Ok(());
    }
    Err(DataDirError::WrongNode { path: path.to_owned(), found, expected })
}

fn read_node_identity(
    storage: &dyn Storage,
    path: &Path,
) -> Result<Option<NodeIdentity>, DataDirError> {
    let file = path.join(NODE_IDENTITY);
    if !storage.exists(&file).map_err(|error| io_error(path, error))? {
        return Ok(None);
    }
    let content =
        read_file(storage, &file, NodeIdentity::MAX_SIZE).map_err(|e| io_error(path, e))?;
    NodeIdentity::decode(&content).map(Some).map_err(|error| match error {
        MetaError::Newer(found) => DataDirError::NewerFormat {
            path: path.to_owned(),
            found,
            supported: NodeIdentity::FORMAT,
        },
        MetaError::Corrupt(reason) => DataDirError::CorruptMeta { path: file, reason },
    })
}

#[cfg(test)]
mod tests;
