//! The storage that all shards share: data directory, journal and sync thread pool.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use synod_cluster::config::Config;
use synod_log::data_dir::DataDir;
use synod_log::journal::{Journal, PartitionDurable};
use synod_log::key::PartitionKey;
use synod_log::sync::SyncPool;
use synod_log::wal::Wal;
use synod_replica::shard::{CompactionTurn, CopyBudgets};

use super::shard::group_commit::GroupCommits;

/// The most bytes in each WAL file of the metadata group, which writes little.
const METADATA_WAL_SIZE: u64 = 256 << 10;

/// The data directory in use; shared by all shards.
#[derive(Clone, Debug)]
pub(super) struct Storage {
    pub(super) data_dir: Arc<DataDir>,
    pub(super) journal: Journal,
    pub(super) pool: Arc<SyncPool>,
    pub(super) group_commits: Arc<GroupCommits>,
    /// What the journal held of each partition when this start opened it.
    pub(super) recovered: Arc<BTreeMap<PartitionKey, PartitionDurable>>,
    /// Random: WAL entries of an earlier incarnation are not taken for this one's.
    pub(super) wal_salt: u64,
    /// The directory knows that there are WALs; without that no WAL is used.
    pub(super) uses_wal: bool,
    pub(super) compaction_turn: CompactionTurn,
    pub(super) copy_budgets: CopyBudgets,
}

impl Storage {
    /// The same with sync threads of its own, so that the metadata log waits for no other log.
    pub(super) fn for_metadata(&self) -> io::Result<Storage> {
        // One thread is for maintenance.
        Ok(Storage { pool: Arc::new(SyncPool::spawn(2)?), ..self.clone() })
    }

    /// A shard's WAL, without files as yet.
    pub(super) fn new_wal(&self, shard: usize, config: &Config) -> Wal {
        let (device, dir) = (self.data_dir.storage().clone(), self.data_dir.wal_path());
        let size = if self.uses_wal { config.storage.wal_size.0 } else { 0 };
        let size = if shard == config.shards { size.min(METADATA_WAL_SIZE) } else { size };
        Wal::new(device, &dir, shard, self.wal_salt, size)
            .with_memory_limit(config.wal_memory_size())
    }
}
