//! One partition's durable log, and the broker's journal.
//!
//! ```text
//! data_dir    the data directory's identity, lock and partitions
//! wal         small appends of many logs, one sync for all of them
//! journal     promises and durability marks of all partitions, one sync for many
//! log         one partition: segments of record batches, indexes, producers, recovery
//! compaction  rewrites sealed segments without obsolete records
//! view        read access to a log from other threads
//! jobs, sync  blocking IO jobs, and the threads that run them
//! storage     file system interface: os is the real one, memory a simulated disk with faults
//! ```
//!
//! This package does not depend on Paxos, requests or an async runtime. The caller must follow
//! three rules:
//!
//! 1. A log's `durable_end` advances only when a sync job completes, directly or through a WAL.
//!    Write a durability mark to the journal only after the log's own files are synced. Before
//!    truncating synced batches, persist the lower mark and invalidate the log's WAL entries.
//! 2. After a failed write or sync of anything, the data directory is marked suspect and the
//!    process ends. Resource exhaustion (of space, descriptors or memory) is not such a failure:
//!    reject appends and keep serving.
//! 3. Run blocking jobs on the threads of `sync`, including reads that miss the page cache.

pub mod bit_flip;
pub mod check;
pub mod compaction;
pub mod config;
pub mod data_dir;
pub mod descriptors;
pub mod epochs;
mod epochs_file;
pub mod error;
mod fields;
mod file_names;
pub mod identity;
mod idle_files;
mod index;
mod index_block;
pub mod jobs;
pub mod journal;
pub mod key;
pub mod log;
pub mod log_error;
pub mod memory;
mod mmap;
mod mutex;
pub mod os;
pub mod pieces;
#[cfg(feature = "planted-bugs")]
pub mod planted;
#[cfg(not(feature = "planted-bugs"))]
mod planted;
pub mod producers;
pub mod random;
mod reader;
mod rewrite;
mod segment;
mod snapshots;
mod start;
pub mod storage;
pub mod sync;
pub mod transactions;
pub mod view;
pub mod waiting;
pub mod wal;
mod walk;
mod write_policy;

pub use synod_batch as batch;
pub use synod_batch::{Batch, BatchError, BatchHeader, Marker};

pub use crate::compaction::Compaction;
pub use crate::config::LogConfig;
pub use crate::data_dir::{ClaimedDir, ClusterClaim, DataDir, DataDirError};
pub use crate::epochs::{EpochHistory, EpochStart};
pub use crate::error::{LockError, is_resource_exhausted};
pub use crate::identity::{ClusterId, Identity};
pub use crate::jobs::{BackgroundDone, BackgroundJob, SyncDone, SyncJob};
pub use crate::journal::{
    Ballot, Journal, JournalConfig, JournalDone, JournalError, JournalOpenError, JournalRecord,
    OpenedJournal, PartitionDurable, PersistedPromise,
};
pub use crate::key::PartitionKey;
pub use crate::log::recovery::RecoveryReport;
pub use crate::log::{LazyLog, Log};
pub use crate::log_error::{Corruption, LogError};
pub use crate::memory::MemoryStorage;
pub use crate::mmap::is_resident;
pub use crate::os::OsStorage;
pub use crate::producers::{ProducerBatch, ProducerCheck, ProducerState, ProducerStates};
pub use crate::storage::{File, Storage};
pub use crate::sync::{JobPanicked, JobReport, SyncPool};
pub use crate::transactions::{AbortedTransaction, LastMarker, Transactions};
pub use crate::view::{LogView, Slice};
pub use crate::wal::{Wal, WalError};
pub use crate::write_policy::MIN_OPERATION_SIZE;
pub use synod_system::populate;
