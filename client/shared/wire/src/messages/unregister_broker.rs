//! UnregisterBroker: takes a broker out of the cluster.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    UNREGISTER_BROKER: UnregisterBrokerRequest => UnregisterBrokerResponse,
    versions 0..=0, flexible Some(0)
}

structs! {
    /// Takes a broker out of the cluster.
    struct UnregisterBrokerRequest {
        /// The broker.
        broker_id: i32 => 0..;
    }

    /// The answer to [`UnregisterBrokerRequest`].
    struct UnregisterBrokerResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
    }
}
