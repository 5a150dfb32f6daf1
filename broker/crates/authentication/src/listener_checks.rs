//! The means of checking credentials that differ by listener.

use corelog_config::BrokerConfig;
use corelog_protocol::sasl::Mechanism;

use crate::SettingError;
use crate::jaas_users::JaasUsers;
use crate::mapping_rules::MappingRules;
use crate::tokens::{KeyCaches, TokenValidator};

/// The default accepts neither PLAIN nor tokens.
#[derive(Default)]
pub(crate) struct ListenerChecks {
    /// The listener whose prefix applies, if any.
    name: Option<String>,
    pub(crate) mapping_rules: MappingRules,
    pub(crate) plain: Option<PlainUsers>,
    pub(crate) tokens: Option<TokenValidator>,
}

pub(crate) enum PlainUsers {
    Stored,
    Jaas(JaasUsers),
}

impl ListenerChecks {
    /// One for each listener that has TLS or SASL.
    pub(crate) fn start_all(
        config: &BrokerConfig,
        keys: &mut KeyCaches,
    ) -> Result<Vec<Self>, SettingError> {
        let mut all: Vec<Self> = Vec::new();
        for (name, port) in config.login_ports() {
            if port.protocols.is_secured() && !all.iter().any(|it| it.is_for(name)) {
                all.push(Self::start(&config.for_logins_on(name), name, keys)?);
            }
        }
        Ok(all)
    }

    fn start(
        config: &BrokerConfig,
        name: Option<&str>,
        keys: &mut KeyCaches,
    ) -> Result<Self, SettingError> {
        let mut checks = Self {
            name: name.map(str::to_owned),
            mapping_rules: MappingRules::parse(&config.ssl_principal_mapping_rules)?,
            ..Self::default()
        };
        let mut ports = config.login_ports();
        ports.retain(|it| checks.is_for(it.0));
        let offers = |mechanism| ports.iter().any(|it| it.1.offers(mechanism));
        let modules = |mechanism| {
            let found = config.login_modules(name, mechanism);
            found.map_err(|problem| SettingError::new("JAAS", problem))
        };
        if offers(Mechanism::Plain) {
            checks.plain = Some(match modules(Mechanism::Plain)? {
                Some(modules) => PlainUsers::Jaas(JaasUsers::new(&modules)?),
                None => PlainUsers::Stored,
            });
        }
        if offers(Mechanism::OAuthBearer) {
            let keys = keys.get_or_start(config, modules(Mechanism::OAuthBearer)?)?;
            checks.tokens = Some(TokenValidator::new(config, keys));
        }
        Ok(checks)
    }

    pub(crate) fn is_for(&self, listener: Option<&str>) -> bool {
        let own = self.name.as_deref().unwrap_or_default();
        own.eq_ignore_ascii_case(listener.unwrap_or_default())
    }
}
