//! Writes markers into the partitions that this broker leads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use synod_cluster::metadata::{MetadataImage, is_internal, is_open_to_clients};
use synod_cluster::reply::Reply;
use synod_log::batch::Marker;
use synod_replica::calls::Calls;
use synod_replica::partition::{
    Acks, AppendItem, AppendOutcome, AppendReply, AppendRequest, PartitionView,
};
use synod_wire::ErrorCode;
use synod_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::marker_targets::resolve;
use crate::groups::request::EndTransaction;
use crate::groups::{GroupError, GroupRequest, OFFSETS_TOPIC};

/// The version of Produce whose error codes are used.
const PRODUCE_VERSION: i16 = 9;

/// The indexes of a marker, a topic and a partition in the response.
type Place = (usize, usize, usize);

/// A response that is sent when the last shard has reported, or dropped its reply.
struct Gathering {
    response: WriteTxnMarkersResponse,
    reply: Option<Reply<WriteTxnMarkersResponse>>,
}

impl Drop for Gathering {
    fn drop(&mut self) {
        if let Some(reply) = self.reply.take() {
            reply.send(std::mem::take(&mut self.response));
        }
    }
}

#[derive(Clone)]
struct Gathered(Arc<Mutex<Gathering>>);

impl Gathered {
    fn set(&self, (marker, topic, partition): Place, code: ErrorCode) {
        let response = &mut self.0.lock().unwrap_or_else(PoisonError::into_inner).response;
        response.markers[marker].topics[topic].partitions[partition].error_code = code;
    }
}

/// Serves WriteTxnMarkers. The response is always sent.
pub fn write_markers(
    calls: &Calls,
    request: WriteTxnMarkersRequest,
    reply: Reply<WriteTxnMarkersResponse>,
) {
    let response = reject_markers(&request, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    let gathered = Gathered(Arc::new(Mutex::new(Gathering { response, reply: Some(reply) })));
    let (image, now_ms) = (calls.image(), calls.wall_ms());
    let mut appends: BTreeMap<usize, (Vec<AppendItem>, Vec<Place>)> = BTreeMap::new();
    for (marker_at, marker) in request.markers.iter().enumerate() {
        for (topic_at, topic) in marker.topics.iter().enumerate() {
            for (partition_at, index) in topic.partition_indexes.iter().enumerate() {
                let place = (marker_at, topic_at, partition_at);
                match led(calls, &image, marker, &topic.name, *index) {
                    Ok(view) if &*topic.name == OFFSETS_TOPIC => {
                        calls.serve(view.key(), end_offsets(marker, gathered.clone(), place));
                    }
                    // No transaction is open there, and only its coordinator may append.
                    Ok(_) if is_internal(&topic.name) => gathered.set(place, ErrorCode::NONE),
                    Ok(view) => {
                        let (items, places) = appends.entry(view.shard()).or_default();
                        items.push(AppendItem::new(view.key(), marker_of(marker).batch(now_ms)));
                        places.push(place);
                    }
                    Err(code) => gathered.set(place, code),
                }
            }
        }
    }
    for (shard, (items, places)) in appends {
        let gathered = gathered.clone();
        let reply = AppendReply::Outcomes(Reply::new(move |outcomes: Vec<AppendOutcome>| {
            for (place, outcome) in places.into_iter().zip(outcomes) {
                let code = outcome.err().map(|error| error.code(PRODUCE_VERSION));
                gathered.set(place, code.unwrap_or(ErrorCode::NONE));
            }
        }));
        let share = Arc::new(());
        calls.append_here(shard, AppendRequest { items, acks: Acks::All, reply, share });
    }
}

/// A response with the same code for every partition.
pub fn reject_markers(
    request: &WriteTxnMarkersRequest,
    error_code: ErrorCode,
) -> WriteTxnMarkersResponse {
    let partition =
        |at: &i32| WritableTxnMarkerPartitionResult { partition_index: *at, error_code };
    let markers = request.markers.iter().map(|marker| {
        let topics = marker.topics.iter().map(|topic| WritableTxnMarkerTopicResult {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(partition).collect(),
        });
        WritableTxnMarkerResult { producer_id: marker.producer_id, topics: topics.collect() }
    });
    WriteTxnMarkersResponse { markers: markers.collect() }
}

fn led(
    calls: &Calls,
    image: &MetadataImage,
    marker: &WritableTxnMarker,
    topic: &str,
    index: i32,
) -> Result<Arc<PartitionView>, ErrorCode> {
    if !is_open_to_clients(topic) {
        return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    }
    // A marker without a number is an administrator's.
    let found = if marker.synod == 0 { image.topic(topic) } else { resolve(image, topic) };
    let found = found.zip(u32::try_from(index).ok());
    let found = found.filter(|(topic, index)| topic.partition(*index).is_some());
    let (topic, index) = found.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    let view = calls.view(topic.id.partition(index)).filter(|it| it.leading_round().is_some());
    view.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
}

fn marker_of(marker: &WritableTxnMarker) -> Marker {
    Marker {
        producer_id: marker.producer_id,
        producer_epoch: marker.producer_epoch,
        is_commit: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
        number: marker.synod.cast_unsigned(),
    }
}

/// A transaction's offsets are records of a group coordinator, which commits or drops them.
fn end_offsets(marker: &WritableTxnMarker, gathered: Gathered, place: Place) -> GroupRequest {
    let end = EndTransaction {
        producer_id: marker.producer_id,
        is_commit: marker.transaction_result,
        // A marker without a number is an administrator's, and ends whatever is open.
        marker: if marker.synod == 0 { u64::MAX } else { marker.synod.cast_unsigned() },
    };
    let report = move |ended| {
        let code = match ended {
            Ok(()) => ErrorCode::NONE,
            Err(GroupError::NotCoordinator) => ErrorCode::NOT_COORDINATOR,
            Err(GroupError::Loading | GroupError::Busy) => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Err(_) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        };
        gathered.set(place, code);
    };
    GroupRequest::EndTransaction(end, Reply::new(report))
}
