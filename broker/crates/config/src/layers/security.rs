//! Kafka's settings for TLS, SASL and ACLs. Kafka reads them only for a secured listener or an
//! authorizer, so one that is unusable or unknown here fails startup only then.

use corelog_protocol::sasl::{Mechanism, jaas};

use super::{ConfigError, ConfigLayers, Dialect, Entry, key_names, nearest_key};
use crate::BrokerConfig;
use crate::kafka::{self, Prefixed, without_prefix};
use crate::security::JAAS_CONFIG;
use crate::table::DidYouMean;

impl ConfigLayers {
    /// Sets a security setting, and keeps its error for [`Self::check_security_entries`].
    pub(super) fn set_security(&mut self, entry: &Entry) -> Result<(), ConfigError> {
        match self.try_set_security(entry) {
            Ok(()) => self.security_errors.remove(&entry.name),
            Err(error @ ConfigError::UnknownKey { .. }) => return Err(error),
            Err(error) => self.security_errors.insert(entry.name.clone(), error),
        };
        Ok(())
    }

    fn try_set_security(&mut self, entry: &Entry) -> Result<(), ConfigError> {
        let (name, key) = (&entry.name, without_prefix(&entry.name));
        let row = key_names().find(|it| *it == key);
        match (Prefixed::parse(name), row) {
            (None, Some(_)) => return self.set_now(entry),
            (Some(prefixed), Some(row)) if prefixed.is_read() => {
                self.changed(row, &entry.value)
                    .map_err(|it| entry.invalid(it))?;
            }
            (Some(prefixed), Some(_)) => {
                let of = prefixed.mechanism.map_or("listener", |_| "mechanism");
                return Err(entry.unusable(format!("`{name}`: `{key}` takes no prefix of a {of}")));
            }
            (Some(prefixed), None) if key == JAAS_CONFIG && prefixed.is_read() => {
                if let Err(error) = jaas::parse_modules(&entry.value)
                    && !entry.value.is_empty()
                {
                    return Err(entry.unusable(format!("the value of `{name}`, {error}")));
                }
            }
            (_, None) if key == JAAS_CONFIG => {
                self.warnings.push(format!(
                    "{entry} is ignored, as in Kafka: it needs a prefix such as \
                     `listener.name.sasl_ssl.plain.`, in a variable with `__` for `_` and `___` for `-`"
                ));
                return Ok(());
            }
            (_, None) if kafka::is_listed(key) => return self.ignore_or_refuse(entry),
            (_, None) if entry.dialect == Dialect::Kafka => {
                return Err(entry.unusable(format!(
                    "there is no setting `{name}`, here or in Apache Kafka: remove or correct it{}",
                    DidYouMean(nearest_key(key))
                )));
            }
            (_, None) => {
                return Err(ConfigError::UnknownKey {
                    origin: entry.origin.clone(),
                    key: name.clone(),
                    nearest: nearest_key(key),
                });
            }
        }
        let overrides = &mut self.config.listener_overrides;
        overrides.insert(name.to_ascii_lowercase(), entry.value.clone());
        Ok(())
    }

    pub(super) fn check_security_entries(&mut self) -> Result<(), ConfigError> {
        let config = &self.config;
        let mut unused = Vec::new();
        for (name, error) in std::mem::take(&mut self.security_errors) {
            if is_used(config, &name) || (lacks_listener(config, &name) && config.is_secured()) {
                return Err(error);
            }
            unused.push(name);
        }
        let overrides = config.listener_overrides.iter();
        for (name, value) in overrides.filter(|(name, _)| !is_used(config, name)) {
            if config.is_secured()
                && lacks_listener(config, name)
                && may_restrict(config, name, value)
            {
                let what = format!(
                    "`{name}` is for a listener that does not exist: remove it, or correct its name, \
                     in a variable with `__` for `_` and `___` for `-`"
                );
                return Err(ConfigError::Contradiction { what });
            }
            unused.push(name.clone());
        }
        if !unused.is_empty() {
            self.warnings.push(format!(
                "no listener of this node has the name or the security protocol for these \
                 settings, so they protect nothing: {}",
                unused.join(", ")
            ));
        }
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

/// Whether this node has a port to which the setting would apply.
fn is_used(config: &BrokerConfig, name: &str) -> bool {
    match Prefixed::parse(name) {
        Some(prefixed) => {
            let controllers = config.controller_names().map(Some);
            controllers
                .map(|it| (it, config.native_port_security(it)))
                .chain(config.login_ports())
                .filter_map(|(listener, port)| listener.filter(|_| port.protocols.is_secured()))
                .chain(config.peer_tls_listeners().flatten())
                .any(|it| it.eq_ignore_ascii_case(prefixed.listener))
        }
        None if is_for_sasl(name) => config.uses_sasl(),
        // The keys of tokens are fetched over TLS.
        None if super::images::is_only_for_tls(name) => {
            config.uses_tls() || config.uses_mechanism(Mechanism::OAuthBearer.name())
        }
        None => config.is_secured() || config.enforces_acls_by_default(),
    }
}

/// Also if `ssl.` was written for `sasl.`, as in `ssl.enabled.mechanisms`.
fn is_for_sasl(name: &str) -> bool {
    match name.strip_prefix("ssl.") {
        Some(rest) => key_names().any(|it| it.strip_prefix("sasl.") == Some(rest)),
        None => name.starts_with("sasl."),
    }
}

/// Whether a setting with a prefix may keep out a client that the shared settings let in.
fn may_restrict(config: &BrokerConfig, name: &str, value: &str) -> bool {
    match without_prefix(name) {
        // The shared value does not apply to SASL_SSL.
        "ssl.client.auth" => !value.eq_ignore_ascii_case("none"),
        key if key.starts_with("ssl.key") => false,
        key => BrokerConfig::key(key).is_some_and(|row| {
            let mut own = config.clone();
            row.set(&mut own, value).is_err() || own != *config
        }),
    }
}

/// Whether the prefix names a listener that is neither this node's nor in the protocol map.
fn lacks_listener(config: &BrokerConfig, name: &str) -> bool {
    Prefixed::parse(name).is_some_and(|prefixed| {
        let map = config.protocol_map().unwrap_or_default();
        let own = config.login_ports().into_iter().filter_map(|it| it.0);
        let mut known = own
            .chain(config.controller_names())
            .chain(map.keys().map(String::as_str));
        !known.any(|it| it.eq_ignore_ascii_case(prefixed.listener))
    })
}
