//! ShareFetch: acquires records for a member of a share group, and acknowledges earlier ones.

use crate::schema::{api, structs};
use crate::{ErrorCode, Records, Str, Uuid};

api! {
    SHARE_FETCH: ShareFetchRequest => ShareFetchResponse,
    versions 1..=2, flexible Some(0)
}

structs! {
    /// Acknowledges records and acquires more.
    struct ShareFetchRequest {
        /// The group.
        group_id: Option<Str> => 1..;
        /// The member's id.
        member_id: Option<Str> => 1..;
        /// Number of the request within the share session; 0 opens it, -1 closes it.
        share_session_epoch: i32 => 1..;
        /// How long to wait for `min_bytes`.
        max_wait_ms: i32 => 1..;
        /// Respond as soon as this many bytes are available.
        min_bytes: i32 => 1..;
        /// Bytes to return at most; one batch is returned even if larger.
        max_bytes: i32 => 1.., default i32::MAX;
        /// Records to acquire at most; see `share_acquire_mode`.
        max_records: i32 => 1..;
        /// Preferred number of records in a range of acquired records.
        batch_size: i32 => 1..;
        /// 0: `max_records` is rounded up to whole batches; 1: it is exact.
        share_acquire_mode: i8 => 2..;
        /// Whether the acknowledgements include renewals.
        is_renew_ack: bool => 2..;
        /// Partitions to add to the session, or with acknowledgements.
        topics: Vec<FetchTopic> => 1..;
        /// Partitions to remove from the session.
        forgotten_topics_data: Vec<ForgottenTopic> => 1..;
    }

    /// Partitions of one topic.
    struct FetchTopic {
        /// Id of the topic.
        topic_id: Uuid => 1..;
        /// The partitions.
        partitions: Vec<FetchPartition> => 1..;
    }

    /// One partition and its acknowledgements.
    struct FetchPartition {
        /// Index of the partition.
        partition_index: i32 => 1..;
        /// Ranges in ascending order, without overlap.
        acknowledgement_batches: Vec<AcknowledgementBatch> => 1..;
    }

    /// Acknowledges a range of offsets.
    struct AcknowledgementBatch {
        /// First offset of the range.
        first_offset: i64 => 1..;
        /// Last offset of the range, inclusive.
        last_offset: i64 => 1..;
        /// One for the range or one per offset: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
        acknowledge_types: Vec<i8> => 1..;
    }

    /// Partitions of one topic to remove from the session.
    struct ForgottenTopic {
        /// Id of the topic.
        topic_id: Uuid => 1..;
        /// Indexes of the partitions.
        partitions: Vec<i32> => 1..;
    }

    /// The response to [`ShareFetchRequest`].
    struct ShareFetchResponse {
        /// How long the client must wait because it is over quota, in ms.
        throttle_time_ms: i32 => 1..;
        /// The error, if any.
        error_code: ErrorCode => 1..;
        /// A description of the error.
        error_message: Option<Str> => 1..;
        /// How long acquired records stay locked, in ms.
        acquisition_lock_timeout_ms: i32 => 1..;
        /// The results, by topic.
        responses: Vec<ShareFetchableTopicResponse> => 1..;
        /// Addresses of the leaders named in the partitions.
        node_endpoints: Vec<NodeEndpoint> => 1..;
    }

    /// The results for one topic.
    struct ShareFetchableTopicResponse {
        /// Id of the topic.
        topic_id: Uuid => 1..;
        /// The partitions.
        partitions: Vec<PartitionData> => 1..;
    }

    /// The result for one partition.
    struct PartitionData {
        /// Index of the partition.
        partition_index: i32 => 1..;
        /// The error of the fetch, if any.
        error_code: ErrorCode => 1..;
        /// A description of the error.
        error_message: Option<Str> => 1..;
        /// The error of the acknowledgements, if any.
        acknowledge_error_code: ErrorCode => 1..;
        /// A description of that error.
        acknowledge_error_message: Option<Str> => 1..;
        /// The new leader, if the error says that it changed.
        current_leader: LeaderIdAndEpoch => 1..;
        /// Whole record batches, which may include records that were not acquired.
        records: Records => 1..;
        /// The ranges that were acquired, in ascending order.
        acquired_records: Vec<AcquiredRecords> => 1..;
    }

    /// The leader of a partition. Unlike in Fetch, both fields default to 0.
    struct LeaderIdAndEpoch {
        /// Broker id of the leader; -1: unknown.
        leader_id: i32 => 1..;
        /// The leader epoch.
        leader_epoch: i32 => 1..;
    }

    /// A range of acquired offsets.
    struct AcquiredRecords {
        /// First offset of the range.
        first_offset: i64 => 1..;
        /// Last offset of the range, inclusive.
        last_offset: i64 => 1..;
        /// How often these records have been delivered, this time included.
        delivery_count: i16 => 1..;
    }

    /// The address of a broker.
    struct NodeEndpoint {
        /// The broker's id.
        node_id: i32 => 1..;
        /// Name or address to connect to.
        host: Str => 1..;
        /// Port to connect to.
        port: i32 => 1..;
        /// The broker's rack.
        rack: Option<Str> => 1..;
    }
}
