//! SaslHandshake: selects the SASL mechanism.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    SASL_HANDSHAKE: SaslHandshakeRequest => SaslHandshakeResponse,
    versions 0..=1, flexible None
}

structs! {
    /// Names a mechanism. After version 0 the tokens travel bare, after 1 in SaslAuthenticate.
    struct SaslHandshakeRequest {
        /// Such as `SCRAM-SHA-512`.
        mechanism: Str => 0..;
    }

    /// The answer to [`SaslHandshakeRequest`].
    struct SaslHandshakeResponse {
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// The mechanisms that the listener has.
        mechanisms: Vec<Str> => 0..;
    }
}
