//! DeleteShareGroupOffsets: deletes the state of topics from an empty share group.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    DELETE_SHARE_GROUP_OFFSETS: DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse,
    versions 0..=0, flexible Some(0)
}

structs! {
    /// Deletes the state of topics.
    struct DeleteShareGroupOffsetsRequest {
        /// The group.
        group_id: Str => 0..;
        /// The topics.
        topics: Vec<DeleteShareGroupOffsetsRequestTopic> => 0..;
    }

    /// One topic whose state is to be deleted.
    struct DeleteShareGroupOffsetsRequestTopic {
        /// Name of the topic.
        topic_name: Str => 0..;
    }

    /// The response to [`DeleteShareGroupOffsetsRequest`].
    struct DeleteShareGroupOffsetsResponse {
        /// How long the client must wait because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// The error, if any.
        error_code: ErrorCode => 0..;
        /// A description of the error.
        error_message: Option<Str> => 0..;
        /// The results, by topic.
        responses: Vec<DeleteShareGroupOffsetsResponseTopic> => 0..;
    }

    /// The result for one topic.
    struct DeleteShareGroupOffsetsResponseTopic {
        /// Name of the topic.
        topic_name: Str => 0..;
        /// Id of the topic.
        topic_id: Uuid => 0..;
        /// The error, if any.
        error_code: ErrorCode => 0..;
        /// A description of the error.
        error_message: Option<Str> => 0..;
    }
}
