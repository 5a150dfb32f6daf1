//! The server half of SCRAM (RFC 5802), with a type for each step.

use super::credential::{constant_time_eq, xor};
use super::syntax::{
    attribute, base64_attribute, split_gs2_header, text, to_base64, to_nonce, unescape,
};
use super::{SaslError, ScramCredential, ScramMechanism};

/// Bounds what a server keeps between the two steps for a client that has proved nothing.
const MAX_FIRST_MESSAGE_BYTES: usize = 4096;

#[cfg(test)]
thread_local! {
    /// A canary: the nonce of the final message is not checked, as in CVE-2024-56128.
    pub(super) static NONCE_UNCHECKED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// A client's first message. Optional extensions are ignored.
pub struct ClientFirst {
    user: String,
    nonce: String,
    gs2_header: String,
    bare: String,
}

impl ClientFirst {
    /// Reads the message.
    ///
    /// # Errors
    /// It is malformed or above 4 KiB, requires channel binding, or asks to act as another user.
    pub fn parse(message: &[u8]) -> Result<Self, SaslError> {
        if message.len() > MAX_FIRST_MESSAGE_BYTES {
            return Err(SaslError::Malformed("length"));
        }
        let message = text(message)?;
        let (authorization_id, bare) = split_gs2_header(message)?;
        let mut parts = bare.split(',');
        let user = unescape(attribute(parts.next(), "n=", "user name")?)?;
        let nonce = attribute(parts.next(), "r=", "nonce")?;
        if !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(SaslError::Malformed("nonce"));
        }
        if authorization_id.is_some_and(|id| id != user) {
            return Err(SaslError::AuthorizationId);
        }
        Ok(Self {
            user,
            nonce: nonce.to_owned(),
            gs2_header: message[..message.len() - bare.len()].to_owned(),
            bare: bare.to_owned(),
        })
    }

    /// The name that the client claims.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Returns the server's first message and next state. `random` must be at least 16
    /// unpredictable bytes, new for each exchange.
    pub fn challenge(
        self,
        mechanism: ScramMechanism,
        credential: ScramCredential,
        random: &[u8],
    ) -> (Vec<u8>, ScramServer) {
        self.challenge_with_nonce(mechanism, credential, &to_nonce(random))
    }

    pub(super) fn challenge_with_nonce(
        self,
        mechanism: ScramMechanism,
        credential: ScramCredential,
        server_nonce: &str,
    ) -> (Vec<u8>, ScramServer) {
        let nonce = self.nonce + server_nonce;
        let salt = to_base64(&credential.salt);
        let challenge = format!("r={nonce},s={salt},i={}", credential.iterations);
        let server = ScramServer {
            mechanism,
            credential,
            nonce,
            gs2_header: self.gs2_header,
            transcript: format!("{},{challenge}", self.bare),
        };
        (challenge.into_bytes(), server)
    }
}

/// A server that waits for the client's proof.
pub struct ScramServer {
    mechanism: ScramMechanism,
    credential: ScramCredential,
    nonce: String,
    gs2_header: String,
    transcript: String,
}

impl ScramServer {
    /// The credential that the client was challenged with.
    pub fn credential(&self) -> &ScramCredential {
        &self.credential
    }

    /// Checks the client's final message, and returns the server's.
    ///
    /// # Errors
    /// The message is malformed or belongs to another exchange, or the password is wrong.
    pub fn verify(self, client_final: &[u8]) -> Result<Vec<u8>, SaslError> {
        let (mechanism, credential) = (self.mechanism, &self.credential);
        let (without_proof, proof) = text(client_final)?
            .rsplit_once(',')
            .ok_or(SaslError::Malformed("proof"))?;
        let proof = base64_attribute(Some(proof), "p=", "proof")?;
        if proof.len() != mechanism.key_length() {
            return Err(SaslError::Malformed("proof"));
        }
        let mut parts = without_proof.split(',');
        if base64_attribute(parts.next(), "c=", "channel binding")? != self.gs2_header.as_bytes() {
            return Err(SaslError::ChannelBinding);
        }
        // librdkafka before 2.6.1 repeats its own nonce in front.
        let has_nonce = attribute(parts.next(), "r=", "nonce")?.ends_with(&self.nonce);
        #[cfg(test)]
        let has_nonce = has_nonce || NONCE_UNCHECKED.get();
        if !has_nonce {
            return Err(SaslError::Nonce);
        }
        let signed = format!("{},{without_proof}", self.transcript);
        let client_key = xor(
            &proof,
            &mechanism.hmac(&credential.stored_key, signed.as_bytes()),
        );
        if !constant_time_eq(&mechanism.hash(&client_key), &credential.stored_key) {
            return Err(SaslError::ClientProof);
        }
        let signature = mechanism.hmac(&credential.server_key, signed.as_bytes());
        Ok(format!("v={}", to_base64(&signature)).into_bytes())
    }
}
