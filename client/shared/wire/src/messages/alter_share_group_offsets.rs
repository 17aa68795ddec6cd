//! AlterShareGroupOffsets: sets the start offsets of an empty share group.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    ALTER_SHARE_GROUP_OFFSETS: AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse,
    versions 0..=0, flexible Some(0)
}

structs! {
    /// Sets start offsets.
    struct AlterShareGroupOffsetsRequest {
        /// The group.
        group_id: Str => 0..;
        /// The topics.
        topics: Vec<AlterShareGroupOffsetsRequestTopic> => 0..;
    }

    /// The new start offsets of one topic.
    struct AlterShareGroupOffsetsRequestTopic {
        /// Name of the topic.
        topic_name: Str => 0..;
        /// The partitions.
        partitions: Vec<AlterShareGroupOffsetsRequestPartition> => 0..;
    }

    /// The new start offset of one partition.
    struct AlterShareGroupOffsetsRequestPartition {
        /// Index of the partition.
        partition_index: i32 => 0..;
        /// First offset to deliver.
        start_offset: i64 => 0..;
    }

    /// The response to [`AlterShareGroupOffsetsRequest`].
    struct AlterShareGroupOffsetsResponse {
        /// How long the client must wait because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// The error, if any.
        error_code: ErrorCode => 0..;
        /// A description of the error.
        error_message: Option<Str> => 0..;
        /// The results, by topic.
        responses: Vec<AlterShareGroupOffsetsResponseTopic> => 0..;
    }

    /// The results for one topic.
    struct AlterShareGroupOffsetsResponseTopic {
        /// Name of the topic.
        topic_name: Str => 0..;
        /// Id of the topic.
        topic_id: Uuid => 0..;
        /// The partitions.
        partitions: Vec<AlterShareGroupOffsetsResponsePartition> => 0..;
    }

    /// The result for one partition.
    struct AlterShareGroupOffsetsResponsePartition {
        /// Index of the partition.
        partition_index: i32 => 0..;
        /// The error, if any.
        error_code: ErrorCode => 0..;
        /// A description of the error.
        error_message: Option<Str> => 0..;
    }
}
