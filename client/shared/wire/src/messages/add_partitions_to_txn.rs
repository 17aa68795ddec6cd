//! AddPartitionsToTxn: a transaction is about to write to partitions.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    ADD_PARTITIONS_TO_TXN: AddPartitionsToTxnRequest => AddPartitionsToTxnResponse,
    versions 0..=5, flexible Some(3)
}

structs! {
    /// Says which partitions a transaction is about to write to; from version 4 on, brokers ask for
    /// several transactions at once.
    struct AddPartitionsToTxnRequest {
        /// The transactions.
        transactions: Vec<AddPartitionsToTxnTransaction> => 4..;
        /// The transaction's id.
        v3_and_below_transactional_id: Str => 0..=3;
        /// Its producer's id.
        v3_and_below_producer_id: i64 => 0..=3;
        /// The producer's epoch.
        v3_and_below_producer_epoch: i16 => 0..=3;
        /// The topics.
        v3_and_below_topics: Vec<AddPartitionsToTxnTopic> => 0..=3;
    }

    /// One transaction.
    struct AddPartitionsToTxnTransaction {
        /// Its id.
        transactional_id: Str => 4..;
        /// Its producer's id.
        producer_id: i64 => 4..;
        /// The producer's epoch.
        producer_epoch: i16 => 4..;
        /// Whether it is only asked if the partitions are in.
        verify_only: bool => 4..;
        /// The topics.
        topics: Vec<AddPartitionsToTxnTopic> => 4..;
    }

    /// Partitions of one topic.
    struct AddPartitionsToTxnTopic {
        /// The name.
        name: Str => 0..;
        /// Indexes of the partitions.
        partitions: Vec<i32> => 0..;
    }

    /// The answer to [`AddPartitionsToTxnRequest`].
    struct AddPartitionsToTxnResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong with all of it, if anything.
        error_code: ErrorCode => 4..;
        /// The transactions.
        results_by_transaction: Vec<AddPartitionsToTxnResult> => 4..;
        /// The topics.
        results_by_topic_v3_and_below: Vec<AddPartitionsToTxnTopicResult> => 0..=3;
    }

    /// One transaction.
    struct AddPartitionsToTxnResult {
        /// Its id.
        transactional_id: Str => 4..;
        /// The topics.
        topic_results: Vec<AddPartitionsToTxnTopicResult> => 4..;
        /// Our own, when it is only asked if the partitions are in: the transaction's markers will
        /// have a greater number than this, and those of earlier ones have not.
        synod: i64 => 4.., tag 21337;
    }

    /// One topic.
    struct AddPartitionsToTxnTopicResult {
        /// The name.
        name: Str => 0..;
        /// The partitions.
        results_by_partition: Vec<AddPartitionsToTxnPartitionResult> => 0..;
    }

    /// One partition.
    struct AddPartitionsToTxnPartitionResult {
        /// Its index.
        partition_index: i32 => 0..;
        /// What went wrong, if anything.
        partition_error_code: ErrorCode => 0..;
    }
}
