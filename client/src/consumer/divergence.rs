//! Log truncation detection with OffsetForLeaderEpoch, for brokers whose Fetch does not report it
//! (Kafka before 2.7). Consumed records can be truncated only after a leader change.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_wire::messages::fetch::FetchRequest;
use synod_wire::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use synod_wire::{ErrorCode, Str};

use super::fetch::Asked;
use crate::cluster::TopicPartition;
use crate::{Connection, Error};

/// First Fetch version in which the leader itself detects divergence.
const COMPARING_FETCH: i16 = 12;

/// First version of OffsetForLeaderEpoch that is meant for consumers.
const FOR_CONSUMERS: i16 = 3;

/// The result for each checked partition: the offset at which the logs diverge, if it is below the
/// fetch offset.
pub(super) type Verdicts = BTreeMap<TopicPartition, Result<Option<i64>, Error>>;

/// Validates the fetch offsets not yet validated with this leader, unless Fetch does so itself.
pub(super) async fn verdicts(
    connection: &Connection,
    asked: &[Asked],
    within: Duration,
) -> Result<Verdicts, Error> {
    let unsure: Vec<_> = asked.iter().filter(|asked| asked.is_unsure()).collect();
    let compares = connection.version::<FetchRequest>()? >= COMPARING_FETCH;
    let can_tell = connection
        .version::<OffsetForLeaderEpochRequest>()
        .is_ok_and(|version| version >= FOR_CONSUMERS);
    if unsure.is_empty() || compares || !can_tell {
        return Ok(Verdicts::new());
    }
    let response = connection.start(&request(&unsure), within).await?.await?;
    let mut verdicts = Verdicts::new();
    for topic in response.topics {
        for answer in topic.partitions {
            let found = unsure.iter().find(|asked| {
                asked.partition.partition == answer.partition
                    && *asked.partition.topic == *topic.topic
            });
            // Ignore partitions that were not requested.
            let Some(asked) = found else { continue };
            verdicts.insert(asked.partition.clone(), verdict(asked, &answer));
        }
    }
    Ok(verdicts)
}

fn request(unsure: &[&Asked]) -> OffsetForLeaderEpochRequest {
    let mut topics: Vec<OffsetForLeaderTopic> = Vec::new();
    for asked in unsure {
        let wanted = OffsetForLeaderPartition {
            partition: asked.partition.partition,
            current_leader_epoch: asked.leader_epoch,
            leader_epoch: asked.last_epoch,
            ..OffsetForLeaderPartition::default()
        };
        match topics.last_mut().filter(|topic| *topic.topic == *asked.partition.topic) {
            Some(topic) => topic.partitions.push(wanted),
            None => topics.push(OffsetForLeaderTopic {
                topic: Str::from(&*asked.partition.topic),
                partitions: vec![wanted],
                ..OffsetForLeaderTopic::default()
            }),
        }
    }
    OffsetForLeaderEpochRequest { replica_id: -1, topics, ..OffsetForLeaderEpochRequest::default() }
}

/// Returns the divergence offset, if any. The leader reports the end of its latest leader epoch up
/// to the consumer's; records consumed beyond that end are not in its log.
fn verdict(asked: &Asked, answer: &EpochEndOffset) -> Result<Option<i64>, Error> {
    let context = || asked.partition.to_string();
    Error::check(answer.error_code, context, None)?;
    if answer.leader_epoch < 0 || answer.end_offset < 0 {
        let reason = "the leader has no record as old as what was read";
        return Err(Error::broker(ErrorCode::OFFSET_OUT_OF_RANGE, context(), Some(reason)));
    }
    Ok(Some(answer.end_offset).filter(|&end| end < asked.offset))
}
