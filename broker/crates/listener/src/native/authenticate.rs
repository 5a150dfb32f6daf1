//! The SASL login of the native protocol, in its Hello and Authenticate requests. The connection
//! reads no further request meanwhile.

use corelog_protocol::native::messages::{AuthenticateRequest, AuthenticateResponse};

use super::connection::Connection;
use super::outbox::{Outgoing, Reply};
use super::receiver::Request;
use super::request::decode;
use crate::authentication::SaslReply;
use crate::close::CloseReason;

/// Handles Authenticate and queues its response.
pub(super) async fn handle(
    connection: &Connection,
    mut request: Request,
) -> Result<(), CloseReason> {
    // Waiting logins must not exhaust the receive budget of other clients.
    request.charge = None;
    request.payload = Default::default();
    let reply = match decode::<AuthenticateRequest>(&request) {
        Ok(asked) => {
            let Some(reply) =
                exchange(connection, asked.mechanism.as_deref(), &asked.auth_token).await?
            else {
                return Ok(());
            };
            Reply::Authenticate(AuthenticateResponse::new(
                reply.token,
                reply.session_lifetime_ms.into(),
            ))
        }
        Err(malformed) => {
            connection.authenticator.admit_request()?;
            connection.access.record_error(malformed.code);
            Reply::error(malformed)
        }
    };
    let frame = (request.header.api, request.header.correlation_id);
    connection
        .outbox
        .push(Outgoing::new(frame, reply, Some(request.in_flight)));
    Ok(())
}

/// Evaluates a SASL message, the first of an exchange if `mechanism` is given. `None` once the
/// connection is closing.
pub(super) async fn exchange(
    connection: &Connection,
    mechanism: Option<&str>,
    message: &[u8],
) -> Result<Option<SaslReply>, CloseReason> {
    let authenticator = &connection.authenticator;
    if let Some(mechanism) = mechanism {
        authenticator.begin(mechanism, Some(message))?;
    }
    connection
        .flow
        .unless_closing(authenticator.evaluate(message))
        .await
        .transpose()
}
