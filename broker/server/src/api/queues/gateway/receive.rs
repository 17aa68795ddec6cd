//! Receives jobs, and settles them by their receipts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_cluster::security::QuotaKey;
use synod_log::key::PartitionKey;
use synod_queues::queues::{Acquired, Change, ReceiptKey, Receive, ReceiveRuns, Receiver, Update};
use synod_replica::calls::Target;
use synod_wire::batch::Batches;
use synod_wire::jobs::{Each, Job, JobError, Outcome, Queue, ReceiptError, ReceiveOptions};
use tokio::time::{Instant, timeout_at};

use super::ids::{decode_receipt, encode_receipt, id_of, random};
use super::schemas;
use super::session::Session;
use crate::api::queues::leader::{of_queue_error, repeat, update};
use crate::api::queues::target::{CONSUME, partitions};

/// A receive gets no further batch once it has this many bytes.
const RECEIVE_SIZE: usize = 4 << 20;

impl Session {
    pub(super) fn has_leader(&self, key: PartitionKey) -> bool {
        Target::leader(&self.context.image(), key, 0).is_some()
    }

    /// Tries one partition after the other, because records that it locked and then discarded would
    /// count as delivered.
    pub(super) async fn receive_jobs(
        &self,
        queue: &Queue,
        options: ReceiveOptions,
    ) -> Result<Vec<Job>, JobError> {
        let deadline = Instant::now() + Duration::from_millis(options.wait_ms);
        let topic = self.open(queue, CONSUME).await?;
        let shared = &self.shared;
        self.wait_for_quota(QuotaKey::ConsumerByteRate).await?;
        let id = match options.attempt_id {
            Some(id) => id,
            None => random()? as u64,
        };
        let id = (id & !Receiver::NO_BACKOFF).max(1);
        let id = if self.interface.has_backoff { id } else { id | Receiver::NO_BACKOFF };
        let group: Arc<str> = queue.group.as_str().into();
        self.note_worker(&group);
        let mut keys: Vec<_> = partitions(&topic).collect();
        keys.rotate_left(id as usize % topic.partitions.len());
        if keys.iter().any(|key| self.has_leader(*key)) {
            keys.retain(|key| self.has_leader(*key));
        }
        loop {
            for key in keys {
                let jobs = Box::pin(self.receive_from(key, &group, id, &options)).await?;
                if !jobs.is_empty() && options.decodes {
                    return Box::pin(self.decode(queue, jobs)).await;
                } else if !jobs.is_empty() {
                    return Ok(jobs);
                }
            }
            if Instant::now() >= deadline {
                return Ok(Vec::new());
            }
            let next = timeout_at(deadline, shared.watches.next(&shared.broker, &group, &topic));
            let Some(Ok(key)) = shared.stop.run_until_cancelled(next).await else {
                return Ok(Vec::new());
            };
            // The permissions may have changed meanwhile.
            self.open(queue, CONSUME).await?;
            keys = vec![key];
        }
    }

    /// Returns the jobs to the queue if the registry is unavailable.
    async fn decode(&self, queue: &Queue, mut jobs: Vec<Job>) -> Result<Vec<Job>, JobError> {
        for index in 0..jobs.len() {
            if let Err(error) = schemas::decode(&self.shared.codec, &mut jobs[index].record).await {
                let unused = jobs.into_iter().map(|job| (job.receipt, Outcome::Unused));
                self.settle_jobs(queue, unused.collect()).await?;
                return Err(error);
            }
        }
        Ok(jobs)
    }

    async fn receive_from(
        &self,
        key: PartitionKey,
        group: &Arc<str>,
        id: u64,
        options: &ReceiveOptions,
    ) -> Result<Vec<Job>, JobError> {
        let secret = random()?;
        let is_repeated = std::cell::Cell::new(options.attempt_id.is_some());
        let new_key = ReceiptKey([secret as u64, (secret >> 64) as u64]);
        let call = || Receive {
            group: group.clone(),
            max_records: options.max_count,
            max_bytes: RECEIVE_SIZE,
            receiver: Receiver {
                id,
                is_repeated: is_repeated.replace(true),
                lock_ms: options.lock_ms,
                new_key,
                takes_runs: false,
            },
        };
        let broker = &self.shared.broker;
        let judge = |response: Result<Acquired, _>| response.map_err(of_queue_error);
        let acquired = if options.takes_runs {
            repeat(broker, key, || ReceiveRuns(call()), judge).await?
        } else {
            repeat(broker, key, call, judge).await?
        };
        self.context.charge(
            QuotaKey::ConsumerByteRate,
            acquired.batches.iter().map(|batch| batch.len()).sum(),
        );
        Ok(jobs_of(key, acquired))
    }

    pub(super) async fn settle_jobs(
        &self,
        queue: &Queue,
        outcomes: Vec<(String, Outcome)>,
    ) -> Result<Each<()>, JobError> {
        let topic = self.open(queue, CONSUME).await?;
        let group: Arc<str> = queue.group.as_str().into();
        self.note_worker(&group);
        let mut results = vec![Err(ReceiptError::Invalid.into()); outcomes.len()];
        let mut by_partition: BTreeMap<u32, (Vec<usize>, Vec<_>)> = BTreeMap::new();
        for (place, (receipt, outcome)) in outcomes.into_iter().enumerate() {
            if let Some((partition, receipt)) = decode_receipt(&receipt)
                && topic.partition(partition).is_some()
            {
                let (places, outcomes) = by_partition.entry(partition).or_default();
                places.push(place);
                outcomes.push((receipt, outcome));
            }
        }
        let settle = async |(partition, (places, outcomes)): (u32, (Vec<usize>, _))| {
            let call = Update { group: group.clone(), change: Change::Settle(outcomes) };
            (places, update(&self.shared.broker, topic.id.partition(partition), call).await)
        };
        for (places, updated) in join_all(by_partition.into_iter().map(settle)).await {
            // The client can repeat the whole request.
            for (place, result) in places.into_iter().zip(updated?.results) {
                results[place] = result.map_err(JobError::Receipt);
            }
        }
        Ok(results)
    }
}

fn jobs_of(key: PartitionKey, Acquired { batches, ranges, receipt_key }: Acquired) -> Vec<Job> {
    let batches = batches.into_iter().flat_map(Batches::new).map_while(Result::ok);
    let records = batches.filter_map(|batch| batch.records(DECOMPRESSED_SIZE).ok());
    let jobs = records.flat_map(|records| records.map_while(Result::ok)).filter_map(|record| {
        let partition = key.partition;
        let offset = record.offset.cast_unsigned();
        let delivery_count =
            ranges.iter().find(|range| range.offsets.contains(&offset))?.delivery_count;
        let receipt = encode_receipt(partition, receipt_key.sign(offset, delivery_count));
        Some(Job {
            id: id_of(key, &record).to_string(),
            receipt,
            delivery_count,
            partition,
            record,
        })
    });
    jobs.collect()
}
