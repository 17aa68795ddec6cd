//! EndTxn (26): commits or aborts a transaction.

use synod_groups::transactions::{End, Next, Outcome, Producer, TransactionRequest};
use synod_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use synod_wire::security::ResourceType::TransactionalId;
use synod_wire::{ErrorCode, RequestHeader};

use super::ask;
use super::init_producer_id::next_id;
use crate::context::Context;

/// First version whose clients know `PRODUCER_FENCED`.
const FENCED_FROM: i16 = 2;

/// First version whose clients go on with the epoch that the answer tells.
const NEW_EPOCH_FROM: i16 = 5;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: EndTxnRequest,
) -> EndTxnResponse {
    match end(context, header, &request).await {
        Ok(Producer { id: producer_id, epoch: producer_epoch }) => {
            EndTxnResponse { producer_id, producer_epoch, ..Default::default() }
        }
        Err(error_code) => EndTxnResponse { error_code, ..Default::default() },
    }
}

async fn end(
    context: &Context,
    header: &RequestHeader,
    request: &EndTxnRequest,
) -> Result<Producer, ErrorCode> {
    context.check(TransactionalId, &request.transactional_id)?;
    let who = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let outcome = if request.committed { Outcome::Commit } else { Outcome::Abort };
    let next = match header.api_version >= NEW_EPOCH_FROM {
        true if Next::is_new_id(who.epoch) => Next::NewId(next_id(context).await?),
        true => Next::NewEpoch,
        false => Next::SameEpoch,
    };
    let end = End { who, outcome, connection: context.number(), next };
    let asked = ask(context, &request.transactional_id, |id, reply| {
        TransactionRequest::End(id, end, reply)
    });
    asked.await.map_err(|it| it.code(header.api_version >= FENCED_FROM))
}
