//! ShareGroupHeartbeat: joins a share group (KIP-932), and stays in it.

pub use super::consumer_group_heartbeat::{Assignment, TopicPartitions};
use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    SHARE_GROUP_HEARTBEAT: ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse,
    versions 1..=1, flexible Some(0)
}

structs! {
    /// Joins a share group, stays in it or leaves it.
    struct ShareGroupHeartbeatRequest {
        /// The group.
        group_id: Str => 1..;
        /// The member's id, chosen by the client.
        member_id: Str => 1..;
        /// The member's epoch; 0 joins, -1 leaves.
        member_epoch: i32 => 1..;
        /// The member's rack; null: unchanged.
        rack_id: Option<Str> => 1..;
        /// The topics that it subscribes to; null: unchanged.
        subscribed_topic_names: Option<Vec<Str>> => 1..;
    }

    /// The response to [`ShareGroupHeartbeatRequest`].
    struct ShareGroupHeartbeatResponse {
        /// How long the client must wait because it is over quota, in ms.
        throttle_time_ms: i32 => 1..;
        /// The error, if any.
        error_code: ErrorCode => 1..;
        /// A description of the error.
        error_message: Option<Str> => 1..;
        /// The member's id.
        member_id: Option<Str> => 1..;
        /// The member's epoch.
        member_epoch: i32 => 1..;
        /// Time until the next heartbeat, in ms.
        heartbeat_interval_ms: i32 => 1..;
        /// The partitions to fetch from; null: unchanged.
        assignment: Option<Assignment> => 1..;
    }
}
