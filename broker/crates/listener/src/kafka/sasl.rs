//! SaslHandshake and SaslAuthenticate. Both fail with ILLEGAL_SASL_STATE, as on a Kafka listener
//! without SASL.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use super::call::{Call, Response};
use crate::close::Close;

pub(super) fn handshake(call: &Call) -> Result<Response, Close> {
    let _: SaslHandshakeRequest<'_> = call.decode()?;
    Ok(call.reply(&SaslHandshakeResponse {
        error_code: call.code(ErrorCode::IllegalSaslState),
        mechanisms: Vec::new(),
    }))
}

pub(super) fn authenticate(call: &Call) -> Result<Response, Close> {
    let _: SaslAuthenticateRequest<'_> = call.decode()?;
    Ok(call.reply(&SaslAuthenticateResponse {
        error_code: call.code(ErrorCode::IllegalSaslState),
        error_message: Some(
            "SASL is not enabled: connect without SASL (security.protocol=PLAINTEXT)",
        ),
        ..Default::default()
    }))
}
