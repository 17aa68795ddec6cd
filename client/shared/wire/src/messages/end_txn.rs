//! EndTxn: commits or aborts a transaction.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    END_TXN: EndTxnRequest => EndTxnResponse,
    versions 0..=5, flexible Some(3)
}

structs! {
    /// Commits or aborts a transaction.
    struct EndTxnRequest {
        /// The transaction's id.
        transactional_id: Str => 0..;
        /// Its producer's id.
        producer_id: i64 => 0..;
        /// The producer's epoch.
        producer_epoch: i16 => 0..;
        /// Whether to commit it.
        committed: bool => 0..;
    }

    /// The answer to [`EndTxnRequest`].
    struct EndTxnResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// The producer id for the next transaction.
        producer_id: i64 => 5.., default -1;
        /// The epoch for the next transaction.
        producer_epoch: i16 => 5.., default -1;
    }
}
