//! TLS versions and cipher suites, by the names in `ssl.enabled.protocols` and `ssl.cipher.suites`.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, SignatureAlgorithm, SupportedCipherSuite, SupportedProtocolVersion};

/// The fastest suites on processors with AES instructions.
const PREFERRED_SUITES: [CipherSuite; 3] = [
    CipherSuite::TLS13_AES_128_GCM_SHA256,
    CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
];

/// The cryptography of every TLS connection.
pub fn provider() -> Arc<CryptoProvider> {
    let mut provider = aws_lc_rs::default_provider();
    provider
        .cipher_suites
        .sort_by_key(|it| !PREFERRED_SUITES.contains(&it.suite()));
    Arc::new(provider)
}

/// The listed suites, and the listed versions that one of them serves with `server_key`. A peer
/// that offers a version without a suite would fail instead of using the other.
pub fn restricted(
    versions: Option<&str>,
    suites: Option<&str>,
    server_key: Option<SignatureAlgorithm>,
) -> (Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>) {
    let mut provider = Arc::unwrap_or_clone(provider());
    provider
        .cipher_suites
        .retain(|it| is_listed(suites, &iana_name(it)));
    let has_suite = |version| {
        provider.cipher_suites.iter().any(|it| {
            it.version() == version
                && server_key.is_none_or(|key| it.usable_for_signature_algorithm(key))
        })
    };
    let usable = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)]
        .into_iter()
        .filter(|(name, version)| is_listed(versions, name) && has_suite(*version))
        .map(|(_, version)| version)
        .collect();
    (Arc::new(provider), usable)
}

/// All suites, for a message.
pub fn suite_names() -> String {
    Vec::from_iter(provider().cipher_suites.iter().map(iana_name)).join(", ")
}

/// A list that is not set has every name.
fn is_listed(list: Option<&str>, name: &str) -> bool {
    list.is_none_or(|list| {
        list.split(',')
            .any(|it| it.trim().eq_ignore_ascii_case(name))
    })
}

fn iana_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}
