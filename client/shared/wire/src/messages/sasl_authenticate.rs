//! SaslAuthenticate: one step of an authentication.

use bytes::Bytes;

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    SASL_AUTHENTICATE: SaslAuthenticateRequest => SaslAuthenticateResponse,
    versions 0..=2, flexible Some(2)
}

structs! {
    /// Carries a token of the client.
    struct SaslAuthenticateRequest {
        /// As the mechanism defines it.
        auth_bytes: Bytes => 0..;
    }

    /// The answer to [`SaslAuthenticateRequest`].
    struct SaslAuthenticateResponse {
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// The broker's token.
        auth_bytes: Bytes => 0..;
        /// Within how many ms the client has to authenticate again; 0: never.
        session_lifetime_ms: i64 => 1..;
    }
}
