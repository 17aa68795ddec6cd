//! DescribeProducers: the idempotent producers that partitions remember.

use synod_wire::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState,
    TopicResponse,
};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, RequestHeader};

use crate::api::records::lookup::Lookup;
use crate::api::records::produce::wire_offset;
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    _: &RequestHeader,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let lookup = Lookup::new(context);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let allowed = context.check(Topic, &topic.name);
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for partition_index in topic.partition_indexes {
            let (error_code, active_producers) =
                match producers(context, &lookup, allowed.map(|()| &*topic.name), partition_index)
                    .await
                {
                    Ok(producers) => (ErrorCode::NONE, producers),
                    Err(error_code) => (error_code, Vec::new()),
                };
            partitions.push(PartitionResponse {
                partition_index,
                error_code,
                active_producers,
                ..PartitionResponse::default()
            });
        }
        topics.push(TopicResponse { name: topic.name, partitions });
    }
    DescribeProducersResponse { topics, ..DescribeProducersResponse::default() }
}

async fn producers(
    context: &Context,
    lookup: &Lookup<'_>,
    topic: Result<&str, ErrorCode>,
    partition: i32,
) -> Result<Vec<ProducerState>, ErrorCode> {
    let view = std::sync::Arc::clone(&lookup.hosted(topic?, partition)?);
    let producers = context.broker().producers(view.key()).await;
    let producers = producers.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?.into_iter();
    let producers = producers.map(move |(producer_id, state)| ProducerState {
        producer_id,
        producer_epoch: state.producer_epoch.into(),
        last_sequence: state.last_sequence().unwrap_or(-1),
        last_timestamp: state.last_timestamp,
        coordinator_epoch: view
            .log()
            .last_marker(producer_id)
            .map_or(-1, |it| it.coordinator_epoch),
        current_txn_start_offset: view.log().open_transaction(producer_id).map_or(-1, wire_offset),
    });
    // Old markers may have to be read from the disk.
    tokio::task::spawn_blocking(|| producers.collect())
        .await
        .or(Err(ErrorCode::UNKNOWN_SERVER_ERROR))
}
