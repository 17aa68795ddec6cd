//! State shared by a broker's copiers: the source, requests to the controller, and their status.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::controller::Ask;
use synod_cluster::controller::mirrors::MirrorRequest;
use synod_cluster::controller::request::LedPartition;
use synod_cluster::metadata::mirror::MirroredPartition;
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_replica::calls::{Calls, Route, Target};
use synod_wire::mirror::MirroredPartitionStatus;

use crate::{Operator, Source};

/// Most partitions in one request to the controller.
const REPORT_COUNT: usize = 1000;

/// The kind of the call that returns a broker's [`Status`].
const STATUS_CALL: i16 = -15;
const STATUS_TIMEOUT_MS: u64 = 2000;

#[derive(Debug, Default)]
pub struct Hub {
    pub source: OnceLock<Arc<dyn Source>>,
    pub operator: OnceLock<Arc<dyn Operator>>,
    status: Mutex<Status>,
    reports: Mutex<Reports>,
}

/// What one broker, or all together, know about mirrors besides the metadata.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    /// By topic id and index: the partitions that it leads, each with its round.
    pub partitions: BTreeMap<([u8; 16], u32), (u32, MirroredPartitionStatus)>,
    /// By id: the mirrors that it supervises.
    pub findings: BTreeMap<u64, Findings>,
}

/// The result of a supervisor's last scan of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    /// How many scans have been complete.
    pub scans: u64,
    /// The end of the metadata log that has the scan's changes.
    pub image_end: u64,
    pub problems: Vec<String>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Default)]
struct Reports {
    waiting: BTreeMap<PartitionKey, (LedPartition, Arc<MirroredPartition>)>,
    is_in_flight: bool,
}

/// Sends the status when the last response has been added.
struct Gathered(Status, Option<Reply<Status>>);

impl Drop for Gathered {
    fn drop(&mut self) {
        if let Some(reply) = self.1.take() {
            reply.send(std::mem::take(&mut self.0));
        }
    }
}

impl Status {
    /// Adds another broker's part. A later round replaces an earlier one.
    fn merge(&mut self, other: Status) {
        self.findings.extend(other.findings);
        for (key, (round, status)) in other.partitions {
            if self.partitions.get(&key).is_none_or(|(known, _)| *known < round) {
                self.partitions.insert(key, (round, status));
            }
        }
    }

    pub fn partition(&self, key: PartitionKey) -> Option<&MirroredPartitionStatus> {
        self.partitions.get(&(key.topic, key.partition)).map(|(_, status)| status)
    }
}

impl Hub {
    /// This broker's part of the status.
    pub fn status(&self) -> MutexGuard<'_, Status> {
        lock(&self.status)
    }

    /// Collects the parts of all brokers that respond in time.
    pub fn gather(&self, calls: &Calls, reply: Reply<Status>) {
        let image = calls.image();
        let gathered = Arc::new(Mutex::new(Gathered(self.status().clone(), Some(reply))));
        let others = image.brokers().filter(|it| !it.lost && it.id != calls.broker());
        for broker in others.map(|it| it.id).filter(|_| !image.mirrors().is_empty()) {
            let (timeout_ms, gathered) = (STATUS_TIMEOUT_MS, gathered.clone());
            let add = move |body: Result<Bytes, _>| {
                let part = body.ok().and_then(|it| postcard::from_bytes(&it).ok());
                lock(&gathered).0.merge(part.unwrap_or_default());
            };
            let target = Target { broker, partition: None, timeout_ms, grace_ms: 0 };
            let body = Bytes::copy_from_slice(&STATUS_CALL.to_be_bytes());
            calls.exchange(target, body, Reply::new(add));
        }
    }

    /// Serves the other brokers' [`Hub::gather`].
    pub fn route(self: &Arc<Self>) -> Route {
        let hub = self.clone();
        Route::new(STATUS_CALL, move |_, _, reply| {
            reply.send(postcard::to_vec(&*hub.status()).unwrap_or_default().into());
        })
    }

    /// Sends a partition's next version to the controller, once. Reports that arrive while one
    /// request is in flight share the next.
    pub(crate) fn report(
        self: &Arc<Self>,
        calls: &Calls,
        led: LedPartition,
        next: Arc<MirroredPartition>,
    ) {
        lock(&self.reports).waiting.insert(led.topic.partition(led.partition), (led, next));
        self.send_reports(calls);
    }

    fn send_reports(self: &Arc<Self>, calls: &Calls) {
        let mut reports = lock(&self.reports);
        if reports.waiting.is_empty() || std::mem::replace(&mut reports.is_in_flight, true) {
            return;
        }
        let all = std::iter::from_fn(|| reports.waiting.pop_first().map(|(_, report)| report));
        let ask = Ask::Mirrors(MirrorRequest::Report(all.take(REPORT_COUNT).collect()));
        drop(reports);
        let (hub, same) = (self.clone(), calls.clone());
        let reply = Reply::new(move |answer: Result<_, _>| {
            lock(&hub.reports).is_in_flight = false;
            // After a failure the copiers' timers send them again.
            if answer.is_ok() {
                hub.send_reports(&same);
            }
        });
        calls.ask(ask, reply);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
