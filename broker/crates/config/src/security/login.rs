//! The settings of logins, which may differ by listener and mechanism. As in Kafka, the longest
//! prefix counts.

use std::time::Duration;

use corelog_protocol::sasl::Mechanism;

use super::jaas::JAAS_CONFIG;
use super::{PER_LISTENER, PortSecurity, override_name};
use crate::endpoints::items;
use crate::kafka::Prefixed;
use crate::value::ConfigValue;
use crate::{BrokerConfig, ByteSize, PLAINTEXT};

const MAPPING_RULES: &str = "ssl.principal.mapping.rules";
const MAX_REAUTH: &str = "connections.max.reauth.ms";
const MAX_RECEIVE_SIZE: &str = "sasl.server.max.receive.size";
const TOKENS: &str = "sasl.oauthbearer.";

impl Prefixed<'_> {
    /// Whether the key, which is a row or [`JAAS_CONFIG`], is read with this prefix.
    pub(crate) fn is_read(&self) -> bool {
        match (self.key, self.mechanism) {
            (JAAS_CONFIG, Some(_)) | (MAX_REAUTH, _) | (MAPPING_RULES | MAX_RECEIVE_SIZE, None) => {
                true
            }
            (key, None) => PER_LISTENER.contains(&key) || key.starts_with(TOKENS),
            (key, Some(mechanism)) => {
                mechanism == Mechanism::OAuthBearer && key.starts_with(TOKENS)
            }
        }
    }
}

impl PortSecurity {
    pub fn offers(&self, mechanism: Mechanism) -> bool {
        self.protocols.has_sasl() && self.mechanisms.contains(mechanism.name())
    }
}

/// A `listener` here is the one whose prefix applies to a port, if any.
#[doc(hidden)]
impl BrokerConfig {
    pub fn kafka_login_listener<'a>(&self, name: Option<&'a str>) -> Option<&'a str> {
        name.or(Some(PLAINTEXT))
    }

    pub fn native_login_listener<'a>(&'a self, name: Option<&'a str>) -> Option<&'a str> {
        name.or_else(|| self.followed_by_listen())
    }

    /// Every client port, with its listener. Two ports may have the same.
    pub fn login_ports(&self) -> Vec<(Option<&str>, PortSecurity)> {
        let kafka = self.listeners_for_kafka().into_iter();
        let kafka = kafka.map(|it| {
            (
                self.kafka_login_listener(it.name),
                self.kafka_port_security(it.name),
            )
        });
        let native = self.native_ports();
        let native = native.map(|(it, port)| (self.native_login_listener(it.name), port));
        kafka.chain(native).collect()
    }

    /// A copy that has the listener's mapping rules and settings for tokens.
    pub fn for_logins_on(&self, listener: Option<&str>) -> Self {
        let mut config = self.clone();
        let keys = Self::KEYS.iter();
        for key in keys.filter(|it| it.name == MAPPING_RULES || it.name.starts_with(TOKENS)) {
            if let Some(value) = self.login_override(listener, Mechanism::OAuthBearer, key.name) {
                key.set(&mut config, value)
                    .expect("an override was checked when it was set");
            }
        }
        config
    }

    pub fn max_reauth_on(&self, listener: Option<&str>, mechanism: Mechanism) -> Duration {
        self.login_override(listener, mechanism, MAX_REAUTH)
            .and_then(|value| ConfigValue::parse(value, &Self::key(MAX_REAUTH)?.allowed))
            .unwrap_or(self.connections_max_reauth)
    }

    pub fn sasl_max_receive_size_on(&self, listener: Option<&str>) -> ByteSize {
        self.overridden(listener, MAX_RECEIVE_SIZE)
            .unwrap_or(self.sasl_server_max_receive_size)
    }
}

impl BrokerConfig {
    /// Whether clients of this node, or its controllers' listener, use SASL.
    pub(crate) fn uses_sasl(&self) -> bool {
        self.has_port(|it| it.protocols.has_sasl()) || self.peer_protocols().has_sasl()
    }

    fn login_override(
        &self,
        listener: Option<&str>,
        mechanism: Mechanism,
        key: &str,
    ) -> Option<&String> {
        let names = [
            mechanism_override_name(listener?, mechanism, key),
            override_name(listener?, key),
        ];
        names
            .iter()
            .find_map(|name| self.listener_overrides.get(name))
    }

    pub(super) fn check_logins(&self) -> Result<(), String> {
        for (listener, port) in self.login_ports() {
            self.check_port(listener, port)
                .map_err(|problem| match listener {
                    Some(name) if name != PLAINTEXT => format!("listener {name}: {problem}"),
                    _ => problem,
                })?;
        }
        Ok(())
    }

    fn check_port(&self, listener: Option<&str>, port: PortSecurity) -> Result<(), String> {
        if port.protocols.has_sasl() && port.mechanisms.names().next().is_none() {
            return Err("SASL needs a mechanism: name one in `sasl.enabled.mechanisms`".to_owned());
        }
        for &mechanism in Mechanism::ALL.iter().filter(|it| port.offers(**it)) {
            self.login_modules(listener, mechanism)?;
        }
        match port.offers(Mechanism::OAuthBearer) {
            true => self.for_logins_on(listener).check_tokens(),
            false => Ok(()),
        }
    }

    fn check_tokens(&self) -> Result<(), String> {
        const UNVERIFIABLE: &str = "OAUTHBEARER is enabled, and tokens cannot be verified";
        let Some(url) = &self.sasl_oauthbearer_jwks_endpoint_url else {
            return Err(format!("{UNVERIFIABLE}: set `{TOKENS}jwks.endpoint.url`"));
        };
        for (claim, expected, may_be_any) in [
            (
                "issuer",
                &self.sasl_oauthbearer_expected_issuer,
                self.sasl_oauthbearer_allow_unverified_issuer,
            ),
            (
                "audience",
                &self.sasl_oauthbearer_expected_audience,
                self.sasl_oauthbearer_allow_unverified_audience,
            ),
        ] {
            if expected.is_none() && !may_be_any {
                return Err(format!(
                    "{UNVERIFIABLE}: set `{TOKENS}expected.{claim}`, or accept any with \
                     `{TOKENS}allow.unverified.{claim}=true`"
                ));
            }
        }
        let problem = match &self.sasl_oauthbearer_allowed_urls {
            Some(allowed) if !items(allowed).any(|it| it == url) => "is not among the allowed URLs",
            None if url.to_ascii_lowercase().starts_with("http:") => {
                "is no `https:` URL, so whoever can alter that traffic can forge tokens"
            }
            _ => return Ok(()),
        };
        Err(format!(
            "`{TOKENS}jwks.endpoint.url` {problem}: to use it, list it in `{TOKENS}allowed.urls`"
        ))
    }
}

pub(crate) fn mechanism_override_name(listener: &str, mechanism: Mechanism, key: &str) -> String {
    override_name(&format!("{listener}.{mechanism}"), key)
}
