//! The names of the TLS and SASL settings. Where librdkafka and Java differ, both are read, and
//! librdkafka's wins.

pub(super) const PROTOCOL: &str = "security.protocol";

pub(super) const CA: &str = "ssl.ca.location";
pub(super) const CA_PEM: &str = "ssl.ca.pem";
pub(super) const TRUSTSTORE: &str = "ssl.truststore.location";
pub(super) const TRUSTSTORE_PEM: &str = "ssl.truststore.certificates";
pub(super) const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";
pub(super) const TRUSTSTORE_TYPE: &str = "ssl.truststore.type";
pub(super) const CERTIFICATE: &str = "ssl.certificate.location";
pub(super) const CERTIFICATE_PEM: &str = "ssl.certificate.pem";
pub(super) const KEY: &str = "ssl.key.location";
pub(super) const KEY_PEM: &str = "ssl.key.pem";
pub(super) const KEY_PASSWORD: &str = "ssl.key.password";
pub(super) const KEYSTORE: &str = "ssl.keystore.location";
pub(super) const KEYSTORE_CHAIN: &str = "ssl.keystore.certificate.chain";
pub(super) const KEYSTORE_KEY: &str = "ssl.keystore.key";
pub(super) const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
pub(super) const KEYSTORE_TYPE: &str = "ssl.keystore.type";
pub(super) const HOST_CHECK: &str = "ssl.endpoint.identification.algorithm";
pub(super) const VERSIONS: &str = "ssl.enabled.protocols";
pub(super) const SUITES: &str = "ssl.cipher.suites";

pub(super) const MECHANISM: &str = "sasl.mechanism";
pub(super) const MECHANISM_ALIAS: &str = "sasl.mechanisms";
pub(super) const USERNAME: &str = "sasl.username";
pub(super) const PASSWORD: &str = "sasl.password";
pub(super) const JAAS: &str = "sasl.jaas.config";
pub(super) const TOKEN_FILE: &str = "sasl.oauthbearer.token.location";

/// Whoever sets one of these expects TLS or a log-in.
pub(super) const NEED_PROTOCOL: &[&str] = &[
    CA,
    CA_PEM,
    TRUSTSTORE,
    TRUSTSTORE_PEM,
    CERTIFICATE,
    CERTIFICATE_PEM,
    KEY,
    KEY_PEM,
    KEYSTORE,
    KEYSTORE_CHAIN,
    KEYSTORE_KEY,
    MECHANISM,
    MECHANISM_ALIAS,
    USERNAME,
    PASSWORD,
    JAAS,
    TOKEN_FILE,
];
/// The others, but for [`PROTOCOL`].
pub(super) const TLS_OPTIONS: &[&str] = &[
    TRUSTSTORE_PASSWORD,
    TRUSTSTORE_TYPE,
    KEY_PASSWORD,
    KEYSTORE_PASSWORD,
    KEYSTORE_TYPE,
    HOST_CHECK,
    VERSIONS,
    SUITES,
];
