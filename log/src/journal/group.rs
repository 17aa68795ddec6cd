//! The journal's thread: gathers submissions while a sync is in flight, writes them as one.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle, ThreadId};
use std::time::{Duration, Instant};

use super::error::{JournalError, JournalOpenError};
use super::queue::{JournalQueue, Submission};
use super::record::JournalRecord;
use super::state::PartitionDurable;
use super::store::{JournalProgress, JournalReport, JournalStore};
use crate::identity::Identity;
use crate::key::PartitionKey;
use crate::storage::Storage;

/// Maximum time that a lazy durability mark waits to share a write. Each journal sync delays the
/// logs' syncs on the same device, whereas a late mark only makes recovery check a few more MB.
pub const LAZY_DELAY: Duration = Duration::from_millis(50);

/// Called on the journal's thread once the submission is durable, or has failed. It must not block
/// for long, as every other submission waits behind it.
pub type JournalDone = Box<dyn FnOnce(Result<(), JournalError>) + Send>;

/// Journal settings. The defaults suit a broker.
pub struct JournalConfig {
    /// Maximum time that a lazy mark waits to share a write. [`LAZY_DELAY`] by default.
    pub lazy_delay: Duration,
    /// Called on the journal's thread with the time that each write and sync took.
    pub on_sync: Option<Box<dyn Fn(Duration) + Send>>,
}

impl Default for JournalConfig {
    fn default() -> Self {
        Self { lazy_delay: LAZY_DELAY, on_sync: None }
    }
}

impl fmt::Debug for JournalConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JournalConfig")
            .field("lazy_delay", &self.lazy_delay)
            .finish_non_exhaustive()
    }
}

/// A handle on the broker's journal. Clones share one journal; dropping the last one stops its
/// thread after everything submitted is durable.
#[derive(Clone, Debug)]
pub struct Journal(Arc<Owner>);

#[derive(Debug)]
struct Owner {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
    thread_id: ThreadId,
    found: JournalProgress,
}

struct Shared {
    /// The moment from which the queue's times count.
    begun: Instant,
    state: Mutex<State>,
    /// Wakes the journal's thread.
    work: Condvar,
    /// Wakes submitters that wait for space.
    space_freed: Condvar,
    /// The current [`JournalProgress`].
    progress: AtomicU64,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

struct State {
    queue: JournalQueue<JournalDone>,
    closing: Option<Closing>,
    /// The error that new submissions get, once the journal has stopped.
    ended: Option<JournalError>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Closing {
    /// Write all queued submissions, then stop.
    Drain,
    /// Like `Drain`, and also record a clean shutdown.
    Clean,
}

impl Journal {
    /// Opens an existing journal and starts its thread. Returns what is known of each partition.
    ///
    /// # Errors
    /// See [`JournalOpenError`].
    pub fn open(
        storage: Arc<dyn Storage>,
        path: &Path,
        identity: Identity,
        config: JournalConfig,
    ) -> Result<OpenedJournal, JournalOpenError> {
        let (store, report) = JournalStore::open(storage, path, identity)?;
        let partitions = store.partitions().clone();
        let shared = Arc::new(Shared {
            begun: Instant::now(),
            state: Mutex::new(State {
                queue: JournalQueue::new(config.lazy_delay),
                closing: None,
                ended: None,
            }),
            work: Condvar::new(),
            space_freed: Condvar::new(),
            progress: AtomicU64::new(store.progress().0),
        });
        let worker = Worker { store, shared: Arc::clone(&shared), config };
        let thread = thread::Builder::new()
            .name("journal".to_owned())
            .spawn(move || worker.run())
            .map_err(JournalOpenError::Thread)?;
        let thread_id = thread.thread().id();
        let found = report.progress;
        let owner = Owner { shared, thread: Mutex::new(Some(thread)), thread_id, found };
        Ok(OpenedJournal { journal: Self(Arc::new(owner)), partitions, report })
    }

