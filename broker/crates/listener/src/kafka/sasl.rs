//! SaslHandshake and SaslAuthenticate (KIP-43, KIP-152, KIP-368). The connection
//! reads no further request meanwhile.

use std::rc::Rc;

use bytes::Bytes;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use super::connection::Connection;
use super::context::{RequestContext, Response};
use super::framing::KafkaFraming;
use super::responses::Answered;
use crate::authentication::AuthenticationError;
use crate::close::CloseReason;
use crate::flow::InFlight;
use crate::frame_buffer::FrameBuffer;
use crate::receiver::Receiver;

/// Clients send one or two before they log in.
const MAX_API_VERSIONS_BEFORE_LOGIN: u8 = 8;

pub(super) fn is_sasl(api: KafkaApi) -> bool {
    matches!(api, KafkaApi::SaslHandshake | KafkaApi::SaslAuthenticate)
}

/// Checks that the connection's login allows a request.
#[inline]
pub(super) fn admit(connection: &Connection, api: KafkaApi) -> Result<(), CloseReason> {
    let authenticator = &connection.authenticator;
    match api {
        KafkaApi::ApiVersions if authenticator.frame_limit().is_some() => {
            let count = &connection.api_versions_before_login;
            if count.replace(count.get() + 1) < MAX_API_VERSIONS_BEFORE_LOGIN {
                return Ok(());
            }
            Err(authenticator.reject(AuthenticationError::OutOfOrder(
                "the client repeats ApiVersions instead of logging in",
            )))
        }
        KafkaApi::ApiVersions | KafkaApi::SaslHandshake | KafkaApi::SaslAuthenticate => Ok(()),
        _ => authenticator.admit_request(),
    }
}

/// Handles either request and queues its response, which is still sent if this fails.
pub(super) async fn handle(
    context: RequestContext,
    in_flight: InFlight,
    receiver: &mut Receiver<KafkaFraming>,
) -> Result<(), CloseReason> {
    let connection = Rc::clone(&context.connection);
    let authenticator = &connection.authenticator;
    let respond = |response| enqueue(&connection, response, in_flight);
    if !authenticator.transport().offers_sasl() && authenticator.frame_limit().is_none() {
        return not_enabled(&context).map(respond);
    }
    if context.api == KafkaApi::SaslAuthenticate {
        authenticate(context, respond).await?;
    } else {
        let has_raw_tokens = context.version == 0;
        handshake(context, respond)?;
        receiver
            .frames()
            .set_login_limit(authenticator.frame_limit());
        if has_raw_tokens {
            receiver.frames().framing().expect_raw_tokens(true);
            exchange_raw_tokens(&connection, receiver).await?;
            receiver.frames().framing().expect_raw_tokens(false);
        }
    }
    if authenticator.is_logged_in() {
        receiver.frames().set_login_limit(None);
        connection.flow.handshake_done();
    }
    Ok(())
}

fn handshake(context: RequestContext, respond: impl FnOnce(Response)) -> Result<(), CloseReason> {
    let request: SaslHandshakeRequest<'_> = context.decode()?;
    let authenticator = &context.connection.authenticator;
    let begun = authenticator.begin(request.mechanism, None);
    let error = begun.as_ref().err().and_then(CloseReason::rejection);
    respond(context.reply(&SaslHandshakeResponse {
        error_code: context.record_error(error.map_or(ErrorCode::None, |it| it.code)),
        mechanisms: authenticator.transport().offered_mechanisms(),
    }));
    begun
}

async fn authenticate(
    mut context: RequestContext,
    respond: impl FnOnce(Response),
) -> Result<(), CloseReason> {
    let message = context
        .decode::<SaslAuthenticateRequest<'_>>()?
        .auth_bytes
        .to_vec();
    // Waiting logins must not exhaust the receive budget of other clients.
    context.release_copied_body();
    let Connection {
        flow,
        authenticator,
        ..
    } = &*context.connection;
    match flow.unless_closing(authenticator.evaluate(&message)).await {
        None => {}
        Some(Ok(reply)) => respond(context.reply(&SaslAuthenticateResponse {
            auth_bytes: &reply.token,
            session_lifetime_ms: reply.session_lifetime_ms.into(),
            ..Default::default()
        })),
        Some(Err(close)) => {
            // Kafka's clients give up at any error here, but retry after a disconnect.
            if let Some(error) = close.rejection().filter(|it| !it.code.is_retriable()) {
                respond(context.reply(&SaslAuthenticateResponse {
                    error_code: context.record_error(error.code),
                    error_message: Some(&error.message),
                    ..Default::default()
                }));
            }
            return Err(close);
        }
    }
    Ok(())
}

/// After SaslHandshake version 0, tokens have a length but no header, and so no error code.
async fn exchange_raw_tokens(
    connection: &Connection,
    receiver: &mut Receiver<KafkaFraming>,
) -> Result<(), CloseReason> {
    let Connection {
        flow,
        authenticator,
        ..
    } = connection;
    while authenticator.is_in_exchange()
        && flow.unless_closing(flow.idle()).await.is_some()
        && let Some(message) = receiver.read_until(FrameBuffer::next_frame).await?
        && let Some((charge, in_flight)) = receiver.admit(message.len()).await
    {
        drop(charge);
        let Some(reply) = flow.unless_closing(authenticator.evaluate(&message)).await else {
            break;
        };
        let token = reply?.token;
        let frame = [&(token.len() as u32).to_be_bytes()[..], &token].concat();
        enqueue(connection, Response::Reply(Bytes::from(frame)), in_flight);
    }
    Ok(())
}

/// As on a Kafka listener without SASL, the connection stays open.
fn not_enabled(context: &RequestContext) -> Result<Response, CloseReason> {
    let error_code = context.record_error(ErrorCode::IllegalSaslState);
    if context.api == KafkaApi::SaslHandshake {
        let _: SaslHandshakeRequest<'_> = context.decode()?;
        return Ok(context.reply(&SaslHandshakeResponse {
            error_code,
            mechanisms: Vec::new(),
        }));
    }
    let _: SaslAuthenticateRequest<'_> = context.decode()?;
    Ok(context.reply(&SaslAuthenticateResponse {
        error_code,
        error_message: Some(
            "SASL is not enabled: connect without SASL (security.protocol=PLAINTEXT or SSL)",
        ),
        ..Default::default()
    }))
}

fn enqueue(connection: &Connection, response: Response, in_flight: InFlight) {
    let answered = Answered {
        response,
        in_flight,
    };
    connection
        .responses
        .add(KafkaApi::SaslAuthenticate, answered);
}
