//! Validates OAUTHBEARER's JSON Web Tokens (RFC 7519, KIP-768).
//!
//! Keys come only from the configured source. Keys and URLs in a token's header are ignored.

mod key_cache;
mod key_set;
mod key_source;
#[cfg(test)]
mod tests;

use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_security::canary::{Canary, is_planted};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{AlgorithmFamily, Validation};
use serde_json::Value;

use self::key_cache::KeyCache;
use self::key_source::KeySource;
use crate::{LoginError, SettingError};

/// Clients cannot cause fetches more often than this. Also the pause after a failed fetch.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(10);

const NOT_SIGNED: LoginError =
    LoginError::Token("is not a JWT with an RS, PS, ES256, ES384 or EdDSA signature");
const UNKNOWN_KEY: LoginError =
    LoginError::Token("is signed by a key that sasl.oauthbearer.jwks.endpoint.url does not list");

pub(crate) struct TokenValidator {
    keys: KeyCache,
    validation: Validation,
    subject_claim: String,
    clock_skew_seconds: f64,
}

impl TokenValidator {
    pub(crate) fn start(config: &BrokerConfig) -> Result<Self, SettingError> {
        let url = config.sasl_oauthbearer_jwks_endpoint_url.as_deref();
        let refresh = config.sasl_oauthbearer_jwks_endpoint_refresh;
        let keys = KeySource::parse(url.unwrap_or_default())
            .and_then(|source| KeyCache::start(source, refresh, MIN_FETCH_INTERVAL))
            .map_err(|error| SettingError::new("sasl.oauthbearer.jwks.endpoint.url", error))?;
        Ok(Self::new(config, keys))
    }

    fn new(config: &BrokerConfig, keys: KeyCache) -> Self {
        let audiences = config
            .sasl_oauthbearer_expected_audience
            .as_deref()
            .unwrap_or_default();
        let audiences = audiences
            .split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty());
        // Times are checked against the runtime's clock instead.
        let mut validation = Validation {
            validate_exp: false,
            ..Validation::default()
        };
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        validation.set_issuer(config.sasl_oauthbearer_expected_issuer.as_slice());
        validation.set_audience(&audiences.collect::<Vec<_>>());
        Self {
            keys,
            validation,
            subject_claim: config.sasl_oauthbearer_sub_claim_name.clone(),
            clock_skew_seconds: config.sasl_oauthbearer_clock_skew_seconds.into(),
        }
    }

    /// Returns the token's subject, and for how long it stays valid.
    pub(crate) async fn validate(&self, token: &str) -> Result<(String, Duration), LoginError> {
        let claims = self.verified_claims(token).await?;
        let now = corelog_runtime::unix_millis() as f64 / 1000.0;
        let has_begun = |start: &Value| {
            start
                .as_f64()
                .is_some_and(|it| it - self.clock_skew_seconds <= now)
        };
        if !claims.get("nbf").is_none_or(has_begun) {
            return Err(LoginError::Token(
                "is not valid yet: compare the issuer's clock with this broker's",
            ));
        }
        let valid_for = claims["exp"]
            .as_f64()
            .and_then(|end| Duration::try_from_secs_f64(end + self.clock_skew_seconds - now).ok())
            .ok_or(LoginError::Token(
                "has expired: the client must get a new one",
            ))?;
        let subject = claims[&self.subject_claim]
            .as_str()
            .ok_or(LoginError::Token(
                "lacks the claim of sasl.oauthbearer.sub.claim.name",
            ))?;
        Ok((subject.to_owned(), valid_for))
    }

    /// Checks signature, issuer and audience.
    async fn verified_claims(&self, token: &str) -> Result<Value, LoginError> {
        if is_planted(Canary::UnsignedTokenAccepted) && token.ends_with('.') {
            return jsonwebtoken::dangerous::insecure_decode_claims(token).map_err(explain);
        }
        let header = jsonwebtoken::decode_header(token).map_err(explain)?;
        if header.alg.family() == AlgorithmFamily::Hmac {
            return Err(NOT_SIGNED);
        }
        if header.crit.is_some() {
            return Err(LoginError::Token(
                "has critical header extensions, which are not supported",
            ));
        }
        let keys = self.keys.for_token(&header).await?;
        let validation = Validation {
            algorithms: vec![header.alg],
            ..self.validation.clone()
        };
        let mut failure = UNKNOWN_KEY;
        for key in keys.candidates(&header) {
            match jsonwebtoken::decode(token, key, &validation) {
                Ok(decoded) => return Ok(decoded.claims),
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {
                    failure = explain(error)
                }
                Err(error) => return Err(explain(error)),
            }
        }
        Err(failure)
    }
}

/// The library's own messages may quote parts of the token.
fn explain(error: Error) -> LoginError {
    LoginError::Token(match error.kind() {
        ErrorKind::InvalidSignature => "has a wrong signature",
        ErrorKind::InvalidIssuer => "is not from sasl.oauthbearer.expected.issuer",
        ErrorKind::InvalidAudience => "is not for sasl.oauthbearer.expected.audience",
        ErrorKind::MissingRequiredClaim(_) | ErrorKind::InvalidClaimFormat(_) => {
            "lacks one of the claims exp, iss and aud"
        }
        _ => return NOT_SIGNED,
    })
}
