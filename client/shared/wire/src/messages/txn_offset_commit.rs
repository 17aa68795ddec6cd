//! TxnOffsetCommit: commits offsets of a consumer group with a transaction.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    TXN_OFFSET_COMMIT: TxnOffsetCommitRequest => TxnOffsetCommitResponse,
    versions 0..=5, flexible Some(3)
}

structs! {
    /// Commits offsets of a consumer group with a transaction.
    struct TxnOffsetCommitRequest {
        /// The transaction's id.
        transactional_id: Str => 0..;
        /// The group.
        group_id: Str => 0..;
        /// The producer's id.
        producer_id: i64 => 0..;
        /// The producer's epoch.
        producer_epoch: i16 => 0..;
        /// The group's generation; -1: unknown.
        generation_id: i32 => 3.., default -1;
        /// The member's id; empty: unknown.
        member_id: Str => 3..;
        /// The member's static id, if it has one.
        group_instance_id: Option<Str> => 3..;
        /// The topics.
        topics: Vec<TxnOffsetCommitRequestTopic> => 0..;
    }

    /// The offsets to commit for one topic.
    struct TxnOffsetCommitRequestTopic {
        /// The name.
        name: Str => 0..;
        /// The partitions.
        partitions: Vec<TxnOffsetCommitRequestPartition> => 0..;
    }

    /// One offset to commit.
    struct TxnOffsetCommitRequestPartition {
        /// Index of the partition.
        partition_index: i32 => 0..;
        /// The offset of the record to be consumed next.
        committed_offset: i64 => 0..;
        /// Leader epoch of the last record consumed; -1: unknown.
        committed_leader_epoch: i32 => 2.., default -1;
        /// The consumer's own remark.
        committed_metadata: Option<Str> => 0.., default Some(Str::EMPTY);
    }

    /// The answer to [`TxnOffsetCommitRequest`].
    struct TxnOffsetCommitResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// The topics.
        topics: Vec<TxnOffsetCommitResponseTopic> => 0..;
    }

    /// The outcome for one topic.
    struct TxnOffsetCommitResponseTopic {
        /// The name.
        name: Str => 0..;
        /// The partitions.
        partitions: Vec<TxnOffsetCommitResponsePartition> => 0..;
    }

    /// The outcome for one partition.
    struct TxnOffsetCommitResponsePartition {
        /// Index of the partition.
        partition_index: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
    }
}
