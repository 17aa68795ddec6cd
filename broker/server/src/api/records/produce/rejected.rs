//! Batches that are rejected before they reach their shard.

use synod_log::batch::BatchHeader;
use synod_replica::partition::{AppendError, PartitionView};
use synod_wire::ErrorCode;

use crate::context::Context;

/// Keeps the producer's later batches from overtaking one that it will retry after `code`.
pub(super) fn note_rejection(
    context: &Context,
    view: Option<&PartitionView>,
    header: &BatchHeader,
    code: ErrorCode,
) {
    if header.producer_id().is_none() {
        return;
    }
    let error = match code {
        ErrorCode::NOT_ENOUGH_REPLICAS => AppendError::NotEnoughReplicas,
        _ => AppendError::NotReady,
    };
    match view {
        Some(view) if !code.is_retriable() => view.note_failure(header),
        None if !code.is_retriable() => {}
        Some(view) => view.note_rejection(header, context.number(), error),
        // The partition may be hosted here by the time that the next batch arrives.
        None => context.note_unhosted_batch(),
    }
}
