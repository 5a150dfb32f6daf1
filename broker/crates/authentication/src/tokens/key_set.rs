//! The public signing keys of a JSON Web Key Set (RFC 7517).

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde::Deserialize;
use serde_json::Value;

/// Bounds the signature checks for a token without a key id.
const MAX_CANDIDATES: usize = 4;

#[derive(Default)]
pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

impl KeySet {
    /// Skips keys of other types and uses, as section 5 advises. `None` if `json` is no key set.
    pub(super) fn parse(json: &[u8]) -> Option<Self> {
        let set: Value = serde_json::from_str(&corelog_protocol::properties::decode(json)).ok()?;
        Some(Self(
            set["keys"]
                .as_array()?
                .iter()
                .filter_map(Key::parse)
                .collect(),
        ))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The keys that may have signed a token with this header.
    pub(super) fn candidates(&self, header: &Header) -> impl Iterator<Item = &DecodingKey> {
        let fitting = self.0.iter().filter(|it| {
            (header.kid.is_none() || header.kid == it.id)
                && it.key.family() == header.alg.family()
                && it.algorithm.is_none_or(|algorithm| algorithm == header.alg)
        });
        fitting.map(|it| &it.key).take(MAX_CANDIDATES)
    }
}

impl Key {
    fn parse(json: &Value) -> Option<Self> {
        let jwk = Jwk::deserialize(canonical(json)?).ok()?;
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let algorithm = Option::deserialize(&json["alg"]).ok()?;
        let is_usable =
            key.family() != AlgorithmFamily::Hmac && json.get("use").is_none_or(|it| it == "sig");
        is_usable.then_some(Self {
            id: jwk.common.key_id,
            algorithm,
            key,
        })
    }
}

/// Rewrites a key's numbers as RFC 7518 has them. Issuers pad them, use standard base64, or encode
/// a Java `BigInteger`, which adds a zero byte for the sign and drops other leading zeros.
fn canonical(key: &Value) -> Option<Value> {
    let (names, min_bytes): (&[&str], usize) = match (key["kty"].as_str()?, key["crv"].as_str()) {
        ("RSA", _) => (&["n", "e"], 0),
        ("EC", Some("P-256")) => (&["x", "y"], 32),
        ("EC", Some("P-384")) => (&["x", "y"], 48),
        ("OKP", _) => (&["x"], 32),
        _ => return None,
    };
    let mut key = key.clone();
    for name in names {
        let text = key[name].as_str()?.replace(['=', '\r', '\n'], "");
        let bytes = BASE64_URL_SAFE_NO_PAD
            .decode(text.replace('+', "-").replace('/', "_"))
            .ok()?;
        let digits = &bytes[bytes.iter().position(|&it| it != 0)?..];
        let zeros = vec![0; min_bytes.saturating_sub(digits.len())];
        key[name] = BASE64_URL_SAFE_NO_PAD
            .encode([&zeros, digits].concat())
            .into();
    }
    Some(key)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_modulus_may_have_a_leading_zero_padding_and_either_alphabet() {
        let key = |n, e| json!({"kty": "RSA", "n": n, "e": e});
        for modulus in ["-_8", "+/8=", "APv_", "AAD7\r\n/w=="] {
            assert_eq!(
                canonical(&key(modulus, "AAEAAQ==")),
                Some(key("-_8", "AQAB"))
            );
        }
        for unusable in [key("", ""), key("AA", "AQAB"), key("é", "AQAB"), json!(7)] {
            assert_eq!(canonical(&unusable), None);
        }
    }
}
