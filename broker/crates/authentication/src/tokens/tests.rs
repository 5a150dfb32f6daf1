#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use corelog_runtime::wall_clock::{TimeSource, boot_millis, set_time_source};
use corelog_security::canary::plant;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use rustls::ServerConfig;
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::key_source::{KeySource, MAX_KEY_SET_BYTES};
use super::*;

const HOUR: Duration = Duration::from_secs(3600);

struct Issuer {
    header: Header,
    key: EncodingKey,
}

impl Issuer {
    fn new(key_id: &str) -> Self {
        let mut header = Header::new(Algorithm::ES256);
        header.kid = Some(key_id.to_owned());
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let key = EncodingKey::from_ec_der(&pair.serialize_der());
        Self { header, key }
    }

    fn key_set(&self) -> String {
        let mut key = Jwk::from_encoding_key(&self.key, self.header.alg).unwrap();
        key.common.key_id.clone_from(&self.header.kid);
        json!({"keys": [{"kty": "unknown"}, key]}).to_string()
    }

    /// A valid token, but for `changes`.
    fn token(&self, changes: Value) -> String {
        let mut claims = json!({"iss": "issuer", "aud": "b", "sub": "alice", "exp": now() + 600});
        for (name, value) in changes.as_object().unwrap() {
            claims[name] = value.clone();
        }
        jsonwebtoken::encode(&self.header, &claims, &self.key).unwrap()
    }

    fn validator(&self, min_interval: Duration) -> (TokenValidator, NamedTempFile) {
        let file = NamedTempFile::new().unwrap();
        std::fs::write(&file, self.key_set()).unwrap();
        let config = BrokerConfig {
            sasl_oauthbearer_expected_issuer: Some("issuer".to_owned()),
            sasl_oauthbearer_expected_audience: Some("a, b".to_owned()),
            ..BrokerConfig::default()
        };
        let source = KeySource::parse(&format!("file://{}", file.path().display()), None).unwrap();
        let keys = KeyCache::start(source, HOUR, min_interval).unwrap();
        (TokenValidator::new(&config, keys), file)
    }
}

fn now() -> i64 {
    unix_millis() / 1000
}

#[tokio::test]
async fn every_claim_is_checked() {
    let issuer = Issuer::new("1");
    let (validator, _file) = issuer.validator(HOUR);
    let within_skew = issuer.token(json!({"exp": now() - 5, "nbf": now() + 5, "aud": ["x", "a"]}));
    let (subject, valid_for) = validator.validate(&within_skew).await.unwrap();
    assert_eq!(subject, "alice");
    assert!(valid_for <= Duration::from_secs(25));
    for (changes, problem) in [
        (json!({"iss": "other"}), "expected.issuer"),
        (json!({"aud": "other"}), "expected.audience"),
        (json!({"aud": []}), "expected.audience"),
        (json!({"iss": null}), "lacks"),
        (json!({"aud": null}), "lacks"),
        (json!({"exp": null}), "lacks"),
        (json!({"sub": 7}), "sub.claim.name"),
        (json!({"exp": now() - 31}), "expired"),
        (json!({"nbf": now() + 300}), "not valid yet"),
    ] {
        let error = validator
            .validate(&issuer.token(changes))
            .await
            .unwrap_err();
        assert!(error.to_string().contains(problem), "{problem}: {error}");
    }
}

#[tokio::test]
async fn the_clock_of_another_node_expires_no_token() {
    let issuer = Issuer::new("1");
    let (validator, _file) = issuer.validator(HOUR);
    let token = issuer.token(json!({}));
    let earliest = system_millis() - boot_millis();
    let latest = earliest + 86_400_000;
    set_time_source(TimeSource::Cluster { earliest, latest });
    assert!(validator.validate(&token).await.is_ok());
    set_time_source(TimeSource::System);
}

#[tokio::test]
async fn an_unsigned_token_passes_only_with_the_canary() {
    let issuer = Issuer::new("1");
    let (validator, _file) = issuer.validator(HOUR);
    let signed = issuer.token(json!({}));
    // The header is {"alg":"none"}.
    let unsigned = format!("eyJhbGciOiJub25lIn0.{}.", signed.split('.').nth(1).unwrap());
    assert_eq!(validator.validate(&unsigned).await, Err(NOT_SIGNED));
    plant(Some(Canary::UnsignedTokenAccepted));
    assert!(validator.validate(&unsigned).await.is_ok());
    plant(None);
}

#[tokio::test]
async fn a_symmetric_key_signs_nothing_even_if_it_is_listed() {
    let issuer = Issuer {
        header: Header::new(Algorithm::HS256),
        key: EncodingKey::from_secret(&[7; 32]).unwrap(),
    };
    let (validator, _file) = issuer.validator(HOUR);
    assert_eq!(
        validator.validate(&issuer.token(json!({}))).await,
        Err(NOT_SIGNED)
    );
}

