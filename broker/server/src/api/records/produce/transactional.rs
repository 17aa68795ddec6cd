//! Verifies transactional batches before they are sent to the shards.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use synod_cluster::metadata::TopicId;
use synod_groups::groups::TopicPartition;
use synod_log::batch::BatchHeader;
use synod_replica::partition::{AppendItem, Verified};
use synod_wire::messages::produce::{ProduceRequest, ProduceResponse};
use synod_wire::{ErrorCode, Str};

use super::rejected::note_rejection;
use super::{Dispatch, Place, refused};
use crate::api::Call;
use crate::api::transactions::verified;

/// Whether all batches are known to be non-transactional, regardless of the transactional id.
pub(super) fn is_plain(request: &ProduceRequest) -> bool {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let mut batches = partitions.filter_map(|partition| partition.records.as_deref());
    batches.all(|batch| BatchHeader::parse(batch).is_ok_and(|it| !it.is_transactional()))
}

/// Verifies with the coordinator each batch that may begin a transaction in its partition. Rejects
/// batches that belong to no open transaction.
pub(super) async fn check_transactions(
    call: &Call,
    id: Option<&Str>,
    dispatches: &mut BTreeMap<usize, Dispatch>,
    response: &mut ProduceResponse,
) {
    let is_transactional = |item: &AppendItem| item.batch.header().is_transactional();
    for dispatch in dispatches.values_mut() {
        if !dispatch.items.iter().any(is_transactional) {
            continue;
        }
        let told = &*response;
        let all = dispatch.items.iter().zip(&dispatch.places).map(|(item, place)| async move {
            match is_transactional(item) {
                true => verify(call, id, item, partition_at(told, place)).await,
                false => Ok(None),
            }
        });
        let outcomes = join_all(all).await;
        let (items, places) =
            (std::mem::take(&mut dispatch.items), std::mem::take(&mut dispatch.places));
        for ((item, place), outcome) in items.into_iter().zip(places).zip(outcomes) {
            match outcome {
                Ok(verified) => {
                    dispatch.items.push(AppendItem { verified, ..item });
                    dispatch.places.push(place);
                }
                Err(code) => {
                    let topic = &mut response.responses[place.topic];
                    let answer = &mut topic.partition_responses[place.partition];
                    *answer = refused(answer.index, code.into(), -1);
                }
            }
        }
    }
}

fn partition_at(response: &ProduceResponse, place: &Place) -> TopicPartition {
    let topic = &response.responses[place.topic];
    let partition = topic.partition_responses[place.partition].index;
    TopicPartition { topic: topic.name.clone(), partition }
}

async fn verify(
    call: &Call,
    id: Option<&Str>,
    item: &AppendItem,
    partition: TopicPartition,
) -> Result<Option<Verified>, ErrorCode> {
    let header: &BatchHeader = item.batch.header();
    let view = call.context.partitions().partition(TopicId::of(item.key), item.key.partition);
    let outcome = match &view {
        Some(view) => {
            verified(&call.context, view, id, (header, partition), call.header.api_version).await
        }
        None => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    };
    outcome.inspect_err(|code| note_rejection(&call.context, view.as_deref(), header, *code))
}
