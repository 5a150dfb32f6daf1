//! SaslHandshake and SaslAuthenticate. Both fail with ILLEGAL_SASL_STATE, as on a Kafka listener
//! without SASL.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use super::call::{RequestContext, Response};
use crate::close::CloseReason;

pub(super) fn handshake(call: &RequestContext) -> Result<Response, CloseReason> {
    let _: SaslHandshakeRequest<'_> = call.decode()?;
    Ok(call.reply(&SaslHandshakeResponse {
        error_code: call.record_error(ErrorCode::IllegalSaslState),
        mechanisms: Vec::new(),
    }))
}

pub(super) fn authenticate(call: &RequestContext) -> Result<Response, CloseReason> {
    let _: SaslAuthenticateRequest<'_> = call.decode()?;
    Ok(call.reply(&SaslAuthenticateResponse {
        error_code: call.record_error(ErrorCode::IllegalSaslState),
        error_message: Some(
            "SASL is not enabled: connect without SASL (security.protocol=PLAINTEXT)",
        ),
        ..Default::default()
    }))
}
