//! ShareAcknowledge: acknowledges records that a member of a share group has acquired.

pub use super::share_fetch::{
    AcknowledgementBatch, FetchPartition as AcknowledgePartition, FetchTopic as AcknowledgeTopic,
    LeaderIdAndEpoch, NodeEndpoint,
};
use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    SHARE_ACKNOWLEDGE: ShareAcknowledgeRequest => ShareAcknowledgeResponse,
    versions 1..=2, flexible Some(0)
}

structs! {
    /// Acknowledges records.
    struct ShareAcknowledgeRequest {
        /// The group.
        group_id: Option<Str> => 1..;
        /// The member's id.
        member_id: Option<Str> => 1..;
        /// Number of the request within the share session; -1 closes it.
        share_session_epoch: i32 => 1..;
        /// Whether the acknowledgements include renewals.
        is_renew_ack: bool => 2..;
        /// The acknowledgements, by topic.
        topics: Vec<AcknowledgeTopic> => 1..;
    }

    /// The response to [`ShareAcknowledgeRequest`].
    struct ShareAcknowledgeResponse {
        /// How long the client must wait because it is over quota, in ms.
        throttle_time_ms: i32 => 1..;
        /// The error, if any.
        error_code: ErrorCode => 1..;
        /// A description of the error.
        error_message: Option<Str> => 1..;
        /// How long acquired records stay locked, in ms.
        acquisition_lock_timeout_ms: i32 => 2..;
        /// The results, by topic.
        responses: Vec<ShareAcknowledgeTopicResponse> => 1..;
        /// Addresses of the leaders named in the partitions.
        node_endpoints: Vec<NodeEndpoint> => 1..;
    }

    /// The results for one topic.
    struct ShareAcknowledgeTopicResponse {
        /// Id of the topic.
        topic_id: Uuid => 1..;
        /// The partitions.
        partitions: Vec<PartitionData> => 1..;
    }

    /// The result for one partition.
    struct PartitionData {
        /// Index of the partition.
        partition_index: i32 => 1..;
        /// The error, if any.
        error_code: ErrorCode => 1..;
        /// A description of the error.
        error_message: Option<Str> => 1..;
        /// The new leader, if the error says that it changed.
        current_leader: LeaderIdAndEpoch => 1..;
    }
}
