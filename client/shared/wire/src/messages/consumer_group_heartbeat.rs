//! ConsumerGroupHeartbeat: joins a group of the newer protocol (KIP-848), and stays in it.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    CONSUMER_GROUP_HEARTBEAT: ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse,
    versions 0..=1, flexible Some(0)
}

structs! {
    /// Joins a group, stays in it or leaves it.
    struct ConsumerGroupHeartbeatRequest {
        /// The group.
        group_id: Str => 0..;
        /// The member's id.
        member_id: Str => 0..;
        /// The member's epoch; 0 joins, -1 leaves.
        member_epoch: i32 => 0..;
        /// The member's static id, if it has one.
        instance_id: Option<Str> => 0..;
        /// The member's failure domain.
        rack_id: Option<Str> => 0..;
        /// How long the member may take to give up partitions, in ms; -1: as before.
        rebalance_timeout_ms: i32 => 0.., default -1;
        /// The topics that it subscribes to; null: as before.
        subscribed_topic_names: Option<Vec<Str>> => 0..;
        /// A regular expression for more of them; null: as before.
        subscribed_topic_regex: Option<Str> => 1..;
        /// The assignor that it prefers; null: as before.
        server_assignor: Option<Str> => 0..;
        /// The partitions that it owns; null: as before.
        topic_partitions: Option<Vec<TopicPartitions>> => 0..;
    }

    /// Partitions of one topic.
    struct TopicPartitions {
        /// The topic.
        topic_id: Uuid => 0..;
        /// Indexes of the partitions.
        partitions: Vec<i32> => 0..;
    }

    /// The answer to [`ConsumerGroupHeartbeatRequest`].
    struct ConsumerGroupHeartbeatResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// The member's id.
        member_id: Option<Str> => 0..;
        /// The member's epoch.
        member_epoch: i32 => 0..;
        /// Time until the next heartbeat, in ms.
        heartbeat_interval_ms: i32 => 0..;
        /// What the member is to own; null: as before.
        assignment: Option<Assignment> => 0..;
    }

    /// What a member is to own.
    struct Assignment {
        /// The partitions.
        topic_partitions: Vec<TopicPartitions> => 0..;
    }
}
