//! Translates the settings of TLS and SASL for librdkafka, which knows neither JAAS nor JKS.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::key_material::KeyMaterial;
use super::security::{SecuritySettings, invalid};
use super::tls::{checks_host, restriction};
use super::{ClientConfig, ConfigError, ConfigReader, Credentials, security_names as names};

impl ClientConfig {
    /// The settings of TLS and SASL by librdkafka's names, with certificates and key as PEM text.
    ///
    /// Public only for `corelog-bench`. It is not part of the API, and may change in any release.
    ///
    /// # Errors
    /// Those of building a client, and for a setting that has no translation.
    #[doc(hidden)]
    pub fn security_for_librdkafka(&self) -> Result<Self, ConfigError> {
        let security = SecuritySettings::read(&mut ConfigReader::new(self))?;
        let protocol = self.get(names::PROTOCOL).unwrap_or("PLAINTEXT");
        let mut translated = Self::new().set(names::PROTOCOL, protocol.trim());
        if let Some(sasl) = &security.sasl {
            let Credentials::Password { username, password } = &sasl.credentials else {
                let expected = "PLAIN or SCRAM, for librdkafka";
                return Err(invalid(names::MECHANISM, sasl.mechanism.name(), expected));
            };
            translated = translated
                .set(names::MECHANISM, sasl.mechanism)
                .set(names::USERNAME, username)
                .set(names::PASSWORD, password);
        }
        match security.tls {
            Some(_) => with_tls(translated, self),
            None => Ok(translated),
        }
    }
}

fn with_tls(
    mut translated: ClientConfig,
    config: &ClientConfig,
) -> Result<ClientConfig, ConfigError> {
    // It has no setting for versions, and OpenSSL's names for suites.
    let versions = restriction(config, names::VERSIONS).filter(|it| !it.contains("TLSv1.2"));
    let suites = restriction(config, names::SUITES);
    for (name, list) in [(names::VERSIONS, versions), (names::SUITES, suites)] {
        if let Some(list) = list {
            return Err(invalid(name, list, "no restriction, for librdkafka"));
        }
    }
    let material = KeyMaterial::read(config)?;
    if let Some(authorities) = material.authorities(config)? {
        translated = translated.set(names::CA_PEM, certificates_pem(&authorities));
    }
    if let Some((certified, key)) = material.identity(config)? {
        let label = match key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        translated = translated
            .set(names::CERTIFICATE_PEM, certificates_pem(&certified.cert))
            .set(names::KEY_PEM, pem(label, key.secret_der()));
    }
    let algorithm = if checks_host(config)? {
        "https"
    } else {
        "none"
    };
    Ok(translated.set(names::HOST_CHECK, algorithm))
}

fn certificates_pem(all: &[CertificateDer<'_>]) -> String {
    all.iter().map(|it| pem("CERTIFICATE", it)).collect()
}

fn pem(label: &str, der: &[u8]) -> String {
    // RFC 7468: lines of 64 characters.
    let lines = Vec::from_iter(der.chunks(48).map(|it| BASE64_STANDARD.encode(it))).join("\n");
    format!("-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn javas_stores_and_login_become_librdkafkas_settings() {
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../protocol/src/tls/fixtures");
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
        let java = ClientConfig::new()
            .set(names::PROTOCOL, "SASL_SSL")
            .set(
                names::JAAS,
                format!("{module} required username=ann password=\"a b\";"),
            )
            .set(names::TRUSTSTORE, format!("{dir}/truststore.jks"))
            .set(names::KEYSTORE, format!("{dir}/keystore.jks"))
            .set(names::KEYSTORE_PASSWORD, "store-secret")
            .set(names::KEY_PASSWORD, "key-secret")
            .set(names::HOST_CHECK, "");
        let translated = java.security_for_librdkafka().unwrap();
        for (name, start) in [
            (names::MECHANISM, "PLAIN"),
            (names::PASSWORD, "a b"),
            (names::HOST_CHECK, "none"),
            (names::CA_PEM, "-----BEGIN CERTIFICATE"),
            (names::KEY_PEM, "-----BEGIN PRIVATE KEY"),
        ] {
            assert!(translated.get(name).unwrap().starts_with(start), "{name}");
        }
        assert_eq!(translated.security_for_librdkafka().unwrap(), translated);

        for (name, value, words) in [
            (names::KEY_PASSWORD, "hunter2", "keystore.jks"),
            (names::TRUSTSTORE_PASSWORD, "hunter2", "truststore.jks"),
            (names::KEYSTORE_TYPE, "PKCS11", "one of JKS"),
            (names::HOST_CHECK, "http", "expected https"),
            (names::VERSIONS, "TLSv1.1", "a list with"),
            (names::VERSIONS, "TLSv1.3", "for librdkafka"),
            (names::SUITES, "HIGH", "TLS_AES_128_GCM_SHA256"),
            (names::SUITES, "TLS_AES_256_GCM_SHA384", "for librdkafka"),
        ] {
            let error = java.clone().set(name, value).security_for_librdkafka();
            let error = error.unwrap_err().to_string();
            assert!(
                error.contains(words) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
