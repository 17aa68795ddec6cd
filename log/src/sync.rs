//! The thread pool for blocking storage jobs, such as syncs and preallocation.
//!
//! A log hands out only a few jobs at a time, which bounds the queues here. Syncs go first;
//! background work never takes the last free thread when there is more than one, since zeroing a
//! segment takes far longer than a sync may wait.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

/// A job panicked because of a bug. Its work is incomplete, as after a failed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a storage job panicked")]
pub struct JobPanicked;

/// A job's result and timing.
#[derive(Clone, Copy, Debug)]
pub struct JobReport<T> {
    /// What the work returned.
    pub result: Result<T, JobPanicked>,
    /// Time between submission and start.
    pub waited: Duration,
    /// Time that the work took: for a sync, what the device needed.
    pub took: Duration,
}

type Job = Box<dyn FnOnce() + Send>;

/// A fixed number of threads with two queues. Dropping it finishes what is queued.
pub struct SyncPool {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    queues: Mutex<Queues>,
    background_limit: usize,
}

#[derive(Default)]
struct Queues {
    syncs: VecDeque<Job>,
    background: VecDeque<Job>,
    background_running: usize,
    /// Threads that wait for a job. The last one gets it, since its caches are the warmest.
    idle: Vec<Thread>,
    closing: bool,
}

impl fmt::Debug for SyncPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncPool").field("threads", &self.threads.len()).finish_non_exhaustive()
    }
}

impl SyncPool {
    /// Starts `thread_count` threads, at least one.
    ///
    /// # Errors
    /// If a thread cannot be spawned. Those already started are stopped.
    pub fn spawn(thread_count: usize) -> io::Result<Self> {
        let thread_count = thread_count.max(1);
        let shared = Arc::new(Shared {
            queues: Mutex::default(),
            background_limit: (thread_count - 1).max(1),
        });
        let mut pool = Self { shared, threads: Vec::with_capacity(thread_count) };
        for index in 0..thread_count {
            let shared = Arc::clone(&pool.shared);
            let builder = thread::Builder::new().name(format!("sync-{index}"));
            pool.threads.push(builder.spawn(move || shared.run())?);
        }
        Ok(pool)
    }

    /// Queues a sync. `done` runs on the pool's thread after it and must neither block nor panic.
    pub fn submit<T: 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
        done: impl FnOnce(JobReport<T>) + Send + 'static,
    ) {
        let (job, mut queues) = (job(work, done), self.shared.lock());
        queues.syncs.push_back(job);
        wake_one(queues);
    }

    /// Queues long-running background work, at a lower priority than syncs.
    pub fn submit_background<T: 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
        done: impl FnOnce(JobReport<T>) + Send + 'static,
    ) {
        let (job, mut queues) = (job(work, done), self.shared.lock());
        queues.background.push_back(job);
        wake_one(queues);
    }
}

impl Drop for SyncPool {
    fn drop(&mut self) {
        self.shared.lock().closing = true;
        self.threads.iter().for_each(|it| it.thread().unpark());
        let this = thread::current().id();
        for thread in self.threads.drain(..) {
            // A job may drop the pool on one of its threads, which must not join itself.
            if thread.thread().id() != this && thread.join().is_err() {
                tracing::error!("a sync thread panicked");
            }
        }
    }
}

fn wake_one(mut queues: MutexGuard<'_, Queues>) {
    let thread = queues.idle.pop();
    drop(queues);
    thread.inspect(Thread::unpark);
}

