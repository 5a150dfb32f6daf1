//! The certificates and the key that the `ssl.` settings name or contain.

use std::fmt::Display;
use std::path::Path;

use corelog_protocol::tls::{self, Passwords};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::file::read_bounded;
use super::security::invalid;
use super::{ClientConfig, ConfigError, security_names as names};

/// The bytes as they were at one moment. Comparing them is much cheaper than decrypting them.
#[derive(PartialEq)]
pub(super) struct KeyMaterial {
    authorities: Option<Source>,
    /// Holds the key too, unless `key` is set.
    chain: Option<Source>,
    key: Option<Source>,
}

impl KeyMaterial {
    /// Blocks.
    pub(super) fn read(config: &ClientConfig) -> Result<Self, ConfigError> {
        // A file's format is known by its contents, but other types are not files.
        for name in [names::TRUSTSTORE_TYPE, names::KEYSTORE_TYPE] {
            let text = config.get(name).unwrap_or_default().trim();
            if !["", "JKS", "PKCS12", "PEM"].contains(&&*text.to_ascii_uppercase()) {
                return Err(invalid(name, text, "one of JKS, PKCS12, PEM"));
            }
        }
        let first = |names: &[&'static str]| {
            let mut set = names
                .iter()
                .filter_map(|&name| Some((name, config.get(name)?.trim())));
            // librdkafka's word for the system's authorities.
            let found = set.find(|it| *it != (names::CA, "probe") || Path::new(it.1).exists());
            found
                .map(|(name, value)| Source::read(name, value))
                .transpose()
        };
        let chain = first(&[
            names::CERTIFICATE,
            names::CERTIFICATE_PEM,
            names::KEYSTORE_CHAIN,
            names::KEYSTORE,
        ])?;
        let key = first(&[names::KEY, names::KEY_PEM, names::KEYSTORE_KEY])?;
        if let (None, Some(key)) = (&chain, &key) {
            let name = match key.name {
                names::KEYSTORE_KEY => names::KEYSTORE_CHAIN,
                _ => names::CERTIFICATE,
            };
            return Err(ConfigError::MissingValue { name });
        }
        let authorities = first(&[
            names::CA,
            names::CA_PEM,
            names::TRUSTSTORE_PEM,
            names::TRUSTSTORE,
        ])?;
        Ok(Self {
            authorities,
            chain,
            key,
        })
    }

    /// `None` stands for the system's.
    pub(super) fn authorities(
        &self,
        config: &ClientConfig,
    ) -> Result<Option<Vec<CertificateDer<'static>>>, ConfigError> {
        let password = config.get(names::TRUSTSTORE_PASSWORD);
        let parse = |it: &Source| it.check(tls::truststore(&it.bytes, password));
        self.authorities.as_ref().map(parse).transpose()
    }

    /// The client's certificate, and its decrypted key.
    pub(super) fn identity(
        &self,
        config: &ClientConfig,
    ) -> Result<Option<(CertifiedKey, PrivateKeyDer<'static>)>, ConfigError> {
        let Some(store) = &self.chain else {
            return Ok(None);
        };
        let key_password = config.get(names::KEY_PASSWORD);
        let (chain, key) = match &self.key {
            Some(key) => (
                store.check(tls::certificates(&store.bytes))?,
                key.check(tls::decrypted_key(&key.bytes, key_password))?,
            ),
            None => {
                let passwords = Passwords::new(config.get(names::KEYSTORE_PASSWORD), key_password);
                store.check(tls::keystore_entry(&store.bytes, passwords))?
            }
        };
        let certified = store.check(tls::certified_key(chain, key.clone_key()))?;
        Ok(Some((certified, key)))
    }
}

/// One setting's file or text.
#[derive(PartialEq)]
struct Source {
    name: &'static str,
    path: Option<String>,
    bytes: Vec<u8>,
}

impl Source {
    fn read(name: &'static str, value: &str) -> Result<Self, ConfigError> {
        let mut source = Self {
            name,
            path: None,
            bytes: value.into(),
        };
        if name.ends_with(".location") {
            // Any other error would quote the key.
            if value.contains("-----BEGIN") {
                return source.check(Err("write it to a file, and name the file"));
            }
            source.path = Some(value.to_owned());
            source.bytes = source.check(read_bounded(Path::new(value)))?;
        }
        Ok(source)
    }

    fn check<T>(&self, result: Result<T, impl Display>) -> Result<T, ConfigError> {
        result.map_err(|error| ConfigError::File {
            path: self.path.as_deref().unwrap_or("PEM text").into(),
            reason: format!("cannot be used as {}: {error}", self.name),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_not_quoted_even_in_place_of_its_path() {
        for name in [names::CERTIFICATE, names::CERTIFICATE_PEM] {
            let config = ClientConfig::new().set(name, "-----BEGIN PRIVATE KEY-----\nhunter2");
            let parsed = KeyMaterial::read(&config).and_then(|it| it.identity(&config));
            assert!(parsed.is_err_and(|it| !format!("{it} {it:?}").contains("hunter2")));
        }
    }
}
