//! AddRaftVoter: adds a broker to the voters of the metadata quorum.

use super::describe_quorum::Listener;
use crate::schema::{api, structs};
use crate::{ErrorCode, Str, Uuid};

api! {
    ADD_RAFT_VOTER: AddRaftVoterRequest => AddRaftVoterResponse,
    versions 0..=1, flexible Some(0)
}

structs! {
    /// Has a broker vote on the metadata.
    struct AddRaftVoterRequest {
        /// The cluster that is meant; null: any.
        cluster_id: Option<Str> => 0..;
        /// How long the broker may take, in ms.
        timeout_ms: i32 => 0..;
        /// The broker.
        voter_id: i32 => 0..;
        /// Its data directory.
        voter_directory_id: Uuid => 0..;
        /// Where other brokers reach it.
        listeners: Vec<Listener> => 0..;
        /// Answer only when it votes.
        ack_when_committed: bool => 1.., default true;
    }

    /// The answer to [`AddRaftVoterRequest`].
    struct AddRaftVoterResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
    }
}
