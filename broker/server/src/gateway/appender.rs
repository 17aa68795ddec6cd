//! Appends the jobs of all clients, with one batch in flight to each partition.
//!
//! The jobs that arrive meanwhile share the next batch. Batches are numbered like a scheduler's, so
//! the partition drops one that is repeated after a failover.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Buf;
use synod_log::key::PartitionKey;
use synod_log::producers::SCHEDULER_IDS;
use synod_node::calls::Append;
use synod_node::deduplication::AppendOnce;
use synod_wire::ErrorCode;
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};
use synod_wire::jobs::{JobError, NewJob};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::api::queues::leader::{repeat, unavailable};
use crate::broker::Broker;
use crate::clock::unix_time_ms;

/// A batch takes no more jobs once it has this many bytes or jobs.
const BATCH_SIZE: usize = 256 << 10;
const BATCH_COUNT: usize = 1000;

/// Bytes of the jobs that wait for one partition. Their clients may have disconnected.
const WAITING_SIZE: usize = 64 << 20;

/// A partition, and whether the jobs have deduplication ids.
type Lane = (PartitionKey, bool);

type Done = oneshot::Sender<Result<u64, JobError>>;

#[derive(Debug, Default)]
struct Waiting {
    jobs: VecDeque<(NewJob, Done)>,
    size: usize,
}

#[derive(Debug)]
pub(super) struct Appender {
    broker: Arc<Broker>,
    /// It outlives the threads of the ports.
    runtime: Handle,
    /// A lane is here while its task runs.
    lanes: Mutex<HashMap<Lane, Waiting>>,
    batch_count: AtomicU64,
}

pub(super) fn record_of(job: &NewJob, timestamp: i64) -> NewRecord<'_> {
    NewRecord {
        timestamp,
        key: job.key.as_deref(),
        value: job.value.as_deref(),
        headers: &job.headers,
    }
}

fn memory_of(job: &NewJob) -> usize {
    512 + record_of(job, 0).max_size()
}

impl Appender {
    pub(super) fn new(broker: Arc<Broker>) -> Appender {
        let (lanes, batch_count) = Default::default();
        Appender { broker, runtime: Handle::current(), lanes, batch_count }
    }

    /// Queues the jobs at once and in order. Each result is an offset.
    pub(super) fn append(self: &Arc<Self>, jobs: Vec<(PartitionKey, NewJob, Done)>) {
        let mut lanes = self.lanes();
        for (key, job, done) in jobs {
            let lane = (key, job.deduplication_id.is_some());
            let waiting = lanes.entry(lane).or_insert_with(|| {
                self.runtime.spawn(self.clone().run(lane));
                Waiting::default()
            });
            if waiting.size >= WAITING_SIZE {
                let _ = done.send(Err(unavailable("too many jobs wait for the partition")));
                continue;
            }
            waiting.size += memory_of(&job);
            waiting.jobs.push_back((job, done));
        }
    }

    async fn run(self: Arc<Self>, lane: Lane) {
        while let Some((builder, waiters)) = self.next_batch(lane) {
            match self.write(lane, builder).await {
                Ok(offsets) => {
                    waiters.into_iter().zip(offsets).for_each(|(it, at)| drop(it.send(Ok(at))))
                }
                // Later jobs must not overtake these, and would wait as long again.
                Err(error) => {
                    let later = self.lanes().remove(&lane).unwrap_or_default().jobs;
                    let all = waiters.into_iter().chain(later.into_iter().map(|it| it.1));
                    return all.for_each(|it| drop(it.send(Err(error.clone()))));
                }
            }
        }
    }

    /// Removes the lane if no job waits.
    fn next_batch(&self, lane: Lane) -> Option<(BatchBuilder, Vec<Done>)> {
        let (mut builder, mut waiters, now_ms) = (BatchBuilder::new(), Vec::new(), unix_time_ms());
        let mut lanes = self.lanes();
        let waiting = lanes.get_mut(&lane)?;
        while builder.size() < BATCH_SIZE
            && builder.count() < BATCH_COUNT
            && let Some((job, done)) = waiting.jobs.pop_front()
        {
            waiting.size -= memory_of(&job);
            // A client that has given up may have sent the job again.
            if !done.is_closed() && builder.append(&record_of(&job, now_ms)).is_ok() {
                waiters.push(done);
            }
        }
        if waiters.is_empty() {
            lanes.remove(&lane);
            return None;
        }
        Some((builder, waiters))
    }

    async fn write(
        &self,
        (key, has_ids): Lane,
        builder: BatchBuilder,
    ) -> Result<Vec<u64>, JobError> {
        let (broker, count) = (&*self.broker, builder.count());
        let number = self.batch_count.fetch_add(1, Ordering::Relaxed);
        let random = broker.incarnation().0.as_slice().get_u64();
        let stamp = ProducerStamp {
            producer_id: SCHEDULER_IDS | (random >> 8).cast_signed(),
            producer_epoch: (number >> 30) as i16,
            base_sequence: (number % (1 << 30)) as i32,
        };
        let batch = builder.build(Compression::None, stamp).map_err(unavailable)?;
        if has_ids {
            return repeat(broker, key, || AppendOnce(batch.clone()), |it| it.map_err(of_code))
                .await;
        }
        let base = repeat(broker, key, || Append(batch.clone()), |it| it.map_err(of_code)).await?;
        Ok((base..).take(count).collect())
    }

    fn lanes(&self) -> MutexGuard<'_, HashMap<Lane, Waiting>> {
        self.lanes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn of_code(code: i16) -> JobError {
    match ErrorCode::from_code(code) {
        ErrorCode::THROTTLING_QUOTA_EXCEEDED => {
            JobError::Throttled("too many recent deduplication ids; raise memory.queues".into())
        }
        code if code.is_retriable() => unavailable(code.message()),
        code => JobError::Invalid(format!("the topic has rejected the job: {code}")),
    }
}
