//! DescribeTransactions: reports the state of transactions.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    DESCRIBE_TRANSACTIONS: DescribeTransactionsRequest => DescribeTransactionsResponse,
    versions 0..=0, flexible Some(0)
}

structs! {
    /// Asks how transactions stand.
    struct DescribeTransactionsRequest {
        /// Their ids.
        transactional_ids: Vec<Str> => 0..;
    }

    /// The answer to [`DescribeTransactionsRequest`].
    struct DescribeTransactionsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// The transactions.
        transaction_states: Vec<TransactionState> => 0..;
    }

    /// One transaction.
    struct TransactionState {
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// Its id.
        transactional_id: Str => 0..;
        /// Its state, as a word.
        transaction_state: Str => 0..;
        /// How long it may stay open, in ms.
        transaction_timeout_ms: i32 => 0..;
        /// When it began, in ms since 1970; -1: it is not open.
        transaction_start_time_ms: i64 => 0..;
        /// Its producer's id.
        producer_id: i64 => 0..;
        /// The producer's epoch.
        producer_epoch: i16 => 0..;
        /// The topics that it wrote to.
        topics: Vec<TopicData> => 0..;
    }

    /// Partitions of one topic.
    struct TopicData {
        /// The name.
        topic: Str => 0..;
        /// Indexes of the partitions.
        partitions: Vec<i32> => 0..;
    }
}
