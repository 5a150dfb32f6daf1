//! The TLS and SASL settings of librdkafka's clients.

use std::sync::OnceLock;

use anyhow::{Result, ensure};
use corelog_client::ClientConfig;

use crate::servers::Servers;

/// With the brokers that they are for, which exclude the embedded one.
static SETTINGS: OnceLock<(Vec<Servers>, ClientConfig)> = OnceLock::new();

pub(crate) fn init(servers: &[Servers], connections: &ClientConfig) -> Result<()> {
    let config = connections.security_for_librdkafka()?;
    let needs_openssl = config.iter().any(|(name, value)| {
        name.starts_with("ssl.") || (name == "sasl.mechanism" && value != "PLAIN")
    });
    ensure!(
        cfg!(feature = "kafka-tls") || !needs_openssl,
        "for TLS or SCRAM with kafka://, build corelog-bench with `--features kafka-tls`"
    );
    SETTINGS.get_or_init(|| (servers.to_vec(), config));
    Ok(())
}

pub(crate) fn settings(bootstrap: &str) -> impl Iterator<Item = (&str, &str)> {
    let found = SETTINGS
        .get()
        .filter(|(servers, _)| servers.iter().any(|it| it.list() == bootstrap));
    found.into_iter().flat_map(|(_, config)| config.iter())
}
