//! InitProducerId (22): ids and epochs for idempotent and transactional producers.

use synod_groups::transactions::{Init, Producer, TransactionRequest};
use synod_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use synod_wire::security::ResourceType::{Topic, TransactionalId};
use synod_wire::{ErrorCode, RequestHeader};

use super::ask;
use crate::api::error_codes::of_admin_error;
use crate::context::Context;
use crate::handles::response::answer;

/// First version whose clients know `PRODUCER_FENCED`.
const FENCED_FROM: i16 = 4;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let allowed = match request.transactional_id.as_deref() {
        Some(id) => context.check(TransactionalId, id),
        None if context.may_cluster() => Ok(()),
        None => context.check_any(Topic).or(Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)),
    };
    let producer = match allowed.map(|()| request.transactional_id.as_deref()) {
        Err(code) => Err(code),
        // An id and its epoch make sense together only; without a transactional id a producer gets
        // a new id whatever it had.
        Ok(None) if (request.producer_id < 0) != (request.producer_epoch < 0) => {
            Err(ErrorCode::INVALID_REQUEST)
        }
        Ok(None) => next_id(context).await.map(|id| Producer { id, epoch: 0 }),
        Ok(Some("")) => Err(ErrorCode::INVALID_REQUEST),
        Ok(Some(_)) if request.synod != 0 => abort(context, &request).await,
        Ok(Some(_)) => begin(context, header, &request).await,
    };
    match producer {
        Ok(Producer { id: producer_id, epoch: producer_epoch }) => {
            InitProducerIdResponse { producer_id, producer_epoch, ..Default::default() }
        }
        Err(error_code) => InitProducerIdResponse {
            error_code,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        },
    }
}

/// The producer begins under a transactional id, and fences whoever used it before.
async fn begin(
    context: &Context,
    header: &RequestHeader,
    request: &InitProducerIdRequest,
) -> Result<Producer, ErrorCode> {
    let was = match (request.producer_id, request.producer_epoch) {
        (0.., 0..) => Some(Producer { id: request.producer_id, epoch: request.producer_epoch }),
        (..0, ..0) => None,
        _ => return Err(ErrorCode::INVALID_REQUEST),
    };
    let (timeout_ms, fresh_id) = (request.transaction_timeout_ms, next_id(context).await?);
    let begin = Init { timeout_ms, was, fresh_id };
    let id = request.transactional_id.clone().unwrap_or_default();
    let begun = ask(context, &id, |id, reply| TransactionRequest::Init(id, begin, reply)).await;
    begun.map_err(|error| error.code(header.api_version >= FENCED_FROM))
}

/// Synod's own tools name the transaction that they abort, and do not become its producer.
async fn abort(context: &Context, request: &InitProducerIdRequest) -> Result<Producer, ErrorCode> {
    let id = request.transactional_id.clone().unwrap_or_default();
    let abort = |id, reply| TransactionRequest::Abort(id, request.synod, reply);
    ask(context, &id, abort).await.map_err(|error| error.code(true))?;
    Ok(Producer { id: -1, epoch: -1 })
}

/// An id that no producer ever had.
pub(crate) async fn next_id(context: &Context) -> Result<i64, ErrorCode> {
    let (reply, id) = answer();
    context.broker().calls().producer_id(reply);
    id.await.or(Err(ErrorCode::REQUEST_TIMED_OUT))?.map_err(|error| of_admin_error(&error))
}
