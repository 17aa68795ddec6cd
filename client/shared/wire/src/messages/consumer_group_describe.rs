//! ConsumerGroupDescribe: describes groups of the consumer protocol (KIP-848).

use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    CONSUMER_GROUP_DESCRIBE: ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse,
    versions 0..=1, flexible Some(0)
}

structs! {
    /// Describes groups.
    struct ConsumerGroupDescribeRequest {
        /// The groups.
        group_ids: Vec<Str> => 0..;
        /// Whether to report the operations that the client may perform.
        include_authorized_operations: bool => 0..;
    }

    /// The response to [`ConsumerGroupDescribeRequest`].
    struct ConsumerGroupDescribeResponse {
        /// How long the client must wait because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// One entry for each requested group.
        groups: Vec<DescribedGroup> => 0..;
    }

    /// One group.
    struct DescribedGroup {
        /// The error, if any.
        error_code: ErrorCode => 0..;
        /// A description of the error.
        error_message: Option<Str> => 0..;
        /// The group.
        group_id: Str => 0..;
        /// The state, such as `Stable`.
        group_state: Str => 0..;
        /// The group epoch.
        group_epoch: i32 => 0..;
        /// The group epoch for which the target assignment was computed.
        assignment_epoch: i32 => 0..;
        /// The assignor in use.
        assignor_name: Str => 0..;
        /// The members.
        members: Vec<Member> => 0..;
        /// The permitted operations, as bits; `i32::MIN` unless requested.
        authorized_operations: i32 => 0.., default i32::MIN;
    }

    /// One member.
    struct Member {
        /// The member's id.
        member_id: Str => 0..;
        /// The member's static id, if it has one.
        instance_id: Option<Str> => 0..;
        /// The member's rack.
        rack_id: Option<Str> => 0..;
        /// The member's epoch.
        member_epoch: i32 => 0..;
        /// The client id.
        client_id: Str => 0..;
        /// The address of the client.
        client_host: Str => 0..;
        /// The topics that it subscribes to by name.
        subscribed_topic_names: Vec<Str> => 0..;
        /// The regular expression that it subscribes to.
        subscribed_topic_regex: Option<Str> => 0..;
        /// The current assignment.
        assignment: Assignment => 0..;
        /// The assignment that it converges to.
        target_assignment: Assignment => 0..;
        /// 0: classic protocol; 1: consumer protocol; -1: unknown.
        member_type: i8 => 1.., default -1;
    }

    /// The partitions of a member.
    struct Assignment {
        /// The partitions, by topic.
        topic_partitions: Vec<TopicPartitions> => 0..;
    }

    /// Partitions of one topic.
    struct TopicPartitions {
        /// Id of the topic.
        topic_id: Uuid => 0..;
        /// Name of the topic.
        topic_name: Str => 0..;
        /// Indexes of the partitions.
        partitions: Vec<i32> => 0..;
    }
}