    /// Makes the records durable together, with whatever else is queued, and then calls `done`.
    /// Records of earlier submissions, by anyone, are durable by then too. Without records it is a
    /// barrier.
    ///
    /// Blocks while the queue is full, except on the journal's own thread. If the journal has
    /// stopped, `done` is called immediately on the caller's thread.
    pub fn submit(&self, records: Vec<JournalRecord>, done: Option<JournalDone>) {
        let mut state = self.0.shared.lock();
        let may_wait = thread::current().id() != self.0.thread_id;
        while state.queue.is_full() && state.ended.is_none() && may_wait {
            state = self.0.shared.space_freed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        let refused = match state.refusal() {
            Some(error) => Err((error, done)),
            None => state.queue.submit(records, done),
        };
        drop(state);
        match refused {
            Ok(()) => self.0.shared.work.notify_one(),
            Err((error, Some(done))) => done(Err(error)),
            Err((_, None)) => {}
        }
    }

    /// Like [`Journal::submit`], blocking until the records are durable. Do not call it on the
    /// journal's own thread.
    ///
    /// # Errors
    /// See [`JournalError`].
    pub fn submit_and_wait(&self, records: Vec<JournalRecord>) -> Result<(), JournalError> {
        assert!(thread::current().id() != self.0.thread_id, "the journal would wait for itself");
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let done = move |result| drop(sender.send(result));
        self.submit(records, Some(Box::new(done)));
        receiver.recv().unwrap_or(Err(JournalError::Closed))
    }

    /// Queues durability marks without a callback. They become durable with the next submission, at
    /// the latest after the configured delay. A newer mark of a partition replaces an older one, so
    /// this never blocks and holds one mark per partition at most.
    pub fn submit_lazy(&self, marks: impl IntoIterator<Item = (PartitionKey, u64)>) {
        let mut state = self.0.shared.lock();
        if state.refusal().is_some() {
            return;
        }
        if state.queue.submit_lazy(marks, self.0.shared.begun.elapsed()) {
            drop(state);
            self.0.shared.work.notify_one();
        }
    }

    /// Records that a partition is gone from this node.
    pub fn forget(&self, key: PartitionKey, done: Option<JournalDone>) {
        self.submit(vec![JournalRecord::Forget { key }], done);
    }

    /// The journal's progress when it was opened.
    #[must_use]
    pub fn found(&self) -> JournalProgress {
        self.0.found
    }

    /// The journal's current durable progress.
    #[must_use]
    pub fn progress(&self) -> JournalProgress {
        JournalProgress(self.0.shared.progress.load(Relaxed))
    }

    /// The error that stopped the journal, if it has stopped.
    #[must_use]
    pub fn failure(&self) -> Option<JournalError> {
        self.0.shared.lock().ended.clone()
    }

    /// Makes all submissions durable, records a clean shutdown, and stops the journal for all
    /// clones. Do not call it on the journal's own thread.
    ///
    /// # Errors
    /// `Failed` or `DiskFull`. The next startup then sees an unclean shutdown.
    pub fn close(&self) -> Result<(), JournalError> {
        self.0.end(Closing::Clean);
        match self.0.shared.lock().ended.clone() {
            None | Some(JournalError::Closed) => Ok(()),
            Some(error) => Err(error),
        }
    }
}

/// The result of [`Journal::open`].
#[derive(Debug)]
pub struct OpenedJournal {
    /// The handle.
    pub journal: Journal,
    /// The recovered state of each partition.
    pub partitions: BTreeMap<PartitionKey, PartitionDurable>,
    /// The recovery report.
    pub report: JournalReport,
}

impl Owner {
    fn end(&self, how: Closing) {
        self.shared.lock().closing.get_or_insert(how);
        self.shared.work.notify_one();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        // A callback may drop the last handle on the journal's thread, which must not join itself.
        if let Some(thread) = thread
            && thread::current().id() != self.thread_id
            && thread.join().is_err()
        {
            tracing::error!("the journal's thread panicked");
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.end(Closing::Drain);
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn refusal(&self) -> Option<JournalError> {
        self.ended.clone().or_else(|| self.closing.map(|_| JournalError::Closed))
    }
}

/// The state of the journal's thread.
struct Worker {
    store: JournalStore,
    shared: Arc<Shared>,
    config: JournalConfig,
}

impl Worker {
    fn run(mut self) {
        // Complete all queued submissions even if a callback panics.
        let _answer_all = AnswerAll(Arc::clone(&self.shared));
        while let Some(group) = self.next_group() {
            if let Err(error) = self.write_group(group) {
                self.end(error);
                return;
            }
            if self.shared.lock().queue.is_empty()
                && let Err(error) = self.store.maintain()
            {
                self.end(error);
                return;
            }
        }
        assert!(self.shared.lock().queue.is_empty(), "submissions remain after the drain");
        let clean = self.shared.lock().closing == Some(Closing::Clean);
        let result = if clean { self.store.close() } else { Ok(()) };
        self.shared.lock().ended = Some(result.err().unwrap_or(JournalError::Closed));
    }

    /// Waits for something to write; `None` when the journal is to end.
    fn next_group(&self) -> Option<Vec<Submission<JournalDone>>> {
        let mut state = self.shared.lock();
        loop {
            let now = self.shared.begun.elapsed();
            if state.closing.is_some() {
                state.queue.queue_lazy();
            }
            if let Some(group) = state.queue.poll_group(now) {
                drop(state);
                self.shared.space_freed.notify_all();
                return Some(group);
            }
            if state.closing.is_some() {
                return None;
            }
            state = match state.queue.lazy_due() {
                None => self.shared.work.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(due) => {
                    let woken = self.shared.work.wait_timeout(state, due.saturating_sub(now));
                    woken.unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
    }

    /// Makes a group durable and calls the callback of each submission.
    ///
    /// # Errors
    /// `Failed`, when the journal has to end.
    fn write_group(&mut self, group: Vec<Submission<JournalDone>>) -> Result<(), JournalError> {
        let (started, count) = (Instant::now(), group.len());
        let results = self.store.write_group(group);
        assert_eq!(results.len(), count, "one result for each submission");
        self.shared.progress.store(self.store.progress().0, Relaxed);
        if let Some(on_sync) = &self.config.on_sync
            && results.iter().any(|(_, result)| result.is_ok())
        {
            on_sync(started.elapsed());
        }
        for (submission, result) in results {
            if let Some(done) = submission.done {
                done(result);
            }
        }
        self.store.failure().cloned().map_or(Ok(()), Err)
    }

    fn end(&self, error: JournalError) {
        tracing::error!(%error, "cannot write the journal; the broker will exit; check the disk");
        self.shared.lock().ended = Some(error);
    }
}

/// Drop guard that fails all queued submissions when the thread exits or panics.
struct AnswerAll(Arc<Shared>);

impl Drop for AnswerAll {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        let error = state
            .ended
            .get_or_insert_with(|| {
                let panicked = io::Error::other("the journal's thread panicked");
                JournalError::Failed(Arc::new(panicked))
            })
            .clone();
        let left = state.queue.take_all();
        drop(state);
        self.0.space_freed.notify_all();
        for done in left.filter_map(|submission| submission.done) {
            done(Err(error.clone()));
        }
    }
}
