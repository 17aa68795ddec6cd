//! DescribeQuorum: reports the state of the metadata quorum.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    DESCRIBE_QUORUM: DescribeQuorumRequest => DescribeQuorumResponse,
    versions 0..=2, flexible Some(0)
}

structs! {
    /// Asks how the metadata group stands.
    struct DescribeQuorumRequest {
        /// The topics: only the metadata group's own has an answer.
        topics: Vec<TopicRequest> => 0..;
    }

    /// One topic asked about.
    struct TopicRequest {
        /// The name.
        topic_name: Str => 0..;
        /// The partitions.
        partitions: Vec<PartitionRequest> => 0..;
    }

    /// One partition asked about.
    struct PartitionRequest {
        /// Index of the partition.
        partition_index: i32 => 0..;
    }

    /// The answer to [`DescribeQuorumRequest`].
    struct DescribeQuorumResponse {
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 2..;
        /// The topics.
        topics: Vec<TopicResponse> => 0..;
        /// Where the replicas can be reached.
        nodes: Vec<Node> => 2..;
    }

    /// One topic.
    struct TopicResponse {
        /// The name.
        topic_name: Str => 0..;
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
        error_message: Option<Str> => 2..;
        /// The leader; -1: none.
        leader_id: i32 => 0..;
        /// The leader's epoch.
        leader_epoch: i32 => 0..;
        /// First offset that is not decided.
        high_watermark: i64 => 0..;
        /// Replicas that vote.
        current_voters: Vec<ReplicaState> => 0..;
        /// Replicas that only follow.
        observers: Vec<ReplicaState> => 0..;
    }

    /// How far one replica is.
    struct ReplicaState {
        /// The replica's broker.
        replica_id: i32 => 0..;
        /// Id of its data directory; zero: not told.
        replica_directory_id: Uuid => 2..;
        /// End of its log; -1: not known.
        log_end_offset: i64 => 0..;
        /// When the leader heard from it last, in ms since 1970; -1: not known.
        last_fetch_timestamp: i64 => 1.., default -1;
        /// When it last had all that the leader had, in ms since 1970; -1: not known.
        last_caught_up_timestamp: i64 => 1.., default -1;
    }

    /// One replica's broker.
    struct Node {
        /// The broker.
        node_id: i32 => 2..;
        /// Its addresses.
        listeners: Vec<Listener> => 2..;
    }

    /// One address.
    struct Listener {
        /// What the address is for.
        name: Str => 0..;
        /// Name or address to connect to.
        host: Str => 0..;
        /// Port to connect to.
        port: u16 => 0..;
    }
}
