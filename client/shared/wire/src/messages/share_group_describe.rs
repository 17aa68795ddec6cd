//! ShareGroupDescribe: describes share groups (KIP-932).

pub use super::consumer_group_describe::{Assignment, TopicPartitions};
use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    SHARE_GROUP_DESCRIBE: ShareGroupDescribeRequest => ShareGroupDescribeResponse,
    versions 1..=1, flexible Some(0)
}

structs! {
    /// Describes groups.
    struct ShareGroupDescribeRequest {
        /// The groups.
        group_ids: Vec<Str> => 1..;
        /// Whether to report the operations that the client may perform.
        include_authorized_operations: bool => 1..;
    }

    /// The response to [`ShareGroupDescribeRequest`].
    struct ShareGroupDescribeResponse {
        /// How long the client must wait because it is over quota, in ms.
        throttle_time_ms: i32 => 1..;
        /// One entry for each requested group.
        groups: Vec<DescribedGroup> => 1..;
    }

    /// One group.
    struct DescribedGroup {
        /// The error, if any.
        error_code: ErrorCode => 1..;
        /// A description of the error.
        error_message: Option<Str> => 1..;
        /// The group.
        group_id: Str => 1..;
        /// The state, such as `Stable`.
        group_state: Str => 1..;
        /// The group epoch.
        group_epoch: i32 => 1..;
        /// The group epoch for which the target assignment was computed.
        assignment_epoch: i32 => 1..;
        /// The assignor in use.
        assignor_name: Str => 1..;
        /// The members.
        members: Vec<Member> => 1..;
        /// The permitted operations, as bits; `i32::MIN` unless requested.
        authorized_operations: i32 => 1.., default i32::MIN;
    }

    /// One member.
    struct Member {
        /// The member's id.
        member_id: Str => 1..;
        /// The member's rack.
        rack_id: Option<Str> => 1..;
        /// The member's epoch.
        member_epoch: i32 => 1..;
        /// The client id.
        client_id: Str => 1..;
        /// The address of the client.
        client_host: Str => 1..;
        /// The topics that it subscribes to by name.
        subscribed_topic_names: Vec<Str> => 1..;
        /// The current assignment.
        assignment: Assignment => 1..;
    }
}
