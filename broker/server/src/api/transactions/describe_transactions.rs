//! DescribeTransactions (65): the state of transactions that this broker coordinates.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use synod_groups::transactions::{Transaction, TransactionRequest};
use synod_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};
use synod_wire::security::ResourceType::{Topic, TransactionalId};
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::ask;
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    _: &RequestHeader,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let described = request.transactional_ids.into_iter().map(|id| describe(context, id));
    let transaction_states = join_all(described).await;
    DescribeTransactionsResponse { transaction_states, ..Default::default() }
}

async fn describe(context: &Context, id: Str) -> TransactionState {
    let none = TransactionState { transactional_id: id.clone(), ..Default::default() };
    if let Err(error_code) = context.check(TransactionalId, &id) {
        return TransactionState { error_code, ..none };
    }
    match ask(context, &id, TransactionRequest::Describe).await {
        Ok(Some(transaction)) => state_of(context, &transaction, none),
        Ok(None) => TransactionState { error_code: ErrorCode::TRANSACTIONAL_ID_NOT_FOUND, ..none },
        Err(error) => TransactionState { error_code: error.code(true), ..none },
    }
}

fn state_of(
    context: &Context,
    transaction: &Arc<Transaction>,
    none: TransactionState,
) -> TransactionState {
    let mut topics: BTreeMap<&Str, Vec<i32>> = BTreeMap::new();
    for at in &transaction.partitions {
        topics.entry(&at.topic).or_default().push(at.partition);
    }
    let topics = topics.into_iter().filter(|(topic, _)| context.may(Topic, topic));
    TransactionState {
        transaction_state: Str::from_static(transaction.phase.name()),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started_ms.unwrap_or(-1),
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        topics: topics
            .map(|(topic, partitions)| TopicData { topic: topic.clone(), partitions })
            .collect(),
        ..none
    }
}
