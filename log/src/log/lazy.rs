//! Logs that have never held a batch, which need almost no memory.
//!
//! Such a *blank* log is one empty segment file. Its whole state follows from its directory and its
//! settings, so it can be dropped and built again without any IO.

use std::ops::{Deref, DerefMut, Range};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use crate::compaction::progress::ProgressFile;
use crate::config::LogConfig;
use crate::epochs::EpochHistory;
use crate::epochs_file::EpochsFile;
use crate::log::Log;
use crate::log::maintenance::Maintenance;
use crate::log::unsynced::Unsynced;
use crate::segment::Segment;
use crate::snapshots::Snapshots;
use crate::start::StartFile;
use crate::storage::Storage;
use crate::view::Shared;

/// A [`Log`] that can be [unloaded](LazyLog::unload) while it is blank. Any use loads it again, and
/// its views stay valid throughout.
#[derive(Debug)]
pub struct LazyLog {
    log: OnceLock<Box<Log>>,
    unloaded: Option<Box<Unloaded>>,
}

/// All that remains of a blank log.
#[derive(Debug)]
struct Unloaded {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    config: LogConfig,
    shared: Arc<Shared>,
}

impl LazyLog {
    /// Frees the log's memory if nothing was ever written to it.
    pub fn unload(&mut self) {
        if self.log.get().is_some_and(|log| log.is_blank && log.end() == 0 && !log.poisoned)
            && let Some(log) = self.log.take()
        {
            let Log { storage, dir, config, shared, .. } = *log;
            shared.unload();
            self.unloaded = Some(Box::new(Unloaded { storage, dir, config, shared }));
        }
    }

    /// Whether the log is in memory.
    pub fn is_loaded(&self) -> bool {
        self.log.get().is_some()
    }

    /// As [`Log::corrupt`], without loading the log.
    pub fn corrupt(&self) -> &[Range<u64>] {
        self.log.get().map_or(&[], |log| log.corrupt())
    }

    /// As [`Log::is_removing`], without loading the log.
    pub fn is_removing(&self) -> bool {
        self.log.get().is_some_and(|log| log.is_removing())
    }

    /// As [`Log::set_config`], without loading the log.
    pub fn set_config(&mut self, config: LogConfig) {
        match (self.log.get_mut(), &mut self.unloaded) {
            (Some(log), _) => log.set_config(config),
            (None, Some(unloaded)) => unloaded.config = config,
            (None, None) => unreachable!("a log is loaded or unloaded"),
        }
    }

    /// The log itself.
    pub fn into_inner(mut self) -> Log {
        *self.log.take().unwrap_or_else(|| self.load())
    }

    #[cold]
    fn load(&self) -> Box<Log> {
        let Some(it) = &self.unloaded else { unreachable!("a log is loaded or unloaded") };
        Box::new(Log::blank(&it.storage, &it.dir, it.config.clone(), it.shared.clone()))
    }
}

impl From<Log> for LazyLog {
    fn from(log: Log) -> LazyLog {
        LazyLog { log: Box::new(log).into(), unloaded: None }
    }
}

impl Deref for LazyLog {
    type Target = Log;

    #[inline]
    fn deref(&self) -> &Log {
        self.log.get_or_init(|| self.load())
    }
}

impl DerefMut for LazyLog {
    #[inline]
    fn deref_mut(&mut self) -> &mut Log {
        if self.unloaded.is_some() {
            self.log.get_or_init(|| self.load());
            self.unloaded = None;
        }
        self.log.get_mut().unwrap_or_else(|| unreachable!("a log is loaded or unloaded"))
    }
}

impl Log {
    /// The log of a directory that holds only the empty segment at offset 0.
    pub(super) fn blank(
        storage: &Arc<dyn Storage>,
        dir: &Path,
        config: LogConfig,
        shared: Arc<Shared>,
    ) -> Log {
        let active = Arc::new(Segment::at(storage, dir, 0, config.index_interval_size.get()));
        shared.set_segments(vec![active.clone()]);
        Log {
            storage: storage.clone(),
            dir: dir.to_owned(),
            config,
            shared,
            active,
            segment_synced_end: 0,
            durable_end: 0,
            wal_end: 0,
            unsynced: Unsynced::from(0),
            staged: None,
            rolled: Vec::new(),
            // The first sync covers the names of its files.
            dir_changes: 1,
            durable_dir_changes: 0,
            syncs: Vec::new(),
            next_sync_id: 0,
            sync_before_append: false,
            epochs: EpochHistory::default(),
            stored_epoch_count: 0,
            epochs_file: Arc::new(EpochsFile::at(storage, dir)),
            start_file: Arc::new(StartFile::absent(storage, dir)),
            producers: Default::default(),
            snapshots: Arc::new(Snapshots::new(storage, dir, Vec::new())),
            fence: Arc::default(),
            maintenance: Maintenance::default(),
            faulty: None,
            corrupt: Vec::new(),
            progress: Arc::new(ProgressFile::absent(storage, dir)),
            is_compacting: false,
            rewritten: Arc::default(),
            is_repaired: false,
            is_blank: true,
            poisoned: false,
        }
    }
}
