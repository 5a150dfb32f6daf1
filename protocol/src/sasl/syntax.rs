//! The grammar that the mechanisms share (RFC 5802, section 7).

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

use super::SaslError;

/// The GS2 header without channel binding and authorization id.
pub(super) const GS2_HEADER: &str = "n,,";

pub(super) fn text(message: &[u8]) -> Result<&str, SaslError> {
    str::from_utf8(message).map_err(|_| SaslError::Malformed("UTF-8"))
}

/// Returns the authorization id, and what follows the header.
pub(super) fn split_gs2_header(message: &str) -> Result<(Option<String>, &str), SaslError> {
    let mut parts = message.splitn(3, ',');
    match (parts.next(), parts.next(), parts.next()) {
        (Some("n" | "y"), Some("" | "a="), Some(rest)) => Ok((None, rest)),
        (Some("n" | "y"), id, Some(rest)) => {
            let id = attribute(id, "a=", "authorization id")?;
            Ok((Some(unescape(id)?), rest))
        }
        (Some(flag), ..) if flag.starts_with("p=") => Err(SaslError::ChannelBinding),
        _ => Err(SaslError::Malformed("GS2 header")),
    }
}

/// The value after `prefix`, which must not be empty.
pub(super) fn attribute<'a>(
    part: Option<&'a str>,
    prefix: &str,
    name: &'static str,
) -> Result<&'a str, SaslError> {
    part.and_then(|part| part.strip_prefix(prefix))
        .filter(|value| !value.is_empty())
        .ok_or(SaslError::Malformed(name))
}

pub(super) fn base64_attribute(
    part: Option<&str>,
    prefix: &str,
    name: &'static str,
) -> Result<Vec<u8>, SaslError> {
    let decoded = STANDARD.decode(attribute(part, prefix, name)?);
    decoded.map_err(|_| SaslError::Malformed(name))
}

pub(super) fn to_base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

pub(super) fn to_nonce(random: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(random)
}

pub(super) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

pub(super) fn unescape(escaped: &str) -> Result<String, SaslError> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    match escape(&name) == escaped && !name.contains('\0') {
        true => Ok(name),
        false => Err(SaslError::Malformed("user name")),
    }
}
