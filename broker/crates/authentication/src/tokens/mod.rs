//! Validates OAUTHBEARER's JSON Web Tokens (RFC 7519, KIP-768).
//!
//! Keys come only from the configured source. Keys and URLs in a token's header are ignored.

mod key_cache;
mod key_caches;
mod key_set;
mod key_source;
#[cfg(test)]
mod tests;

use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_runtime::wall_clock::{system_millis, unix_millis};
use corelog_security::canary::{Canary, is_planted};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{AlgorithmFamily, Header, Validation};
use serde_json::Value;

use self::key_cache::KeyCache;
pub(crate) use self::key_caches::KeyCaches;
use self::key_set::KeySet;
use crate::LoginError;

const WRONG_SIGNATURE: LoginError = LoginError::Token("has a wrong signature");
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
    pub(crate) fn new(config: &BrokerConfig, keys: KeyCache) -> Self {
        let issuer = config.sasl_oauthbearer_expected_issuer.as_deref();
        let audiences = config.sasl_oauthbearer_expected_audience.as_deref();
        // Times are checked against the runtime's clock instead. As in Kafka, an expected issuer or
        // audience counts even where it may be left out.
        let mut validation = Validation {
            validate_exp: false,
            validate_aud: audiences.is_some() || !config.sasl_oauthbearer_allow_unverified_audience,
            ..Validation::default()
        };
        let mut required = vec!["exp"];
        if issuer.is_some() || !config.sasl_oauthbearer_allow_unverified_issuer {
            required.push("iss");
            validation.set_issuer(issuer.as_slice());
        }
        if validation.validate_aud {
            required.push("aud");
            let audiences = audiences.unwrap_or_default().split(',').map(str::trim);
            validation.set_audience(&Vec::from_iter(audiences.filter(|it| !it.is_empty())));
        }
        validation.set_required_spec_claims(&required);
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
        // Without a majority, the cluster's time may be that of another node whose clock is ahead.
        let now = unix_millis().min(system_millis()) as f64 / 1000.0;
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
        let decode = || self.decode(token, &header, &self.keys.current());
        match decode() {
            // The issuer may just have added a key, or replaced one under its id.
            Err(error) if error == UNKNOWN_KEY || error == WRONG_SIGNATURE => {}
            decided => return decided,
        }
        let is_fresh = self.keys.refresh().await;
        match decode() {
            Err(error) if error == UNKNOWN_KEY && !is_fresh => Err(LoginError::KeysUnavailable),
            decided => decided,
        }
    }

    fn decode(&self, token: &str, header: &Header, keys: &KeySet) -> Result<Value, LoginError> {
        let validation = Validation {
            algorithms: vec![header.alg],
            ..self.validation.clone()
        };
        let mut failure = UNKNOWN_KEY;
        for key in keys.candidates(header) {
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
        ErrorKind::InvalidSignature => return WRONG_SIGNATURE,
        ErrorKind::InvalidIssuer => "is not from sasl.oauthbearer.expected.issuer",
        ErrorKind::InvalidAudience => "is not for sasl.oauthbearer.expected.audience",
        ErrorKind::MissingRequiredClaim(_) | ErrorKind::InvalidClaimFormat(_) => {
            "lacks one of the claims exp, iss and aud"
        }
        _ => return NOT_SIGNED,
    })
}
