//! The client and server halves of the SASL mechanisms, for both protocols.
//!
//! Callers supply randomness and credentials. As in Kafka, names and passwords are UTF-8 without
//! SASLprep, and there is no channel binding. No error or `Debug` output contains a secret.
//!
//! ```
//! use corelog_protocol::sasl::{ClientFirst, ScramClient, ScramCredential, ScramMechanism};
//!
//! let mechanism = ScramMechanism::Sha256;
//! let stored = ScramCredential::from_password(mechanism, b"pencil", b"a random salt", 4096);
//!
//! let client = ScramClient::new(mechanism, "alice", b"the client's random bytes");
//! let first = ClientFirst::parse(&client.first_message())?;
//! let (challenge, server) = first.challenge(mechanism, stored, b"the server's random bytes");
//!
//! let challenge = client.read_challenge(&challenge)?;
//! let salted = mechanism.salted_password(b"pencil", challenge.salt(), challenge.iterations());
//! let (proof, signature) = challenge.respond(&salted);
//! signature.verify(&server.verify(&proof)?)?;
//! # Ok::<(), corelog_protocol::sasl::SaslError>(())
//! ```

mod bearer;
mod credential;
pub mod jaas;
mod mechanism;
mod plain;
mod scram_client;
mod scram_server;
mod syntax;
#[cfg(test)]
mod tests;

pub use bearer::{BearerMessage, bearer_message};
pub use credential::{MAX_ITERATIONS, MIN_ITERATIONS, ScramCredential};
pub use mechanism::{Mechanism, ScramMechanism, UnknownMechanism};
pub use plain::{PlainMessage, plain_message};
pub use scram_client::{ScramChallenge, ScramClient, ServerSignature};
pub use scram_server::{ClientFirst, ScramServer};

/// The super user that a broker's native port accepts from its own machine, by SCRAM-SHA-512.
pub const LOCAL_USER: &str = "local";
/// The file in a running broker's data directory whose one line is the password of [`LOCAL_USER`].
pub const LOCAL_PASSWORD_FILE: &str = "local.password";

/// Why a SASL exchange failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SaslError {
    /// The named part of a message is missing or invalid.
    #[error("the SASL message has no valid {0}")]
    Malformed(&'static str),
    /// The client requires channel binding, or changed its GS2 header during the exchange.
    #[error("channel binding is not supported")]
    ChannelBinding,
    /// The client wants to act as another user.
    #[error("the authorization id differs from the user name; leave it empty")]
    AuthorizationId,
    /// The message belongs to another exchange.
    #[error("the SCRAM nonce is not the one of this exchange")]
    Nonce,
    /// The server's iteration count is too weak or too costly.
    #[error("{0} SCRAM iterations are not within {MIN_ITERATIONS} to {MAX_ITERATIONS}")]
    Iterations(u32),
    /// The client does not know the password.
    #[error("the password is wrong")]
    ClientProof,
    /// The server does not have the user's credential.
    #[error("the server did not prove that it knows the user's credential")]
    ServerSignature,
}
