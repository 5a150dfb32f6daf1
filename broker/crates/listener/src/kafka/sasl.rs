//! SaslHandshake and SaslAuthenticate. Both fail with ILLEGAL_SASL_STATE, as on a Kafka listener
//! without SASL.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use super::context::{RequestContext, Response};
use crate::close::CloseReason;

pub(super) fn handshake(context: &RequestContext) -> Result<Response, CloseReason> {
    let _: SaslHandshakeRequest<'_> = context.decode()?;
    Ok(context.reply(&SaslHandshakeResponse {
        error_code: context.record_error(ErrorCode::IllegalSaslState),
        mechanisms: Vec::new(),
    }))
}

pub(super) fn authenticate(context: &RequestContext) -> Result<Response, CloseReason> {
    let _: SaslAuthenticateRequest<'_> = context.decode()?;
    Ok(context.reply(&SaslAuthenticateResponse {
        error_code: context.record_error(ErrorCode::IllegalSaslState),
        error_message: Some(
            "SASL is not enabled: connect without SASL (security.protocol=PLAINTEXT)",
        ),
        ..Default::default()
    }))
}
