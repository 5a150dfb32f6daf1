//! SASL: the exchange that begins in Hello, and re-authentication (KIP-368).

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{AuthenticateRequest, AuthenticateResponse};
use corelog_protocol::sasl::{
    SaslError, ScramChallenge, ScramClient, ScramMechanism, ServerSignature, bearer_message,
    plain_message,
};
use tracing::warn;

use super::Connection;
use crate::config::{Credentials, SaltedPassword, SaslSettings};
use crate::error::{ConnectionError, RequestError};

/// Limits the rate of re-authentication with a token that is about to expire.
const MIN_RENEWAL_DELAY: Duration = Duration::from_millis(100);
/// The backoff after the token provider has failed.
const TOKEN_BACKOFF: Duration = Duration::from_secs(1);

/// An exchange that waits for the response to its first message.
pub(super) struct Login<'a> {
    settings: &'a Arc<SaslSettings>,
    /// With the password. The other mechanisms have no second message.
    scram: Option<(ScramMechanism, ScramClient, &'a str)>,
}

impl<'a> Login<'a> {
    /// Returns the exchange and its first message.
    pub(super) async fn begin(
        settings: &'a Arc<SaslSettings>,
    ) -> Result<(Self, Vec<u8>), ConnectionError> {
        let (message, scram) = match (&settings.credentials, settings.mechanism.scram()) {
            (Credentials::Token(provider), _) => match provider.token().await {
                Ok(token) => (bearer_message(&token), None),
                Err(error) => {
                    return Err(ConnectionError::NoToken {
                        reason: error.to_string(),
                    });
                }
            },
            (Credentials::Password { username, password }, None) => {
                (plain_message(username, password), None)
            }
            (Credentials::Password { username, password }, Some(mechanism)) => {
                let client = ScramClient::new(mechanism, username, &rand::random::<[u8; 24]>());
                (
                    client.first_message(),
                    Some((mechanism, client, password.as_str())),
                )
            }
        };
        Ok((Self { settings, scram }, message))
    }

    pub(super) fn mechanism(&self) -> String {
        self.settings.mechanism.to_string()
    }

    /// For SCRAM, returns the answer to the broker's challenge, and the signature to expect.
    pub(super) fn prove(
        &mut self,
        address: &str,
        challenge: &[u8],
    ) -> Result<Option<(Vec<u8>, ServerSignature)>, ConnectionError> {
        let Some((mechanism, client, password)) = self.scram.take() else {
            return Ok(None);
        };
        let challenge = client
            .read_challenge(challenge)
            .map_err(|it| unproven(address, &it))?;
        let salted = salted_password(self.settings, mechanism, password, &challenge);
        Ok(Some(challenge.respond(&salted)))
    }

    /// Completes the exchange, and schedules the next one if the session is limited.
    pub(super) async fn finish(
        mut self,
        connection: &Connection,
        mut response: AuthenticateResponse,
    ) -> Result<(), ConnectionError> {
        let address = connection.address();
        if let Some((proof, signature)) = self.prove(address, &response.auth_token)? {
            response = authenticate(connection, None, proof).await?;
            signature
                .verify(&response.auth_token)
                .map_err(|it| unproven(address, &it))?;
        }
        if response.session_lifetime_ms > 0 {
            let delay = renewal_delay(response.session_lifetime_ms);
            renew_after(delay.max(MIN_RENEWAL_DELAY), connection, self.settings);
        }
        Ok(())
    }
}

/// The time until re-authentication. It has jitter, because a token expires for all connections at
/// once.
pub(super) fn renewal_delay(session_lifetime_ms: u64) -> Duration {
    Duration::from_millis(session_lifetime_ms)
        .min(crate::TIMEOUT_MAX)
        .mul_f64(rand::random_range(0.7..0.85))
}

pub(super) fn unproven(address: &str, error: &SaslError) -> ConnectionError {
    ConnectionError::Authentication {
        address: address.to_owned(),
        reason: format!("the broker's SCRAM message is invalid: {error}"),
    }
}

fn salted_password(
    settings: &SaslSettings,
    mechanism: ScramMechanism,
    password: &str,
    challenge: &ScramChallenge,
) -> Vec<u8> {
    let (salt, iterations) = (challenge.salt(), challenge.iterations());
    let mut cached = settings
        .salted_password
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    cached.take_if(|it| it.salt != salt || it.iterations != iterations);
    let salted = cached.get_or_insert_with(|| SaltedPassword {
        salt: salt.to_vec(),
        iterations,
        bytes: mechanism.salted_password(password.as_bytes(), salt, iterations),
    });
    salted.bytes.clone()
}

/// While it waits, the task does not keep the connection open, and it ends with the connection.
fn renew_after(delay: Duration, connection: &Connection, settings: &Arc<SaslSettings>) {
    let (shared, guard) = (
        Arc::clone(connection.shared()),
        Arc::downgrade(&connection.guard),
    );
    let settings = Arc::clone(settings);
    tokio::spawn(async move {
        if tokio::time::timeout(delay, shared.until_closed())
            .await
            .is_ok()
        {
            return;
        }
        let Some(connection) = guard.upgrade().map(|guard| Connection { guard }) else {
            return;
        };
        match tokio::time::timeout(shared.request_timeout, renew(&connection, &settings)).await {
            Ok(Ok(())) => {}
            Ok(Err(error @ ConnectionError::NoToken { .. })) => {
                warn!(address = shared.address, %error, "cannot re-authenticate yet");
                renew_after(TOKEN_BACKOFF, &connection, &settings);
            }
            // Requests in flight may have been executed, so they fail as after any lost
            // connection. The next connection reports a lasting failure.
            Ok(Err(error)) => drop(shared.close(&error.to_string())),
            Err(_elapsed) => drop(shared.close("re-authentication timed out")),
        }
    });
}

async fn renew(
    connection: &Connection,
    settings: &Arc<SaslSettings>,
) -> Result<(), ConnectionError> {
    let (login, message) = Login::begin(settings).await?;
    let response = authenticate(connection, Some(login.mechanism()), message).await?;
    login.finish(connection, response).await
}

async fn authenticate(
    connection: &Connection,
    mechanism: Option<String>,
    message: Vec<u8>,
) -> Result<AuthenticateResponse, ConnectionError> {
    match connection
        .call(&AuthenticateRequest::new(mechanism, message))
        .await
    {
        Ok(response) => Ok(response),
        Err(RequestError::Connection(error)) => Err(error),
        Err(RequestError::Broker { code, message, .. }) => {
            Err(refusal(connection.address(), code, message))
        }
    }
}

/// The error for a rejected Hello or Authenticate.
pub(super) fn refusal(address: &str, code: ErrorCode, message: String) -> ConnectionError {
    let address = address.to_owned();
    match code {
        ErrorCode::SaslAuthenticationFailed
        | ErrorCode::UnsupportedSaslMechanism
        | ErrorCode::IllegalSaslState => ConnectionError::Authentication {
            address,
            reason: format!("{code}: {message}"),
        },
        _ => ConnectionError::Refused {
            address,
            code,
            message,
        },
    }
}
