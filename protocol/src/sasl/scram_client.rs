//! The client half of SCRAM (RFC 5802), with a type for each step.

use super::credential::{client_key, constant_time_eq, xor};
use super::syntax::{GS2_HEADER, attribute, base64_attribute, escape, text, to_base64, to_nonce};
use super::{MAX_ITERATIONS, MIN_ITERATIONS, SaslError, ScramCredential, ScramMechanism};

/// A client at the start of an exchange.
pub struct ScramClient {
    mechanism: ScramMechanism,
    nonce: String,
    first_bare: String,
}

impl ScramClient {
    /// `random` must be at least 16 unpredictable bytes, new for each exchange.
    pub fn new(mechanism: ScramMechanism, user: &str, random: &[u8]) -> Self {
        let nonce = to_nonce(random);
        Self {
            mechanism,
            first_bare: format!("n={},r={nonce}", escape(user)),
            nonce,
        }
    }

    /// The message that begins the exchange.
    pub fn first_message(&self) -> Vec<u8> {
        format!("{GS2_HEADER}{}", self.first_bare).into_bytes()
    }

    /// Reads the server's first message.
    ///
    /// # Errors
    /// It is malformed, belongs to another exchange, or has too few or too many iterations.
    pub fn read_challenge(self, server_first: &[u8]) -> Result<ScramChallenge, SaslError> {
        let server_first = text(server_first)?;
        let mut parts = server_first.split(',');
        let nonce = attribute(parts.next(), "r=", "nonce")?;
        let salt = base64_attribute(parts.next(), "s=", "salt")?;
        let iterations = attribute(parts.next(), "i=", "iteration count")?
            .parse::<u32>()
            .map_err(|_| SaslError::Malformed("iteration count"))?;
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err(SaslError::Nonce);
        }
        if !(MIN_ITERATIONS..=MAX_ITERATIONS).contains(&iterations) {
            return Err(SaslError::Iterations(iterations));
        }
        Ok(ScramChallenge {
            mechanism: self.mechanism,
            transcript: format!("{},{server_first}", self.first_bare),
            nonce: nonce.to_owned(),
            salt,
            iterations,
        })
    }
}

/// A client that has the server's challenge. It may reuse a salted password for as long as salt
/// and iterations stay the same.
pub struct ScramChallenge {
    mechanism: ScramMechanism,
    transcript: String,
    pub(super) nonce: String,
    salt: Vec<u8>,
    iterations: u32,
}

impl ScramChallenge {
    /// For [`ScramMechanism::salted_password`].
    pub fn salt(&self) -> &[u8] {
        &self.salt
    }

    /// For [`ScramMechanism::salted_password`].
    pub fn iterations(&self) -> u32 {
        self.iterations
    }

    /// Returns the client's final message, and the signature that the server must respond with.
    pub fn respond(self, salted_password: &[u8]) -> (Vec<u8>, ServerSignature) {
        let Self {
            mechanism,
            transcript,
            nonce,
            salt,
            iterations,
        } = self;
        let keys =
            ScramCredential::from_salted_password(mechanism, salted_password, &salt, iterations);
        let without_proof = format!("c={},r={nonce}", to_base64(GS2_HEADER.as_bytes()));
        let signed = format!("{transcript},{without_proof}");
        let signature = mechanism.hmac(&keys.stored_key, signed.as_bytes());
        let proof = xor(&client_key(mechanism, salted_password), &signature);
        (
            format!("{without_proof},p={}", to_base64(&proof)).into_bytes(),
            ServerSignature(mechanism.hmac(&keys.server_key, signed.as_bytes())),
        )
    }
}

/// What the server's final message must contain.
#[must_use = "an unverified server may be an impostor"]
pub struct ServerSignature(Vec<u8>);

impl ServerSignature {
    /// Checks the server's final message.
    ///
    /// # Errors
    /// It is malformed, or the server does not have the user's credential.
    pub fn verify(&self, server_final: &[u8]) -> Result<(), SaslError> {
        let found = base64_attribute(text(server_final)?.split(',').next(), "v=", "signature")?;
        match constant_time_eq(&found, &self.0) {
            true => Ok(()),
            false => Err(SaslError::ServerSignature),
        }
    }
}
