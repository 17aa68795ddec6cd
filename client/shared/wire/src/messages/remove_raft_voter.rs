//! RemoveRaftVoter: removes a broker from the voters of the metadata quorum.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    REMOVE_RAFT_VOTER: RemoveRaftVoterRequest => RemoveRaftVoterResponse,
    versions 0..=0, flexible Some(0)
}

structs! {
    /// Has a broker no longer vote on the metadata.
    struct RemoveRaftVoterRequest {
        /// The cluster that is meant; null: any.
        cluster_id: Option<Str> => 0..;
        /// The broker.
        voter_id: i32 => 0..;
        /// Its data directory.
        voter_directory_id: Uuid => 0..;
    }

    /// The answer to [`RemoveRaftVoterRequest`].
    struct RemoveRaftVoterResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
    }
}
