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
use synod_queues::deduplication::AppendOnce;
use synod_replica::calls::Append;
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

/// The jobs that can share a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Lane {
    key: PartitionKey,
    /// Whether they have deduplication ids.
    has_ids: bool,
}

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
        Appender {
            broker,
            runtime: Handle::current(),
            lanes: Mutex::default(),
            batch_count: AtomicU64::new(0),
        }
    }

    /// Queues the jobs at once and in order. Each result is an offset.
    pub(super) fn append(self: &Arc<Self>, jobs: Vec<(PartitionKey, NewJob, Done)>) {
        let mut lanes = self.lanes();
        for (key, job, done) in jobs {
            let lane = Lane { key, has_ids: job.deduplication_id.is_some() };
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
                    for (waiter, offset) in waiters.into_iter().zip(offsets) {
                        let _ = waiter.send(Ok(offset));
                    }
                }
                // Later jobs must not overtake these, and would wait as long again.
                Err(error) => {
                    let later = self.lanes().remove(&lane).unwrap_or_default().jobs;
                    let later = later.into_iter().map(|(_, waiter)| waiter);
                    for waiter in waiters.into_iter().chain(later) {
                        let _ = waiter.send(Err(error.clone()));
                    }
                    return;
                }
            }
        }
    }

    /// Removes the lane if no job waits.
    fn next_batch(&self, lane: Lane) -> Option<(BatchBuilder, Vec<Done>)> {
        let mut builder = BatchBuilder::new();
        let mut waiters = Vec::new();
        let now_ms = unix_time_ms();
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
        Lane { key, has_ids }: Lane,
        builder: BatchBuilder,
    ) -> Result<Vec<u64>, JobError> {
        let broker = &*self.broker;
        let count = builder.count();
        let number = self.batch_count.fetch_add(1, Ordering::Relaxed);
        let random = broker.incarnation().0.as_slice().get_u64();
        let stamp = ProducerStamp {
            producer_id: SCHEDULER_IDS | (random >> 8).cast_signed(),
            producer_epoch: (number >> 30) as i16,
            base_sequence: (number % (1 << 30)) as i32,
        };
        let batch = builder.build(Compression::None, stamp).map_err(unavailable)?;
        if has_ids {
            return repeat(
                broker,
                key,
                || AppendOnce(batch.clone()),
                |result| result.map_err(of_code),
            )
            .await;
        }
        let base =
            repeat(broker, key, || Append(batch.clone()), |result| result.map_err(of_code)).await?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_may_retry_unless_the_topic_has_rejected_its_job() {
        let error = |code: ErrorCode| of_code(code.code());
        assert!(matches!(error(ErrorCode::NOT_LEADER_OR_FOLLOWER), JobError::Unavailable(_)));
        assert!(matches!(error(ErrorCode::THROTTLING_QUOTA_EXCEEDED), JobError::Throttled(_)));
        assert!(matches!(error(ErrorCode::MESSAGE_TOO_LARGE), JobError::Invalid(_)));
    }
}
