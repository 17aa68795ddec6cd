//! Committed offsets: reading and writing them.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_wire::assignor::by_topic;
use synod_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use synod_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse,
};
use synod_wire::{ErrorCode, Str};

use super::member::Identity;
use crate::Error;
use crate::cluster::{PerPartition, TopicPartition};
use crate::coordinator::Coordinator;

/// A group's committed offset, or an offset to commit.
///
/// ```
/// use synod_client::consumer::CommittedOffset;
/// let with_note = CommittedOffset { metadata: "by hand".into(), ..CommittedOffset::new(42) };
/// assert_eq!((with_note.offset, with_note.leader_epoch), (42, None));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// Offset of the next record to read.
    pub offset: i64,
    /// Leader epoch of the preceding record, if known.
    pub leader_epoch: Option<i32>,
    /// Application-defined text stored with the offset.
    pub metadata: String,
}

impl CommittedOffset {
    /// Creates an offset without a leader epoch or metadata.
    pub fn new(offset: i64) -> Self {
        Self { offset, leader_epoch: None, metadata: String::new() }
    }
}

/// Commits offsets as a member, or as a non-member if the group is empty. The result contains every
/// partition.
pub(crate) async fn commit(
    coordinator: &Coordinator,
    identity: &Identity,
    instance_id: Option<&str>,
    offsets: &BTreeMap<TopicPartition, CommittedOffset>,
) -> Result<PerPartition<()>, Error> {
    let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
    for (partition, committed) in offsets {
        let one = OffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(committed.metadata.as_str().into()),
            ..OffsetCommitRequestPartition::default()
        };
        match topics.last_mut().filter(|topic| *topic.name == *partition.topic) {
            Some(topic) => topic.partitions.push(one),
            None => topics.push(OffsetCommitRequestTopic {
                name: Str::from(&*partition.topic),
                partitions: vec![one],
                ..OffsetCommitRequestTopic::default()
            }),
        }
    }
    let request = OffsetCommitRequest {
        group_id: Str::from(&**coordinator.group()),
        generation_id_or_member_epoch: identity.generation,
        member_id: identity.member_id.clone(),
        group_instance_id: instance_id.map(Str::from),
        topics,
        ..OffsetCommitRequest::default()
    };
    let group = format!("group {}", coordinator.group());
    let response = coordinator
        .ask(&request, |response| {
            let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
            // Transient coordinator errors retry the whole request.
            let passing = answers.find(|answer| is_passing(answer.error_code));
            let code = passing.map_or(ErrorCode::NONE, |answer| answer.error_code);
            Error::check(code, || group.clone(), None)
        })
        .await?;
    let mut results = PerPartition::new();
    for topic in &response.topics {
        let name: Arc<str> = Arc::from(&*topic.name);
        for answer in &topic.partitions {
            let partition = TopicPartition::new(name.clone(), answer.partition_index);
            let context = || format!("{group}, {partition}");
            let code = match answer.error_code {
                // Before version 9, a member of a group that is gone got this code.
                ErrorCode::GROUP_ID_NOT_FOUND if identity.generation >= 0 => {
                    ErrorCode::ILLEGAL_GENERATION
                }
                code => code,
            };
            let result = Error::check(code, context, None);
            results.insert(partition, result);
        }
    }
    for partition in offsets.keys() {
        results.entry(partition.clone()).or_insert_with(|| {
            let reason = "the coordinator's answer leaves this partition out";
            let code = ErrorCode::UNKNOWN_SERVER_ERROR;
            Err(Error::broker(code, format!("{group}, {partition}"), Some(reason)))
        });
    }
    Ok(results)
}

fn is_passing(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::REQUEST_TIMED_OUT
            | ErrorCode::NOT_ENOUGH_REPLICAS
            | ErrorCode::UNSTABLE_OFFSET_COMMIT
    )
}

/// Fetches a group's committed offsets for these partitions, or for all (`None`). Omits partitions
/// without a committed offset.
pub(crate) async fn fetch(
    coordinator: &Coordinator,
    partitions: Option<&[TopicPartition]>,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
    fetch_with(coordinator, partitions, true).await
}

/// As [`fetch`], but waits for pending transactional offset commits only with `require_stable`.
pub(crate) async fn fetch_with(
    coordinator: &Coordinator,
    partitions: Option<&[TopicPartition]>,
    require_stable: bool,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
    let group_id = Str::from(&**coordinator.group());
    let topics = partitions.map(|partitions| by_topic(partitions.iter()));
    let older = topics.as_ref().map(|topics| {
        let topic = topics.iter().map(|topic| OffsetFetchRequestTopic {
            name: topic.topic.clone(),
            partition_indexes: topic.partitions.clone(),
            ..OffsetFetchRequestTopic::default()
        });
        topic.collect()
    });
    let newer = topics.map(|topics| {
        let topic = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.topic,
            partition_indexes: topic.partitions,
            ..OffsetFetchRequestTopics::default()
        });
        topic.collect()
    });
    let group = OffsetFetchRequestGroup {
        group_id: group_id.clone(),
        topics: newer,
        ..OffsetFetchRequestGroup::default()
    };
    let request = OffsetFetchRequest {
        group_id,
        topics: older,
        groups: vec![group],
        require_stable,
        ..OffsetFetchRequest::default()
    };
    let context = format!("group {}", coordinator.group());
    let response = coordinator.ask(&request, |response| check(response, &context)).await?;
    Ok(found(response))
}

/// Returns the first error in a response.
fn check(response: &OffsetFetchResponse, context: &str) -> Result<(), Error> {
    let mut codes = vec![response.error_code];
    for group in &response.groups {
        codes.push(group.error_code);
        let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
        codes.extend(partitions.map(|partition| partition.error_code));
    }
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    codes.extend(partitions.map(|partition| partition.error_code));
    // A deleted topic is not an error; it just has no committed offsets.
    let is_error =
        |code: &ErrorCode| code.is_error() && *code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    let code = codes.into_iter().find(is_error).unwrap_or(ErrorCode::NONE);
    Error::check(code, || context.to_owned(), None)
}

fn found(response: OffsetFetchResponse) -> BTreeMap<TopicPartition, CommittedOffset> {
    let mut offsets = BTreeMap::new();
    let mut add = |topic: &Str, partition, offset, epoch: i32, metadata: Option<Str>| {
        if offset >= 0 {
            let committed = CommittedOffset {
                offset,
                leader_epoch: Some(epoch).filter(|&epoch| epoch >= 0),
                metadata: metadata.map(String::from).unwrap_or_default(),
            };
            offsets.insert(TopicPartition::new(&**topic, partition), committed);
        }
    };
    for topic in response.topics {
        for p in topic.partitions {
            let epoch = p.committed_leader_epoch;
            add(&topic.name, p.partition_index, p.committed_offset, epoch, p.metadata);
        }
    }
    for topic in response.groups.into_iter().flat_map(|group| group.topics) {
        for p in topic.partitions {
            let epoch = p.committed_leader_epoch;
            add(&topic.name, p.partition_index, p.committed_offset, epoch, p.metadata);
        }
    }
    offsets
}
