//! SCRAM's keys (RFC 5802, section 3).

use std::fmt;

use subtle::ConstantTimeEq;

use super::ScramMechanism;

/// The fewest iterations of a credential, as in Kafka.
pub const MIN_ITERATIONS: u32 = 4096;
/// The most iterations of a credential, as in Kafka.
pub const MAX_ITERATIONS: u32 = 16384;

/// What a server stores of a password. It does not suffice to log in, but allows offline guessing.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct ScramCredential {
    /// Sent to whoever names the user.
    pub salt: Vec<u8>,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Signs the server's last message.
    pub server_key: Vec<u8>,
    /// The rounds of PBKDF2.
    pub iterations: u32,
}

impl ScramCredential {
    /// A credential from its stored parts.
    pub fn new(salt: Vec<u8>, stored_key: Vec<u8>, server_key: Vec<u8>, iterations: u32) -> Self {
        Self {
            salt,
            stored_key,
            server_key,
            iterations,
        }
    }

    /// Derives the keys from the result of [`ScramMechanism::salted_password`].
    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salted_password: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Self {
        Self {
            salt: salt.to_vec(),
            stored_key: mechanism.hash(&client_key(mechanism, salted_password)),
            server_key: mechanism.hmac(salted_password, b"Server Key"),
            iterations,
        }
    }

    /// Derives the keys from a password, which takes milliseconds of CPU.
    pub fn from_password(
        mechanism: ScramMechanism,
        password: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Self {
        let salted = mechanism.salted_password(password, salt, iterations);
        Self::from_salted_password(mechanism, &salted, salt, iterations)
    }

    /// Whether this was derived from `password`. Takes milliseconds of CPU.
    pub fn matches_password(&self, mechanism: ScramMechanism, password: &[u8]) -> bool {
        let derived = Self::from_password(mechanism, password, &self.salt, self.iterations);
        constant_time_eq(&derived.stored_key, &self.stored_key)
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

pub(super) fn client_key(mechanism: ScramMechanism, salted_password: &[u8]) -> Vec<u8> {
    mechanism.hmac(salted_password, b"Client Key")
}

pub(super) fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(a, b)| a ^ b).collect()
}

pub(super) fn constant_time_eq(left: &[u8], right: &[u8]) -> bool {
    left.ct_eq(right).into()
}
