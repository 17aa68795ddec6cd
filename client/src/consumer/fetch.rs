//! Building fetch requests and parsing their responses.

use std::collections::{BTreeSet, VecDeque};

use synod_wire::assignor::by_topic;
use synod_wire::batch::{Batch, BatchError, Batches};
use synod_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
};
use synod_wire::{ErrorCode, Str};
use tokio::time::Instant;

use super::ConsumerConfig;
use super::divergence::Verdicts;
use super::fetched::Aborted;
use super::session::Increment;
use crate::Error;
use crate::cluster::TopicPartition;

/// One partition in a fetch request.
#[derive(Debug, Clone)]
pub(super) struct Asked {
    pub(super) partition: TopicPartition,
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    /// Leader epoch of the last batch before the offset; -1 if unknown.
    pub(super) last_epoch: i32,
    /// Leader epoch in which the offset was last checked for truncation; -1 if never.
    pub(super) shared_epoch: i32,
    pub(super) generation: u64,
    pub(super) at: Instant,
}

impl Asked {
    /// Whether the leader's log may diverge from the records consumed before the offset.
    pub(super) fn is_unsure(&self) -> bool {
        self.last_epoch >= 0 && self.leader_epoch >= 0 && self.leader_epoch != self.shared_epoch
    }
}

/// Builds a fetch request with the changes to a fetch session.
pub(super) fn request(config: &ConsumerConfig, increment: &Increment) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for asked in &increment.changed {
        let wanted = FetchPartition {
            partition: asked.partition.partition,
            current_leader_epoch: asked.leader_epoch,
            fetch_offset: asked.offset,
            last_fetched_epoch: asked.last_epoch,
            log_start_offset: -1,
            partition_max_bytes: config.max_partition_fetch_size,
            ..FetchPartition::default()
        };
        match topics.last_mut().filter(|topic| *topic.topic == *asked.partition.topic) {
            Some(topic) => topic.partitions.push(wanted),
            None => topics.push(FetchTopic {
                topic: Str::from(&*asked.partition.topic),
                partitions: vec![wanted],
                ..FetchTopic::default()
            }),
        }
    }
    let forgotten = by_topic(increment.forgotten.iter()).into_iter().map(|gone| ForgottenTopic {
        topic: gone.topic,
        partitions: gone.partitions,
        ..ForgottenTopic::default()
    });
    FetchRequest {
        replica_id: -1,
        max_wait_ms: i32::try_from(config.max_fetch_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: config.min_fetch_size,
        max_bytes: config.max_fetch_size,
        isolation_level: config.isolation.level(),
        session_id: increment.session_id,
        session_epoch: increment.session_epoch,
        topics,
        forgotten_topics_data: forgotten.collect(),
        rack_id: Str::from(&*config.rack),
        ..FetchRequest::default()
    }
}

/// The fetch result of one partition.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) partition: TopicPartition,
    pub(super) result: Result<Content, Error>,
}

/// A partition's fetched data: complete batches in order, each ending after the fetch offset.
#[derive(Debug)]
pub(super) struct Content {
    pub(super) batches: VecDeque<Batch>,
    pub(super) aborted: Vec<Aborted>,
    pub(super) high_watermark: i64,
    /// The next fetch offset; unchanged if there are no batches.
    pub(super) next_offset: i64,
    /// The offset from which an election has truncated records that were already fetched.
    pub(super) diverges_at: Option<i64>,
    /// The preferred read replica, to fetch from instead.
    pub(super) preferred: Option<i32>,
}

impl Content {
    /// An empty result that only reports divergence at `end`.
    fn diverging(end: i64) -> Self {
        Self {
            batches: VecDeque::new(),
            aborted: Vec::new(),
            high_watermark: end,
            next_offset: end,
            diverges_at: Some(end),
            preferred: None,
        }
    }
}

/// Splits a response by partition. `asked` has each partition's fetch offset. A divergence or an
/// error in `verdicts` replaces the partition's fetched data.
pub(super) fn answers(
    response: FetchResponse,
    asked: &[Asked],
    verdicts: Verdicts,
) -> Result<Vec<Answer>, Error> {
    Error::check(response.error_code, || "fetch".into(), None)?;
    let against = verdicts.into_iter().filter_map(|(partition, verdict)| {
        let result = verdict.transpose()?.map(Content::diverging);
        Some(Answer { partition, result })
    });
    let mut answers: Vec<_> = against.collect();
    let judged: BTreeSet<_> = answers.iter().map(|answer| answer.partition.clone()).collect();
    for topic in response.responses {
        for data in topic.partitions {
            let found = asked.iter().find(|asked| {
                asked.partition.partition == data.partition_index
                    && *asked.partition.topic == *topic.topic
            });
            // Ignore partitions that were not requested.
            let Some(asked) = found else { continue };
            let partition = asked.partition.clone();
            if judged.contains(&partition) {
                continue;
            }
            answers.push(Answer { partition, result: content(data, asked) });
        }
    }
    Ok(answers)
}

fn content(data: PartitionData, asked: &Asked) -> Result<Content, Error> {
    let context = || format!("{}, offset {}", asked.partition, asked.offset);
    Error::check(data.error_code, context, None)?;
    let corrupt = |source| Error::Corrupt { context: context().into(), source };
    let mut batches = VecDeque::new();
    let mut next_offset = asked.offset;
    'parts: for part in data.records.into_parts() {
        for batch in Batches::new(part) {
            let batch = match batch {
                Ok(batch) => batch,
                // The size limit cut off the last batch; the next fetch returns it.
                Err(BatchError::Truncated { .. }) if !batches.is_empty() => break 'parts,
                Err(error) => return Err(corrupt(error)),
            };
            if batch.header().end_offset() <= next_offset {
                // The batch is entirely below the fetch offset, or is a duplicate.
                continue;
            }
            next_offset = batch.header().end_offset();
            batches.push_back(batch);
        }
    }
    let aborted = data.aborted_transactions.unwrap_or_default();
    let aborted = aborted.into_iter().map(|transaction| Aborted {
        producer_id: transaction.producer_id,
        first_offset: transaction.first_offset,
    });
    Ok(Content {
        batches,
        aborted: aborted.collect(),
        high_watermark: data.high_watermark,
        next_offset,
        diverges_at: Some(data.diverging_epoch.end_offset).filter(|&end| end >= 0),
        preferred: Some(data.preferred_read_replica).filter(|&id| id >= 0),
    })
}

/// Whether an error means that the offset itself does not exist.
pub(super) fn is_out_of_range(error: &Error) -> bool {
    error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE)
}

/// Whether the records are corrupt and cannot be repaired from another replica. If they can be,
/// brokers return a retriable error instead.
pub(super) fn is_corrupt(error: &Error) -> bool {
    error.code() == Some(ErrorCode::CORRUPT_MESSAGE)
}
