//! The workers that have recently used this broker over HTTP or SQS. They have no session.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_wire::queues::RecentWorker;

/// A worker is forgotten after this long without a request. That is twice the longest poll.
const MAX_IDLE: Duration = Duration::from_secs(120);

/// Further workers are not listed.
const MAX_COUNT: usize = 10_000;

/// The processes of one user on one host count as one worker.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Worker {
    pub(crate) queue: Arc<str>,
    pub(crate) protocol: &'static str,
    pub(crate) user: Box<str>,
    pub(crate) host: IpAddr,
}

#[derive(Debug, Default)]
pub(crate) struct RecentWorkers(Mutex<HashMap<Worker, Instant>>);

impl RecentWorkers {
    pub(crate) fn note(&self, worker: Worker) {
        let mut all = self.lock();
        if all.len() < MAX_COUNT || all.contains_key(&worker) {
            all.insert(worker, Instant::now());
        }
    }

    pub(crate) fn forget_idle(&self) {
        self.lock().retain(|_, seen| seen.elapsed() < MAX_IDLE);
    }

    pub(crate) fn list(&self) -> Vec<RecentWorker> {
        let described = |(worker, seen): (&Worker, &Instant)| RecentWorker {
            queue: worker.queue.to_string(),
            protocol: worker.protocol.into(),
            user: worker.user.to_string(),
            host: worker.host.to_string(),
            idle_ms: seen.elapsed().as_millis() as u64,
        };
        self.lock().iter().map(described).collect()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Worker, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
