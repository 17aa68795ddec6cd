//! WriteTxnMarkers (27): ends transactions in partitions that are led here.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_log::batch::Marker;
use synod_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use synod_wire::security::{CLUSTER_NAME, Operation, ResourceType};
use synod_wire::{ErrorCode, RequestHeader, Str};
use tokio::sync::oneshot;

use super::coordinator::ask_service;
use super::error_codes::of_group_error;
use super::internal_topics::check_open;
use super::lookup::Lookup;
use crate::clock::unix_time_ms;
use crate::context::Context;
use crate::handles::response::answer;
use synod_node::groups::request::EndTransaction;
use synod_node::groups::{GroupError, GroupRequest, OFFSETS_TOPIC};
use synod_node::metadata::is_internal;
use synod_node::partition::{
    Acks, AppendItem, AppendOutcome, AppendReply, AppendRequest, PartitionView,
};
use synod_node::shard::ShardRequest;

/// The version of Produce in whose words refusals are told.
const PRODUCE_VERSION: i16 = 9;

/// Where an answer belongs: its marker, topic and partition in the response.
type Place = (usize, usize, usize);

/// Markers on their way into the partitions of one shard.
#[derive(Debug, Default)]
struct Dispatch {
    items: Vec<AppendItem>,
    places: Vec<Place>,
}

pub(crate) async fn handle(
    context: &Context,
    _: &RequestHeader,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    // Administrators end hanging transactions this way.
    let is_administrator = context.may_also(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
    let allowed = if is_administrator { Ok(()) } else { context.check_cluster() };
    let lookup = Lookup::new(context);
    let mut dispatches: BTreeMap<usize, Dispatch> = BTreeMap::new();
    let mut offsets = Vec::new();
    let mut response = WriteTxnMarkersResponse::default();
    for (at, marker) in request.markers.iter().enumerate() {
        let mut topics = Vec::with_capacity(marker.topics.len());
        for (topic_at, topic) in marker.topics.iter().enumerate() {
            let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
            for (partition_at, index) in topic.partition_indexes.iter().enumerate() {
                let place = (at, topic_at, partition_at);
                let led = match allowed.and(check_open(&topic.name)) {
                    Ok(()) => lookup.led(&topic.name, *index, -1).await,
                    Err(code) => Err(code),
                };
                let error_code = match led {
                    Ok((view, _)) if &*topic.name == OFFSETS_TOPIC => {
                        offsets.push((view, place));
                        ErrorCode::NONE
                    }
                    // No transaction is open there, and only its coordinator may append.
                    Ok(_) if is_internal(&topic.name) => ErrorCode::NONE,
                    Ok((view, _)) => {
                        let dispatch = dispatches.entry(view.shard()).or_default();
                        dispatch.items.push(item(&view, marker));
                        dispatch.places.push(place);
                        ErrorCode::NONE
                    }
                    Err(code) => code,
                };
                partitions
                    .push(WritableTxnMarkerPartitionResult { partition_index: *index, error_code });
            }
            let name: Str = topic.name.clone();
            topics.push(WritableTxnMarkerTopicResult { name, partitions });
        }
        response.markers.push(WritableTxnMarkerResult { producer_id: marker.producer_id, topics });
    }
    let begun = begin(context, dispatches).await;
    let mut tell = |(marker, topic, partition): Place, code| {
        let topic: &mut WritableTxnMarkerTopicResult = &mut response.markers[marker].topics[topic];
        topic.partitions[partition].error_code = code;
    };
    for (view, place) in offsets {
        let marker = &request.markers[place.0];
        tell(place, end_offsets(context, &view, marker).await);
    }
    for (outcomes, places) in begun {
        // Without an answer the shard has stopped.
        let mut outcomes = outcomes.await.unwrap_or_default().into_iter();
        for place in places {
            tell(
                place,
                match outcomes.next() {
                    Some(Ok(_)) => ErrorCode::NONE,
                    Some(Err(error)) => error.code(PRODUCE_VERSION),
                    None => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                },
            );
        }
    }
    response
}

fn item(view: &PartitionView, marker: &WritableTxnMarker) -> AppendItem {
    let batch = Marker {
        producer_id: marker.producer_id,
        producer_epoch: marker.producer_epoch,
        is_commit: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
        number: marker.synod.cast_unsigned(),
    };
    AppendItem::new(view.key(), batch.batch(unix_time_ms()))
}

async fn begin(
    context: &Context,
    dispatches: BTreeMap<usize, Dispatch>,
) -> Vec<(oneshot::Receiver<Vec<AppendOutcome>>, Vec<Place>)> {
    let mut begun = Vec::with_capacity(dispatches.len());
    for (shard, Dispatch { items, places }) in dispatches {
        let (reply, outcomes) = answer();
        let reply = AppendReply::Outcomes(reply);
        let request = AppendRequest { items, acks: Acks::All, reply, share: Arc::new(()) };
        // One that has stopped drops the reply.
        context.broker().shard(shard).send(ShardRequest::Append(request)).await;
        begun.push((outcomes, places));
    }
    begun
}

/// The offsets that a transaction brought are records of a coordinator, who commits or drops them.
async fn end_offsets(
    context: &Context,
    view: &PartitionView,
    marker: &WritableTxnMarker,
) -> ErrorCode {
    let end = EndTransaction {
        producer_id: marker.producer_id,
        is_commit: marker.transaction_result,
        // Without a number it is an administrator's, who means whatever is open.
        marker: if marker.synod == 0 { u64::MAX } else { marker.synod.cast_unsigned() },
    };
    let end = |reply| GroupRequest::EndTransaction(end, reply);
    let ended = ask_service(context, view, end).await;
    let ended = ended.unwrap_or(Err(GroupError::NotCoordinator));
    ended.map_or_else(of_group_error, |()| ErrorCode::NONE)
}
