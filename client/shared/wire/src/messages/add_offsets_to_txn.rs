//! AddOffsetsToTxn: a transaction is about to commit offsets of a group.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    ADD_OFFSETS_TO_TXN: AddOffsetsToTxnRequest => AddOffsetsToTxnResponse,
    versions 0..=4, flexible Some(3)
}

structs! {
    /// Says that a transaction is about to commit offsets of a group.
    struct AddOffsetsToTxnRequest {
        /// The transaction's id.
        transactional_id: Str => 0..;
        /// Its producer's id.
        producer_id: i64 => 0..;
        /// The producer's epoch.
        producer_epoch: i16 => 0..;
        /// The group.
        group_id: Str => 0..;
    }

    /// The answer to [`AddOffsetsToTxnRequest`].
    struct AddOffsetsToTxnResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
    }
}
