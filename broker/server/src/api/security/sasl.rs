//! SaslHandshake (17) and SaslAuthenticate (36) when no authentication is expected.
//! `clients::login` handles authentication itself.

use synod_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use synod_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use synod_wire::{ErrorCode, RequestHeader};

use crate::context::Context;

pub(crate) async fn handshake(
    _: &Context,
    _: &RequestHeader,
    _: SaslHandshakeRequest,
) -> SaslHandshakeResponse {
    SaslHandshakeResponse { error_code: ErrorCode::ILLEGAL_SASL_STATE, mechanisms: Vec::new() }
}

pub(crate) async fn authenticate(
    _: &Context,
    _: &RequestHeader,
    _: SaslAuthenticateRequest,
) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::ILLEGAL_SASL_STATE,
        error_message: Some("This connection does not expect a SASL request.".into()),
        ..Default::default()
    }
}
