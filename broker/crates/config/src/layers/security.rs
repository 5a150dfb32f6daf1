//! Kafka's settings for TLS, SASL and ACLs. Kafka reads them only for a secured listener or an
//! authorizer, so a value that is unusable here fails startup only then.

use super::{ConfigError, ConfigLayers, Entry};
use crate::security::{PER_LISTENER, override_name};
use crate::{BrokerConfig, PLAINTEXT, kafka};

/// Settings that hold PEM text.
const INLINE_PEM: [&str; 3] = [
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.truststore.certificates",
];

impl ConfigLayers {
    /// Sets a security setting, and keeps its error for [`Self::check_security_entries`].
    pub(super) fn set_security(&mut self, entry: &Entry) {
        match self.try_set_security(entry) {
            Ok(()) => self.security_errors.remove(&entry.name),
            Err(error) => self.security_errors.insert(entry.name.clone(), error),
        };
    }

    fn try_set_security(&mut self, entry: &Entry) -> Result<(), ConfigError> {
        let unsupported = |reason| ConfigError::Unsupported {
            origin: entry.origin.clone(),
            key: entry.name.clone(),
            reason,
        };
        if INLINE_PEM.iter().any(|it| entry.name.ends_with(it)) && !entry.value.is_empty() {
            return Err(unsupported(
                "keys and certificates are read from `ssl.keystore.location` and `ssl.truststore.location`",
            ));
        }
        let mut keys = BrokerConfig::KEYS.iter().map(|key| key.name);
        let key = keys.find(|key| kafka::is_for_security(key) && entry.name.ends_with(key));
        let Some(key) = key.filter(|_| entry.name.starts_with("listener.name.")) else {
            return self.set_now(entry);
        };
        if !PER_LISTENER.contains(&key) {
            return Err(unsupported(
                "all listeners share this setting, so it takes no prefix",
            ));
        }
        self.changed(key, &entry.value)
            .map_err(|it| entry.invalid(it))?;
        let overrides = &mut self.config.listener_overrides;
        overrides.insert(entry.name.to_ascii_lowercase(), entry.value.clone());
        Ok(())
    }

    pub(super) fn check_security_entries(&mut self) -> Result<(), ConfigError> {
        let config = &self.config;
        for (name, error) in std::mem::take(&mut self.security_errors) {
            if config.is_secured() || config.enforces_acls_by_default() {
                return Err(error);
            }
            self.without_effect.insert(name);
        }
        let ports = config.client_ports().into_iter();
        let used: Vec<_> = ports
            .filter(|(_, port)| port.protocols.is_secured())
            .map(|(it, _)| it.name.unwrap_or(PLAINTEXT))
            .chain(config.peer_tls_listeners().flatten())
            .flat_map(|name| PER_LISTENER.map(|key| override_name(name, key)))
            .collect();
        let unused = config
            .listener_overrides
            .keys()
            .filter(|it| !used.contains(it));
        self.without_effect.extend(unused.cloned());
        let is_for_ports = |key: &&str| key.starts_with("ssl.") || key.starts_with("sasl.");
        let mut written = self.in_force.keys().copied().filter(is_for_ports);
        let built_in = BrokerConfig::default();
        let is_changed = |name: &&str| {
            BrokerConfig::key(name).is_some_and(|it| it.get(config) != it.get(&built_in))
        };
        if let Some(name) = written.find(is_changed)
            && !config.is_secured()
        {
            self.warnings.push(format!(
                "`{name}` has no effect, because every port is PLAINTEXT: set `security.protocols`"
            ));
        }
        Ok(())
    }
}
