//! DescribeTopicPartitions: asks for the partitions of topics, page by page.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    DESCRIBE_TOPIC_PARTITIONS: DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse,
    versions 0..=0, flexible Some(0)
}

structs! {
    /// Asks for the partitions of topics, page by page.
    struct DescribeTopicPartitionsRequest {
        /// The topics; none: all.
        topics: Vec<TopicRequest> => 0..;
        /// Most partitions in the answer.
        response_partition_limit: i32 => 0.., default 2000;
        /// Where to begin.
        cursor: Option<Cursor> => 0..;
    }

    /// One topic asked about.
    struct TopicRequest {
        /// The name.
        name: Str => 0..;
    }

    /// A partition, in the order of names and indexes.
    struct Cursor {
        /// The topic.
        topic_name: Str => 0..;
        /// Index of the partition.
        partition_index: i32 => 0..;
    }

    /// The answer to [`DescribeTopicPartitionsRequest`].
    struct DescribeTopicPartitionsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// The topics.
        topics: Vec<DescribeTopicPartitionsResponseTopic> => 0..;
        /// Where the next page begins, if there is one.
        next_cursor: Option<Cursor> => 0..;
    }

    /// One topic.
    struct DescribeTopicPartitionsResponseTopic {
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// The name.
        name: Option<Str> => 0..;
        /// The id.
        topic_id: Uuid => 0..;
        /// Whether it holds state of the brokers.
        is_internal: bool => 0..;
        /// Its partitions on this page.
        partitions: Vec<DescribeTopicPartitionsResponsePartition> => 0..;
        /// What the client may do to it, as bits.
        topic_authorized_operations: i32 => 0.., default i32::MIN;
    }

    /// One partition.
    struct DescribeTopicPartitionsResponsePartition {
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// Its index.
        partition_index: i32 => 0..;
        /// Its leader, or -1.
        leader_id: i32 => 0..;
        /// The round of the leader.
        leader_epoch: i32 => 0.., default -1;
        /// Brokers that host it.
        replica_nodes: Vec<i32> => 0..;
        /// Those that are in sync.
        isr_nodes: Vec<i32> => 0..;
        /// Others that Kafka would let lead.
        eligible_leader_replicas: Option<Vec<i32>> => 0..;
        /// Those that it would have last.
        last_known_elr: Option<Vec<i32>> => 0..;
        /// Those that are down.
        offline_replicas: Vec<i32> => 0..;
    }
}
