//! Builds rustls's configuration from the `ssl.` settings.

use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use corelog_protocol::tls::{self, Trust};
use rustls::client::Resumption;
use rustls::sign::SingleCertAndKey;
use tracing::warn;

use super::key_material::KeyMaterial;
use super::security::invalid;
use super::security_names::{CA, HOST_CHECK, SUITES, VERSIONS};
use super::{ClientConfig, ConfigError};

static SYSTEM_AUTHORITIES: LazyLock<Option<Arc<Trust>>> = LazyLock::new(|| {
    let found = rustls_native_certs::load_native_certs().certs;
    (!found.is_empty()).then(|| Trust::new(&found))
});

pub(crate) struct TlsSettings {
    config: ClientConfig,
    last_valid: Mutex<(KeyMaterial, Arc<rustls::ClientConfig>)>,
}

impl TlsSettings {
    pub(super) fn read(config: &ClientConfig) -> Result<Self, ConfigError> {
        let material = KeyMaterial::read(config)?;
        let built = build(config, &material)?;
        Ok(Self {
            config: config.clone(),
            last_valid: Mutex::new((material, built)),
        })
    }

    /// Reads the files again, since a client may outlive its certificate. Blocks.
    pub(crate) fn reload(&self) -> Arc<rustls::ClientConfig> {
        let mut last_valid = self
            .last_valid
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let reloaded = KeyMaterial::read(&self.config).and_then(|material| {
            if material != last_valid.0 {
                let built = build(&self.config, &material)?;
                *last_valid = (material, built);
            }
            Ok(())
        });
        if let Err(error) = reloaded {
            warn!(%error, "keeping the certificates that were read before");
        }
        Arc::clone(&last_valid.1)
    }
}

fn build(
    config: &ClientConfig,
    material: &KeyMaterial,
) -> Result<Arc<rustls::ClientConfig>, ConfigError> {
    let trust = match material.authorities(config)? {
        Some(authorities) => Trust::new(&authorities),
        None => SYSTEM_AUTHORITIES
            .clone()
            .ok_or(ConfigError::MissingValue { name: CA })?,
    };
    let (versions, suites) = (restriction(config, VERSIONS), restriction(config, SUITES));
    let (provider, usable) = tls::restricted(versions, suites, None);
    let builder = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&usable)
        .map_err(|_| match suites {
            Some(list) => {
                let expected = format!("one that suits {VERSIONS}, out of {}", tls::suite_names());
                invalid(SUITES, list, &expected)
            }
            None => invalid(
                VERSIONS,
                versions.unwrap_or_default(),
                "a list with TLSv1.2 or TLSv1.3",
            ),
        })?
        .dangerous()
        .with_custom_certificate_verifier(trust.server_verifier(checks_host(config)?));
    let mut built = match material.identity(config)? {
        None => builder.with_no_client_auth(),
        Some((key, _)) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
    };
    // Brokers resume no sessions.
    built.resumption = Resumption::disabled();
    Ok(Arc::new(built))
}

pub(super) fn checks_host(config: &ClientConfig) -> Result<bool, ConfigError> {
    let text = config.get(HOST_CHECK).unwrap_or("https").trim();
    match text.to_ascii_lowercase().as_str() {
        "https" => Ok(true),
        "" | "none" => Ok(false),
        _ => Err(invalid(HOST_CHECK, text, "https, none, or nothing")),
    }
}

/// An empty list restricts nothing.
pub(super) fn restriction<'a>(config: &'a ClientConfig, name: &str) -> Option<&'a str> {
    config.get(name).filter(|it| !it.trim().is_empty())
}
