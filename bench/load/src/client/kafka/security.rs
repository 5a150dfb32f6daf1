//! The TLS and SASL settings for `kafka://`.

use std::sync::OnceLock;

use anyhow::{Result, ensure};
use corelog_client::ClientConfig;

use crate::servers::Servers;

static SECURITY: OnceLock<Security> = OnceLock::new();

struct Security {
    /// The brokers that the settings are for, which exclude the embedded one.
    servers: Vec<Servers>,
    native: ClientConfig,
    librdkafka: ClientConfig,
}

pub(crate) fn init(servers: &[Servers], connections: &ClientConfig) -> Result<()> {
    let config = connections.security_for_librdkafka()?;
    let needs_openssl = config.iter().any(|(name, value)| {
        name.starts_with("ssl.") || (name == "sasl.mechanism" && value != "PLAIN")
    });
    ensure!(
        cfg!(feature = "kafka-tls") || !needs_openssl,
        "for TLS or SCRAM with kafka://, build corelog-bench with `--features kafka-tls`"
    );
    // The other settings may have values that only librdkafka takes.
    let is_security = |name: &str| {
        ["security.", "ssl.", "sasl."]
            .iter()
            .any(|it| name.starts_with(it))
    };
    let native = connections.iter().filter(|(name, _)| is_security(name));
    SECURITY.get_or_init(|| Security {
        servers: servers.to_vec(),
        native: native.fold(ClientConfig::new(), |all, (name, value)| {
            all.set(name, value)
        }),
        librdkafka: config,
    });
    Ok(())
}

/// By librdkafka's names.
pub(super) fn settings(bootstrap: &str) -> impl Iterator<Item = (&str, &str)> {
    of(bootstrap)
        .into_iter()
        .flat_map(|it| it.librdkafka.iter())
}

/// By the names of Corelog's client.
pub(super) fn native_settings(bootstrap: &str) -> ClientConfig {
    of(bootstrap).map_or_else(ClientConfig::new, |it| it.native.clone())
}

fn of(bootstrap: &str) -> Option<&'static Security> {
    let is_meant = |it: &Servers| it.list() == bootstrap;
    SECURITY.get().filter(|it| it.servers.iter().any(is_meant))
}
