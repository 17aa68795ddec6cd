//! DescribeProducers: lists the active producers of partitions.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    DESCRIBE_PRODUCERS: DescribeProducersRequest => DescribeProducersResponse,
    versions 0..=0, flexible Some(0)
}

structs! {
    /// Asks which producers partitions remember.
    struct DescribeProducersRequest {
        /// The topics.
        topics: Vec<TopicRequest> => 0..;
    }

    /// One topic asked about.
    struct TopicRequest {
        /// The name.
        name: Str => 0..;
        /// Indexes of the partitions.
        partition_indexes: Vec<i32> => 0..;
    }

    /// The answer to [`DescribeProducersRequest`].
    struct DescribeProducersResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// The topics.
        topics: Vec<TopicResponse> => 0..;
    }

    /// One topic.
    struct TopicResponse {
        /// The name.
        name: Str => 0..;
        /// The partitions.
        partitions: Vec<PartitionResponse> => 0..;
    }

    /// One partition.
    struct PartitionResponse {
        /// Index of the partition.
        partition_index: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// The producers.
        active_producers: Vec<ProducerState> => 0..;
    }

    /// One producer.
    struct ProducerState {
        /// Its id.
        producer_id: i64 => 0..;
        /// Its epoch.
        producer_epoch: i32 => 0..;
        /// Sequence number of its newest record; -1: none.
        last_sequence: i32 => 0.., default -1;
        /// Greatest timestamp of its newest batch; -1: none.
        last_timestamp: i64 => 0.., default -1;
        /// Epoch of the coordinator that ended its last transaction.
        coordinator_epoch: i32 => 0..;
        /// Where its open transaction begins; -1: there is none.
        current_txn_start_offset: i64 => 0.., default -1;
    }
}
