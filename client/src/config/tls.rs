//! Builds rustls's configuration from the files of the `ssl.` settings.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use corelog_protocol::tls;
use rustls::RootCertStore;
use rustls::client::Resumption;
use rustls::sign::SingleCertAndKey;
use tracing::warn;

use super::security::{CA, CERTIFICATE, KEY};
use super::{ConfigError, ConfigReader};

static SYSTEM_AUTHORITIES: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(authorities)
});

pub(crate) struct TlsSettings {
    files: TlsFiles,
    last_valid: Mutex<Arc<rustls::ClientConfig>>,
}

struct TlsFiles {
    authorities: Option<PathBuf>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl TlsSettings {
    pub(super) fn read(keys: &mut ConfigReader<'_>) -> Result<Self, ConfigError> {
        let files = TlsFiles {
            authorities: keys.text(CA).map(PathBuf::from),
            certificate: keys.text(CERTIFICATE).map(PathBuf::from),
            key: keys.text(KEY).map(PathBuf::from),
        };
        if files.key.is_some() && files.certificate.is_none() {
            return Err(ConfigError::MissingValue { name: CERTIFICATE });
        }
        let last_valid = Mutex::new(Arc::new(files.load()?));
        Ok(Self { files, last_valid })
    }

    /// Reads the files again, since a client may outlive its certificate. Blocks.
    pub(crate) fn reload(&self) -> Arc<rustls::ClientConfig> {
        let mut last_valid = self
            .last_valid
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        match self.files.load() {
            Ok(config) => *last_valid = Arc::new(config),
            Err(error) => warn!(%error, "keeping the certificates that were read before"),
        }
        Arc::clone(&last_valid)
    }
}

impl TlsFiles {
    fn load(&self) -> Result<rustls::ClientConfig, ConfigError> {
        let authorities = match &self.authorities {
            Some(path) => Arc::new(parse(CA, path, tls::authorities)?),
            None if SYSTEM_AUTHORITIES.is_empty() => {
                return Err(ConfigError::MissingValue { name: CA });
            }
            None => Arc::clone(&SYSTEM_AUTHORITIES),
        };
        let builder = rustls::ClientConfig::builder_with_provider(tls::provider())
            .with_safe_default_protocol_versions()
            .expect("the provider has cipher suites for the default versions")
            .with_root_certificates(authorities);
        let mut config = match &self.certificate {
            None => builder.with_no_client_auth(),
            Some(path) => {
                let chain = parse(CERTIFICATE, path, tls::certificates)?;
                let key = parse(KEY, self.key.as_ref().unwrap_or(path), tls::private_key)?;
                let certified = tls::certified_key(chain, key)
                    .map_err(|error| unusable(CERTIFICATE, path, error))?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certified)))
            }
        };
        // Brokers resume no sessions.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

fn parse<T>(
    name: &str,
    path: &Path,
    parser: fn(&[u8]) -> Result<T, tls::KeyFileError>,
) -> Result<T, ConfigError> {
    // Any other error would quote the key.
    if path.to_string_lossy().contains("-----BEGIN") {
        return Err(unusable(
            name,
            Path::new("PEM text"),
            "write it to a file, and name the file",
        ));
    }
    let pem = std::fs::read(path).map_err(|error| unusable(name, path, error))?;
    parser(&pem).map_err(|error| unusable(name, path, error))
}

fn unusable(name: &str, path: &Path, error: impl Display) -> ConfigError {
    ConfigError::File {
        path: path.to_owned(),
        reason: format!("cannot be used as {name}: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_in_place_of_its_path_is_not_quoted() {
        let text = Path::new("-----BEGIN PRIVATE KEY-----\nhunter2");
        let parsed = parse(KEY, text, tls::private_key);
        assert!(parsed.is_err_and(|it| !format!("{it} {it:?}").contains("hunter2")));
    }
}
