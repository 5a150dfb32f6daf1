//! OAUTHBEARER (RFC 7628, section 3.1).

use super::SaslError;
use super::syntax::{GS2_HEADER, split_gs2_header, text};

/// The client's only message in OAUTHBEARER. Extensions (KIP-342) are ignored.
#[non_exhaustive]
pub struct BearerMessage<'a> {
    /// If present, the server must compare it with the token's subject.
    pub authorization_id: Option<String>,
    /// Not yet validated.
    pub token: &'a str,
}

impl<'a> BearerMessage<'a> {
    /// Reads the message.
    ///
    /// # Errors
    /// It is malformed.
    pub fn parse(message: &'a [u8]) -> Result<Self, SaslError> {
        let (authorization_id, pairs) = split_gs2_header(text(message)?)?;
        let token = find_token(pairs).ok_or(SaslError::Malformed("bearer token"))?;
        Ok(Self {
            authorization_id,
            token,
        })
    }
}

fn find_token(pairs: &str) -> Option<&str> {
    let pairs = pairs.strip_prefix('\x01')?.strip_suffix("\x01\x01")?;
    let value = pairs
        .split('\x01')
        .find_map(|it| it.strip_prefix("auth="))?;
    let (scheme, token) = value.trim_end().split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then_some(token.trim_start())
}

/// Encodes a [`BearerMessage`].
pub fn bearer_message(token: &str) -> Vec<u8> {
    format!("{GS2_HEADER}\x01auth=Bearer {token}\x01\x01").into_bytes()
}
