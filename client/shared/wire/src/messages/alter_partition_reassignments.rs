//! AlterPartitionReassignments: starts or cancels partition reassignments.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    ALTER_PARTITION_REASSIGNMENTS: AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse,
    versions 0..=1, flexible Some(0)
}

structs! {
    /// Gives partitions other replicas.
    struct AlterPartitionReassignmentsRequest {
        /// How long the broker may take, in ms.
        timeout_ms: i32 => 0.., default 60000;
        /// Whether a partition may get more or fewer replicas than it has.
        allow_replication_factor_change: bool => 1.., default true;
        /// The topics.
        topics: Vec<ReassignableTopic> => 0..;
    }

    /// Partitions of one topic.
    struct ReassignableTopic {
        /// The name.
        name: Str => 0..;
        /// The partitions.
        partitions: Vec<ReassignablePartition> => 0..;
    }

    /// One partition.
    struct ReassignablePartition {
        /// Its index.
        partition_index: i32 => 0..;
        /// The brokers that are to host it, the preferred leader first; null: take back what is
        /// in progress.
        replicas: Option<Vec<i32>> => 0..;
    }

    /// The answer to [`AlterPartitionReassignmentsRequest`].
    struct AlterPartitionReassignmentsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What the request said about it.
        allow_replication_factor_change: bool => 1.., default true;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// What became of each topic.
        responses: Vec<ReassignableTopicResponse> => 0..;
    }

    /// What became of the partitions of one topic.
    struct ReassignableTopicResponse {
        /// The name.
        name: Str => 0..;
        /// The partitions.
        partitions: Vec<ReassignablePartitionResponse> => 0..;
    }

    /// What became of one partition.
    struct ReassignablePartitionResponse {
        /// Its index.
        partition_index: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
    }
}