fn job<T: 'static>(
    work: impl FnOnce() -> T + Send + 'static,
    done: impl FnOnce(JobReport<T>) + Send + 'static,
) -> Job {
    let queued = Instant::now();
    Box::new(move || {
        let started = Instant::now();
        let result = catch_unwind(AssertUnwindSafe(work)).map_err(|_| JobPanicked);
        let (waited, took) = (started - queued, started.elapsed());
        done(JobReport { result, waited, took });
    })
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self) {
        while let Some((job, background)) = self.next() {
            // A panic in `done` must not kill the thread, which other logs need for their syncs.
            if catch_unwind(AssertUnwindSafe(job)).is_err() {
                tracing::error!("a storage job's completion callback panicked");
            }
            if background {
                let mut queues = self.lock();
                queues.background_running -= 1;
                // Other threads may have skipped background jobs because of the concurrency limit.
                if !queues.background.is_empty() {
                    wake_one(queues);
                }
            }
        }
    }

    /// Waits for a job; `None` when the pool is closing and nothing is left for this thread.
    fn next(&self) -> Option<(Job, bool)> {
        let mut queues = self.lock();
        loop {
            if let Some(job) = queues.syncs.pop_front() {
                return Some((job, false));
            }
            if queues.background_running < self.background_limit
                && let Some(job) = queues.background.pop_front()
            {
                queues.background_running += 1;
                return Some((job, true));
            }
            // The threads that are running background jobs will drain the background queue.
            if queues.closing {
                return None;
            }
            let this = thread::current();
            queues.idle.push(this.clone());
            drop(queues);
            thread::park();
            queues = self.lock();
            // After a spurious wakeup, the thread is still in the idle list.
            queues.idle.retain(|it| it.id() != this.id());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn dropping_the_pool_completes_every_queued_job() {
        let reported = Arc::new(AtomicUsize::new(0));
        let pool = SyncPool::spawn(3).expect("threads");
        for index in 0..500 {
            let reported = Arc::clone(&reported);
            let done = move |report: JobReport<usize>| {
                assert_eq!(report.result, Ok(index));
                reported.fetch_add(1, Ordering::Relaxed);
            };
            if index % 2 == 0 {
                pool.submit(move || index, done);
            } else {
                pool.submit_background(move || index, done);
            }
        }
        drop(pool);
        assert_eq!(reported.load(Ordering::Relaxed), 500);
    }

    #[test]
    fn a_panic_is_reported_and_the_thread_lives_on() {
        let pool = SyncPool::spawn(1).expect("threads");
        let (sender, receiver) = mpsc::channel();
        let first = sender.clone();
        pool.submit(
            || panic!("on purpose"),
            move |r: JobReport<()>| {
                first.send(r.result).expect("receiver");
            },
        );
        assert_eq!(receiver.recv(), Ok(Err(JobPanicked)));
        pool.submit(|| (), |_| panic!("on purpose"));
        pool.submit(|| (), move |report| sender.send(report.result).expect("receiver"));
        assert_eq!(receiver.recv(), Ok(Ok(())));
    }

    #[test]
    fn the_thread_that_became_idle_last_gets_the_next_job() {
        let pool = SyncPool::spawn(4).expect("threads");
        let threads = [(); 5].map(|()| {
            while pool.shared.lock().idle.len() < 4 {
                thread::yield_now();
            }
            let (sender, receiver) = mpsc::channel();
            let done = move |report: JobReport<_>| sender.send(report.result).expect("receiver");
            pool.submit(|| thread::current().id(), done);
            receiver.recv().expect("a report")
        });
        assert_eq!(threads, [threads[0]; 5]);
    }

    #[test]
    fn background_work_leaves_a_thread_for_syncs() {
        let pool = SyncPool::spawn(2).expect("threads");
        let (release, blocked) = mpsc::channel::<()>();
        pool.submit_background(move || blocked.recv(), |_| {});
        let (second, second_done) = mpsc::channel();
        pool.submit_background(|| (), move |_| second.send(()).expect("receiver"));
        for _ in 0..10 {
            let (sender, receiver) = mpsc::channel();
            pool.submit(|| (), move |_| sender.send(()).expect("receiver"));
            receiver.recv().expect("a sync runs while background work blocks");
        }
        assert!(second_done.try_recv().is_err(), "the second background job waits for the first");
        release.send(()).expect("receiver");
        second_done.recv().expect("the second job runs after the first");
    }
}
