//! ListTransactions: asks for the transactions that a broker coordinates.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    LIST_TRANSACTIONS: ListTransactionsRequest => ListTransactionsResponse,
    versions 0..=2, flexible Some(0)
}

structs! {
    /// Asks for the transactions that a broker coordinates.
    struct ListTransactionsRequest {
        /// States wanted, as words; none: all.
        state_filters: Vec<Str> => 0..;
        /// Ids of the producers wanted; none: all.
        producer_id_filters: Vec<i64> => 0..;
        /// Only those that have been open for longer, in ms; negative: all.
        duration_filter: i64 => 1.., default -1;
        /// A regular expression for their ids; null: all.
        transactional_id_pattern: Option<Str> => 2..;
    }

    /// The answer to [`ListTransactionsRequest`].
    struct ListTransactionsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// Wanted states that the broker does not know.
        unknown_state_filters: Vec<Str> => 0..;
        /// The transactions.
        transaction_states: Vec<TransactionState> => 0..;
    }

    /// One transaction.
    struct TransactionState {
        /// Its id.
        transactional_id: Str => 0..;
        /// Its producer's id.
        producer_id: i64 => 0..;
        /// Its state, as a word.
        transaction_state: Str => 0..;
    }
}
