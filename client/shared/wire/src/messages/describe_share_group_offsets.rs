//! DescribeShareGroupOffsets: reports the start offsets and lag of share groups.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    DESCRIBE_SHARE_GROUP_OFFSETS: DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse,
    versions 0..=1, flexible Some(0)
}

structs! {
    /// Describes the start offsets of share groups.
    struct DescribeShareGroupOffsetsRequest {
        /// The groups.
        groups: Vec<DescribeShareGroupOffsetsRequestGroup> => 0..;
    }

    /// One group to describe.
    struct DescribeShareGroupOffsetsRequestGroup {
        /// The group.
        group_id: Str => 0..;
        /// The topics; null: all that the group has state for.
        topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic>> => 0..;
    }

    /// One topic to describe.
    struct DescribeShareGroupOffsetsRequestTopic {
        /// Name of the topic.
        topic_name: Str => 0..;
        /// Indexes of the partitions.
        partitions: Vec<i32> => 0..;
    }

    /// The response to [`DescribeShareGroupOffsetsRequest`].
    struct DescribeShareGroupOffsetsResponse {
        /// How long the client must wait because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// One entry for each requested group.
        groups: Vec<DescribeShareGroupOffsetsResponseGroup> => 0..;
    }

    /// The results for one group.
    struct DescribeShareGroupOffsetsResponseGroup {
        /// The group.
        group_id: Str => 0..;
        /// The topics.
        topics: Vec<DescribeShareGroupOffsetsResponseTopic> => 0..;
        /// The error, if any.
        error_code: ErrorCode => 0..;
        /// A description of the error.
        error_message: Option<Str> => 0..;
    }

    /// The results for one topic.
    struct DescribeShareGroupOffsetsResponseTopic {
        /// Name of the topic.
        topic_name: Str => 0..;
        /// Id of the topic.
        topic_id: Uuid => 0..;
        /// The partitions.
        partitions: Vec<DescribeShareGroupOffsetsResponsePartition> => 0..;
    }

    /// The result for one partition.
    struct DescribeShareGroupOffsetsResponsePartition {
        /// Index of the partition.
        partition_index: i32 => 0..;
        /// First offset that the group has not finished; -1: none yet.
        start_offset: i64 => 0..;
        /// The leader epoch.
        leader_epoch: i32 => 0..;
        /// Number of records that the group has not finished; -1: unknown.
        lag: i64 => 1.., default -1;
        /// The error, if any.
        error_code: ErrorCode => 0..;
        /// A description of the error.
        error_message: Option<Str> => 0..;
        /// Synod's own: the numbers of records that are in flight, retrying, being archived and
        /// dead, and the error code of the dead-letter topic.
        synod: Vec<i64> => 1.., tag 21337;
    }
}
