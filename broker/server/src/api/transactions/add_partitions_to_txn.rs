//! AddPartitionsToTxn (24): adds partitions to a transaction before the producer writes to them.

use std::collections::BTreeSet;

use synod_cluster::metadata::is_internal;
use synod_groups::groups::TopicPartition;
use synod_groups::transactions::Producer;
use synod_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use synod_wire::security::ResourceType::TransactionalId;
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::ask_partitions;
use crate::api::security::topic_rights::TopicRights;
use crate::context::Context;

/// First version in which brokers ask, about several transactions at once.
const BATCH_VERSION: i16 = 4;

/// First version whose clients know `PRODUCER_FENCED`.
const FENCED_FROM: i16 = 2;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if header.api_version < BATCH_VERSION {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        let knows_fenced = header.api_version >= FENCED_FROM;
        let result = add(context, transaction, knows_fenced, false).await;
        let results_by_topic_v3_and_below = result.topic_results;
        return AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() };
    }
    if let Err(error_code) = context.check_cluster() {
        return AddPartitionsToTxnResponse { error_code, ..Default::default() };
    }
    let mut results_by_transaction = Vec::with_capacity(request.transactions.len());
    for transaction in request.transactions {
        results_by_transaction.push(add(context, transaction, true, true).await);
    }
    AddPartitionsToTxnResponse { results_by_transaction, ..Default::default() }
}

async fn add(
    context: &Context,
    transaction: AddPartitionsToTxnTransaction,
    knows_fenced: bool,
    is_of_broker: bool,
) -> AddPartitionsToTxnResult {
    let AddPartitionsToTxnTransaction { transactional_id, topics, verify_only, .. } = transaction;
    let who = Producer { id: transaction.producer_id, epoch: transaction.producer_epoch };
    // A broker has checked the client that it asks for.
    if !is_of_broker && let Err(code) = context.check(TransactionalId, &transactional_id) {
        let topic_results = results(topics, |_, _| code);
        return AddPartitionsToTxnResult { transactional_id, topic_results, synod: 0 };
    }
    let rights =
        TopicRights::new(context, topics.iter().filter(|_| !is_of_broker).map(|it| &it.name));
    if let Some(codes) = refusals(&rights, &topics, verify_only, is_of_broker) {
        let topic_results = results(topics, codes);
        return AddPartitionsToTxnResult { transactional_id, topic_results, synod: 0 };
    }
    let partitions: BTreeSet<TopicPartition> = topics.iter().flat_map(partitions_of).collect();
    let asked = ask_partitions(context, &transactional_id, who, partitions, verify_only).await;
    let (code, last_marker) = match asked {
        Ok(last_marker) => (ErrorCode::NONE, last_marker),
        Err(error) => (error.code(knows_fenced), 0),
    };
    let topic_results = results(topics, |_, _| code);
    AddPartitionsToTxnResult { transactional_id, topic_results, synod: last_marker.cast_signed() }
}

fn partitions_of(topic: &AddPartitionsToTxnTopic) -> impl Iterator<Item = TopicPartition> {
    let name = topic.name.clone();
    topic.partitions.iter().map(move |it| TopicPartition { topic: name.clone(), partition: *it })
}

/// What each partition is answered if one of them cannot be written to: then none is taken.
fn refusals<'a>(
    rights: &'a TopicRights,
    topics: &[AddPartitionsToTxnTopic],
    verify_only: bool,
    is_of_broker: bool,
) -> Option<impl Fn(&Str, i32) -> ErrorCode + use<'a>> {
    let code = move |topic: &Str, partition: i32| match rights.check(topic, partition) {
        Err(code) => code,
        // Brokers add the log of the group whose offsets a transaction commits.
        Ok(()) if is_internal(topic) && !is_of_broker => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        Ok(()) => ErrorCode::OPERATION_NOT_ATTEMPTED,
    };
    let all = topics.iter().flat_map(|it| it.partitions.iter().map(|at| (&it.name, *at)));
    let is_refused =
        |(topic, at): (&Str, i32)| code(topic, at) != ErrorCode::OPERATION_NOT_ATTEMPTED;
    // A coordinator's log is written by way of offsets, which brokers verify as well.
    let any = all.into_iter().any(is_refused) && !verify_only;
    any.then_some(code)
}

fn results(
    topics: Vec<AddPartitionsToTxnTopic>,
    code: impl Fn(&Str, i32) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = topics.into_iter().map(|AddPartitionsToTxnTopic { name, partitions }| {
        let results = partitions.into_iter().map(|partition_index| {
            let partition_error_code = code(&name, partition_index);
            AddPartitionsToTxnPartitionResult { partition_index, partition_error_code }
        });
        AddPartitionsToTxnTopicResult { results_by_partition: results.collect(), name }
    });
    topics.collect()
}
