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
use crate::view::{LogView, Shared};

/// A [`Log`] that can be [unloaded](LazyLog::unload) while it is blank. The methods here leave it
/// unloaded, and any other use loads it again. Its views stay valid throughout.
#[derive(Debug)]
pub struct LazyLog {
    log: OnceLock<Box<Log>>,
    unloaded: Option<Box<Unloaded>>,
}

/// The state that an unloaded log keeps.
#[derive(Debug)]
struct Unloaded {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    config: LogConfig,
    shared: Arc<Shared>,
}

impl LazyLog {
    /// Like [`Log::open`] with a mark of 0, but without IO. [`Log::is_blank`] must hold for `dir`.
    pub fn open_blank(storage: Arc<dyn Storage>, dir: PathBuf, config: LogConfig) -> LazyLog {
        let unloaded = Unloaded { storage, dir, config, shared: Arc::new(Shared::blank()) };
        LazyLog { log: OnceLock::new(), unloaded: Some(Box::new(unloaded)) }
    }

    /// Frees the log's memory if nothing was ever written to it, and lets its file close.
    pub fn unload(&mut self) {
        if let Some(log) = self.log.get() {
            log.close_file_when_idle();
        }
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

    /// As [`Log::start`].
    #[inline]
    pub fn start(&self) -> u64 {
        self.log.get().map_or(0, |log| log.start())
    }

    /// As [`Log::end`].
    #[inline]
    pub fn end(&self) -> u64 {
        self.log.get().map_or(0, |log| log.end())
    }

    /// As [`Log::durable_end`].
    #[inline]
    pub fn durable_end(&self) -> u64 {
        self.log.get().map_or(0, |log| log.durable_end)
    }

    /// As [`Log::segment_synced_end`].
    #[inline]
    pub fn segment_synced_end(&self) -> u64 {
        self.log.get().map_or(0, |log| log.segment_synced_end)
    }

    /// As [`Log::wal_end`].
    #[inline]
    pub fn wal_end(&self) -> u64 {
        self.log.get().map_or(0, |log| log.wal_end)
    }

    /// As [`Log::stable_end`].
    #[inline]
    pub fn stable_end(&self, decided_end: u64) -> u64 {
        self.log.get().map_or(decided_end, |log| log.stable_end(decided_end))
    }

    /// As [`Log::faulty`].
    pub fn faulty(&self) -> Option<Range<u64>> {
        self.log.get()?.faulty()
    }

    /// As [`Log::view`].
    pub fn view(&self) -> LogView {
        self.log.get().map_or_else(|| LogView::new(self.unloaded().shared.clone()), |it| it.view())
    }

    /// As [`Log::corrupt`].
    pub fn corrupt(&self) -> &[Range<u64>] {
        self.log.get().map_or(&[], |log| log.corrupt())
    }

    /// As [`Log::is_removing`].
    pub fn is_removing(&self) -> bool {
        self.log.get().is_some_and(|log| log.is_removing())
    }

    /// As [`Log::is_lent`].
    #[inline]
    pub fn is_lent(&self) -> bool {
        self.log.get().is_some_and(|log| log.is_lent())
    }

    /// As [`Log::is_roll_due`].
    pub fn is_roll_due(&self) -> bool {
        self.log.get().is_some_and(|log| log.is_roll_due())
    }

    /// As [`Log::set_config`].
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
        let it = self.unloaded();
        Box::new(Log::blank(&it.storage, &it.dir, it.config.clone(), it.shared.clone()))
    }

    fn unloaded(&self) -> &Unloaded {
        self.unloaded.as_deref().unwrap_or_else(|| unreachable!("a log is loaded or unloaded"))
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
        Log { is_blank: true, ..Log::new(storage, dir, config, shared, active) }
    }

    /// A log with the state of an empty directory, whose active segment is the last of `shared`.
    pub(super) fn new(
        storage: &Arc<dyn Storage>,
        dir: &Path,
        config: LogConfig,
        shared: Arc<Shared>,
        active: Arc<Segment>,
    ) -> Log {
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
            // The first sync also syncs the directory.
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
            is_blank: false,
            poisoned: false,
        }
    }
}