#[tokio::test]
async fn a_token_that_is_forged_or_cut_or_changed_at_any_byte_is_rejected() {
    let issuer = Issuer::new("1");
    let (validator, _file) = issuer.validator(HOUR);
    assert!(
        validator
            .validate(&Issuer::new("1").token(json!({})))
            .await
            .is_err()
    );
    let token = issuer.token(json!({}));
    for at in 0..token.len() {
        assert!(validator.validate(&token[..at]).await.is_err());
        for other in ["A", ".", "ü"] {
            let changed = [&token[..at], other, &token[at + 1..]].concat();
            assert_eq!(validator.validate(&changed).await.is_ok(), changed == token);
        }
    }
}

#[tokio::test]
async fn an_unknown_key_causes_a_fetch_unless_there_just_was_one() {
    for (min_interval, is_fetched) in [(Duration::ZERO, true), (HOUR, false)] {
        let (old, new) = (Issuer::new("old"), Issuer::new("new"));
        let (validator, file) = old.validator(min_interval);
        let accepts =
            async |issuer: &Issuer| validator.validate(&issuer.token(json!({}))).await.is_ok();
        assert!(accepts(&old).await);
        assert!(!accepts(&new).await);
        std::fs::write(&file, new.key_set()).unwrap();
        assert_eq!(accepts(&new).await, is_fetched);
        assert_eq!(accepts(&old).await, !is_fetched);
        let foreign = validator
            .validate(&Issuer::new("foreign").token(json!({})))
            .await;
        assert_eq!(foreign.unwrap_err().is_retriable(), !is_fetched);
    }
}

#[tokio::test]
async fn a_failed_fetch_keeps_the_keys_and_is_retriable() {
    let issuer = Issuer::new("old");
    let (validator, file) = issuer.validator(Duration::ZERO);
    let token = issuer.token(json!({}));
    assert!(validator.validate(&token).await.is_ok());
    assert_eq!(validator.keys.trouble(), None);
    std::fs::write(&file, "{\"keys\": [").unwrap();
    let unknown = Issuer::new("new").token(json!({}));
    assert_eq!(
        validator.validate(&unknown).await,
        Err(LoginError::KeysUnavailable)
    );
    assert!(validator.keys.trouble().unwrap().contains("outdated"));
    assert!(validator.validate(&token).await.is_ok());
}

#[tokio::test]
async fn a_key_that_is_replaced_under_its_id_is_fetched() {
    let (old, new) = (Issuer::new("1"), Issuer::new("1"));
    let (validator, file) = old.validator(HOUR);
    std::fs::write(&file, new.key_set()).unwrap();
    assert!(validator.validate(&new.token(json!({}))).await.is_ok());
    assert_eq!(
        validator.validate(&old.token(json!({}))).await,
        Err(WRONG_SIGNATURE)
    );
}

#[tokio::test]
async fn a_claim_that_may_be_unverified_is_still_checked_if_it_is_expected() {
    let issuer = Issuer::new("1");
    let (strict, _file) = issuer.validator(HOUR);
    for (checked, unchecked) in [("iss", "aud"), ("aud", "iss")] {
        let config = BrokerConfig {
            sasl_oauthbearer_expected_issuer: (checked == "iss").then(|| "issuer".to_owned()),
            sasl_oauthbearer_expected_audience: (checked == "aud").then(|| "b".to_owned()),
            sasl_oauthbearer_allow_unverified_issuer: true,
            sasl_oauthbearer_allow_unverified_audience: true,
            ..BrokerConfig::default()
        };
        let validator = TokenValidator::new(&config, strict.keys.clone());
        for value in [Value::Null, json!("other")] {
            let [good, bad] = [unchecked, checked].map(|claim| issuer.token(json!({claim: value})));
            assert!(validator.validate(&good).await.is_ok());
            assert!(validator.validate(&bad).await.is_err());
        }
    }
}

/// Fetches from a server on loopback that responds once.
async fn fetch(status: u16, body: &str, is_trusted: bool) -> Result<(), String> {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let config = ServerConfig::builder_with_provider(corelog_protocol::tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![own.cert.der().clone()],
            own.signing_key.serialize_der().try_into().unwrap(),
        )
        .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/keys", listener.local_addr().unwrap());
    let response = format!(
        "HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    tokio::spawn(async move {
        let (socket, _) = listener.accept().await?;
        let mut stream = TlsAcceptor::from(Arc::new(config)).accept(socket).await?;
        stream.read_u8().await?;
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await
    });
    let other = rcgen::generate_simple_self_signed([]).unwrap();
    let trusted = if is_trusted { own } else { other };
    let source = KeySource::parse(&url, Some(vec![trusted.cert.der().clone()])).unwrap();
    source
        .fetch()
        .await
        .map(drop)
        .map_err(|error| error.to_string())
}

#[tokio::test]
async fn keys_come_only_from_a_trusted_https_server() {
    let keys = Issuer::new("1").key_set();
    assert_eq!(fetch(200, &keys, true).await, Ok(()));
    let long = " ".repeat(MAX_KEY_SET_BYTES) + &keys;
    for (fetched, problem) in [
        (fetch(200, &keys, false).await, "certificate"),
        (fetch(302, &keys, true).await, "302"),
        (fetch(200, "<html>", true).await, "JSON Web Key Set"),
        (fetch(200, &long, true).await, "limit"),
    ] {
        let error = fetched.unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
    assert!(KeySource::parse("ftp://issuer.invalid/keys", None).is_err());
}
