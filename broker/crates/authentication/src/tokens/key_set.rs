//! The public signing keys of a JSON Web Key Set (RFC 7517).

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
        let set: Value = serde_json::from_slice(json).ok()?;
        Some(Self(
            set["keys"]
                .as_array()?
                .iter()
                .filter_map(Key::parse)
                .collect(),
        ))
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
        let jwk = Jwk::deserialize(json).ok()?;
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
