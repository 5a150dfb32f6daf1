//! PLAIN (RFC 4616).

use super::SaslError;
use super::syntax::text;

/// The client's only message in PLAIN.
#[non_exhaustive]
pub struct PlainMessage<'a> {
    /// Not empty.
    pub user: &'a str,
    /// Not empty.
    pub password: &'a str,
}

impl<'a> PlainMessage<'a> {
    /// Reads the message.
    ///
    /// # Errors
    /// It is malformed, or asks to act as another user.
    pub fn parse(message: &'a [u8]) -> Result<Self, SaslError> {
        let parts: Vec<&str> = text(message)?.splitn(4, '\0').collect();
        match parts[..] {
            [_, "", _] => Err(SaslError::Malformed("user name")),
            [_, _, ""] => Err(SaslError::Malformed("password")),
            [id, user, password] if id.is_empty() || id == user => Ok(Self { user, password }),
            [_, _, _] => Err(SaslError::AuthorizationId),
            _ => Err(SaslError::Malformed("user name and password")),
        }
    }
}

/// Encodes a [`PlainMessage`].
pub fn plain_message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}
