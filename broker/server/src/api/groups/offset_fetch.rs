//! OffsetFetch (9): committed offsets of groups.

use futures_util::stream::{self, StreamExt};
use synod_cluster::metadata::MetadataImage;
use synod_groups::groups::request::{Fetch, Fetched};
use synod_groups::groups::{GroupRequest, TopicPartition};
use synod_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use synod_wire::security::ResourceType::{Group, Topic};
use synod_wire::{ErrorCode, RequestHeader, Str, Uuid};

use super::coordinator::{GROUPS_AT_ONCE, ask_group};
use super::offset_commit::{TOPIC_IDS_FROM, name_of};
use crate::context::Context;

/// First version that asks about several groups at once.
const BATCH_VERSION: i16 = 8;

/// First version with an error for the group as a whole.
const GROUP_ERROR_VERSION: i16 = 2;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    if header.api_version >= BATCH_VERSION {
        let require_stable = request.require_stable;
        let by_id = header.api_version >= TOPIC_IDS_FROM;
        let groups = request.groups.into_iter().map(|group| async move {
            match by_id {
                true => fetch_by_id(context, group, require_stable).await,
                false => fetch(context, group, require_stable).await,
            }
        });
        let groups = stream::iter(groups);
        let groups = groups.buffered(GROUPS_AT_ONCE).collect().await;
        return OffsetFetchResponse { groups, ..OffsetFetchResponse::default() };
    }
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        topics.collect()
    });
    let group_id = request.group_id;
    let group = OffsetFetchRequestGroup { group_id, topics, ..OffsetFetchRequestGroup::default() };
    let asked = group.topics.clone().unwrap_or_default();
    let mut group = fetch(context, group, request.require_stable).await;
    if group.error_code.is_error() && header.api_version < GROUP_ERROR_VERSION {
        group.topics = asked.into_iter().map(|topic| failed(topic, group.error_code)).collect();
    }
    let topics = group.topics.into_iter().map(older_topic);
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: group.error_code,
        ..OffsetFetchResponse::default()
    }
}

/// As [`fetch`], for a client that names topics by their ids, and is told them so.
async fn fetch_by_id(
    context: &Context,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let image = context.image();
    for topic in group.topics.iter_mut().flatten() {
        topic.name = name_of(&image, topic.topic_id);
    }
    let wants_all = group.topics.is_none();
    let mut answer = fetch(context, group, require_stable).await;
    if wants_all {
        answer.topics.iter_mut().for_each(|topic| topic.topic_id = id_of(&image, &topic.name));
        answer.topics.retain(|topic| !topic.topic_id.is_zero());
    }
    for topic in answer.topics.iter_mut().filter(|topic| topic.name.is_empty()) {
        for partition in &mut topic.partitions {
            partition.error_code = ErrorCode::UNKNOWN_TOPIC_ID;
        }
    }
    answer
}

fn id_of(image: &MetadataImage, name: &str) -> Uuid {
    image.topic_id(name).map_or(Uuid::default(), |id| Uuid(id.bytes()))
}

/// `require_stable`: an offset that a transaction may replace is an error, since whoever begins
/// there might repeat what the transaction did.
async fn fetch(
    context: &Context,
    group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let OffsetFetchRequestGroup { group_id, topics, member_id, member_epoch } = group;
    if let Err(error_code) = context.check(Group, &group_id) {
        return OffsetFetchResponseGroup { group_id, topics: Vec::new(), error_code };
    }
    let partitions = topics.as_ref().map(|topics| {
        let mut all = Vec::new();
        for topic in topics {
            let of_topic = |&partition| TopicPartition { topic: topic.name.clone(), partition };
            all.extend(topic.partition_indexes.iter().map(of_topic));
        }
        all
    });
    // Tools send neither.
    let member = (member_id.is_some() || member_epoch >= 0)
        .then(|| (member_id.unwrap_or_default(), member_epoch));
    let fetch = Fetch { group: group_id.clone(), partitions, member };
    let asked = ask_group(context, &group_id, |reply| GroupRequest::Fetch(fetch, reply)).await;
    let (topics, error_code) = match asked {
        Ok(mut fetched) => {
            fetched.iter_mut().for_each(|it| it.is_unstable &= require_stable);
            (by_topic(context, topics, &fetched), ErrorCode::NONE)
        }
        Err(error_code) => (Vec::new(), error_code),
    };
    OffsetFetchResponseGroup { group_id, topics, error_code }
}

/// The offsets as they were asked for; if all were, in their own order.
fn by_topic(
    context: &Context,
    topics: Option<Vec<OffsetFetchRequestTopics>>,
    fetched: &[Fetched],
) -> Vec<OffsetFetchResponseTopics> {
    let mut fetched = fetched.iter();
    let Some(topics) = topics else {
        let mut topics: Vec<OffsetFetchResponseTopics> = Vec::new();
        for one in fetched {
            if topics.last().is_none_or(|last| last.name != one.partition.topic) {
                let name = one.partition.topic.clone();
                topics.push(OffsetFetchResponseTopics { name, ..Default::default() });
            }
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(partition(one, Uuid::default()));
            }
        }
        topics.retain(|topic| context.may(Topic, &topic.name));
        return topics;
    };
    let topics = topics.into_iter().map(|topic| {
        let id = topic.topic_id;
        let partitions = fetched.by_ref().take(topic.partition_indexes.len());
        let partitions = partitions.map(|one| partition(one, id)).collect();
        match context.check(Topic, &topic.name) {
            Ok(()) => OffsetFetchResponseTopics { name: topic.name, topic_id: id, partitions },
            Err(code) => failed(topic, code),
        }
    });
    topics.collect()
}

/// A request with a topic id does not mean an earlier topic of the same name.
fn partition(fetched: &Fetched, id: Uuid) -> OffsetFetchResponsePartitions {
    let is_other = |known: Uuid| !id.is_zero() && !known.is_zero() && known != id;
    let partition_index = fetched.partition.partition;
    let none = OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        ..OffsetFetchResponsePartitions::default()
    };
    match fetched.offset.as_ref().filter(|offset| !is_other(offset.topic_id)) {
        _ if fetched.is_unstable => {
            OffsetFetchResponsePartitions { error_code: ErrorCode::UNSTABLE_OFFSET_COMMIT, ..none }
        }
        None => none,
        Some(offset) => OffsetFetchResponsePartitions {
            committed_offset: offset.offset,
            committed_leader_epoch: offset.leader_epoch.unwrap_or(-1),
            metadata: Some(offset.metadata.clone()),
            ..none
        },
    }
}

fn failed(topic: OffsetFetchRequestTopics, error_code: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        metadata: Some(Str::EMPTY),
        error_code,
        ..OffsetFetchResponsePartitions::default()
    });
    let partitions = partitions.collect();
    OffsetFetchResponseTopics { name: topic.name, topic_id: topic.topic_id, partitions }
}

fn older_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|one| OffsetFetchResponsePartition {
        partition_index: one.partition_index,
        committed_offset: one.committed_offset,
        committed_leader_epoch: one.committed_leader_epoch,
        metadata: one.metadata,
        error_code: one.error_code,
    });
    OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
}
