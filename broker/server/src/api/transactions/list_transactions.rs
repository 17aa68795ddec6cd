//! ListTransactions (66): the transactions that this broker coordinates.

use futures_util::future::join_all;
use synod_groups::transactions::{
    TRANSACTIONS_TOPIC, Transaction, TransactionError, TransactionRequest,
};
use synod_wire::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionState,
};
use synod_wire::security::ResourceType::TransactionalId;
use synod_wire::{ErrorCode, RequestHeader, Str};

use crate::api::groups::coordinator::{ask_service, hosted};
use crate::api::groups::topic_regex;
use crate::clock;
use crate::context::Context;

/// The states that a transaction may be in for Kafka.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

pub(crate) async fn handle(
    context: &Context,
    _: &RequestHeader,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let failed = |error_code| ListTransactionsResponse { error_code, ..Default::default() };
    // The whole id has to match.
    let pattern = request.transactional_id_pattern.as_deref().filter(|text| !text.is_empty());
    let pattern = match pattern.map(topic_regex::compile).transpose() {
        Ok(pattern) => pattern,
        Err(_) => return failed(ErrorCode::INVALID_REGULAR_EXPRESSION),
    };
    let now_ms = clock::now().wall_ms;
    let is_wanted = |id: &Str, transaction: &Transaction| {
        let (states, producers) = (&request.state_filters, &request.producer_id_filters);
        let age_ms = transaction.started_ms.map(|began_ms| now_ms.saturating_sub(began_ms));
        (states.is_empty() || states.iter().any(|state| **state == *transaction.phase.name()))
            && (producers.is_empty() || producers.contains(&transaction.producer.id))
            && (request.duration_filter < 0
                || age_ms.is_some_and(|age_ms| age_ms > request.duration_filter))
            && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
            && context.may(TransactionalId, id)
    };
    let views = hosted(context, TRANSACTIONS_TOPIC);
    let all = views.iter().map(|view| ask_service(context, view, TransactionRequest::List));
    let mut transaction_states = Vec::new();
    for listed in join_all(all).await {
        match listed.unwrap_or(Err(TransactionError::NotCoordinator)) {
            Ok(state) => {
                let wanted = state.iter().filter(|(id, transaction)| is_wanted(id, transaction));
                transaction_states.extend(wanted.map(|(id, transaction)| TransactionState {
                    transactional_id: id.clone(),
                    producer_id: transaction.producer.id,
                    transaction_state: Str::from_static(transaction.phase.name()),
                }));
            }
            // Another broker leads this partition and lists its transactions.
            Err(TransactionError::NotCoordinator) => {}
            Err(error) => return failed(error.code(true)),
        }
    }
    let mut unknown_state_filters = request.state_filters;
    unknown_state_filters.retain(|state| !STATES.contains(&&**state));
    ListTransactionsResponse { unknown_state_filters, transaction_states, ..Default::default() }
}
