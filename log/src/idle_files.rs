//! Closes segment and index files that are no longer used, with their mappings and page tables.
//!
//! Readers do not enter the shard, and an idle partition gets no ticks. So one thread does this for
//! the whole process. It also bears the cost of unmapping a large file.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use crate::mutex::lock;
use crate::storage::{File, Stay};

/// A file is closed when it was not used for a whole interval.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

static ENTRIES: Mutex<Vec<Weak<Entry>>> = Mutex::new(Vec::new());
static HAS_THREAD: AtomicBool = AtomicBool::new(false);
static READ_COUNT: AtomicU64 = AtomicU64::new(0);

/// Keeps a file open until it is idle, or this is dropped. The file has nothing left to sync.
#[derive(Debug, Default)]
pub(crate) struct CachedFile(Option<Arc<Entry>>);

#[derive(Debug)]
struct Entry {
    file: Mutex<Option<Arc<dyn File>>>,
    was_used: AtomicBool,
    /// Its share of [`READ_COUNT`].
    read_count: u64,
}

impl CachedFile {
    /// Caches `file`, or nothing if no descriptor is available for it.
    pub(crate) fn new(file: Arc<dyn File>, stay: Stay) -> CachedFile {
        if !file.keep(stay) {
            return CachedFile::default();
        }
        // A simulated file never expires, so that runs stay deterministic.
        let expires = file.has_descriptor();
        let read_count = u64::from(expires && stay == Stay::ForReads);
        READ_COUNT.fetch_add(read_count, Ordering::Relaxed);
        let entry = Arc::new(Entry { file: Some(file).into(), was_used: true.into(), read_count });
        if expires {
            lock(&ENTRIES).push(Arc::downgrade(&entry));
            start_thread();
        }
        CachedFile(Some(entry))
    }

    /// The file, if it is still open. Counts as a use.
    pub(crate) fn get(&self) -> Option<Arc<dyn File>> {
        let entry = self.0.as_ref()?;
        entry.was_used.store(true, Ordering::Relaxed);
        lock(&entry.file).clone()
    }
}

impl Entry {
    fn close(&self) {
        // It is unmapped after the lock is released.
        let file = lock(&self.file).take();
        if file.is_some() {
            READ_COUNT.fetch_sub(self.read_count, Ordering::Relaxed);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.close();
    }
}

/// How many descriptors are open only because their files were read lately.
pub(crate) fn read_count() -> u64 {
    READ_COUNT.load(Ordering::Relaxed)
}

/// Starts the sweeper thread once. If spawning fails, the next cached file retries.
fn start_thread() {
    if !HAS_THREAD.swap(true, Ordering::Relaxed) {
        let spawned = thread::Builder::new().name("idle-files".to_owned()).spawn(|| {
            loop {
                thread::sleep(SWEEP_INTERVAL);
                sweep();
            }
        });
        HAS_THREAD.store(spawned.is_ok(), Ordering::Relaxed);
    }
}

fn sweep() {
    let mut entries = std::mem::take(&mut *lock(&ENTRIES));
    entries.retain(|entry| {
        let Some(entry) = entry.upgrade() else { return false };
        let was_used = entry.was_used.swap(false, Ordering::Relaxed);
        if !was_used {
            entry.close();
        }
        was_used
    });
    lock(&ENTRIES).append(&mut entries);
}
