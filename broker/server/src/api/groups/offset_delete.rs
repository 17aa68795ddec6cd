//! OffsetDelete (47): deletes offsets that a group committed.

use synod_groups::groups::request::Forget;
use synod_groups::groups::{GroupRequest, TopicPartition};
use synod_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};
use synod_wire::security::ResourceType::Group;
use synod_wire::{ErrorCode, RequestHeader};

use super::coordinator::{ask_group, code_of};
use crate::api::deletion_log::Requester;
use crate::api::security::topic_rights::TopicRights;
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    if let Err(error_code) = context.check(Group, &request.group_id) {
        return OffsetDeleteResponse { error_code, ..Default::default() };
    }
    let rights = TopicRights::new(context, request.topics.iter().map(|topic| &topic.name));
    let all = request.topics.iter().flat_map(|topic| {
        let name = topic.name.clone();
        topic.partitions.iter().map(move |partition| TopicPartition {
            topic: name.clone(),
            partition: partition.partition_index,
        })
    });
    let partitions = all.filter(|one| rights.check(&one.topic, one.partition).is_ok()).collect();
    let forget = Forget { group: request.group_id.clone(), partitions };
    let asked = ask_group(context, &request.group_id, |reply| GroupRequest::Forget(forget, reply));
    let names = Vec::from_iter(request.topics.iter().map(|topic| &*topic.name)).join(", ");
    let deletion = Requester(context, header).begin("offset deletion", &request.group_id).of(names);
    let outcomes = asked.await;
    match &outcomes {
        Ok(outcomes) if outcomes.iter().all(Result::is_err) => deletion.discard(),
        _ => deletion.finish(outcomes.as_ref().err().copied().unwrap_or_default()),
    }
    let mut outcomes = match outcomes {
        Ok(outcomes) => outcomes.into_iter(),
        Err(error_code) => return OffsetDeleteResponse { error_code, ..Default::default() },
    };
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let partition_index = partition.partition_index;
            let error_code = match rights.check(&topic.name, partition_index) {
                Err(code) => code,
                Ok(()) => outcomes.next().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, code_of),
            };
            OffsetDeleteResponsePartition { partition_index, error_code }
        });
        let partitions = partitions.collect();
        OffsetDeleteResponseTopic { name: topic.name, partitions }
    });
    OffsetDeleteResponse { topics: topics.collect(), ..OffsetDeleteResponse::default() }
}
