//! Dynamic configuration, stored in the cluster metadata: topic defaults, connection limits,
//! replication throttles, group settings and client metrics subscriptions.

use std::collections::BTreeMap;
use std::time::Duration;

use super::kafka::{Prefixed, synonyms, unsupported, without_effect};
use super::layers::{key_names, nearest_key, topic_default};
use super::security::{JAAS_CONFIG, STORE_REMEDY};
use super::table::config_table;
use super::{Allowed, BrokerConfig, ConfigDescription, Key, TopicConfig, ValueSource};

/// Explicitly set values, by name.
pub type Settings = BTreeMap<String, String>;

/// Static broker settings that can also be changed dynamically. A new one needs no feature level:
/// older brokers store it and ignore it.
const CHANGEABLE: &[&str] = &[
    AUTO_BALANCE,
    LEADER_REBALANCE,
    LEADER_REBALANCE_INTERVAL,
    OUTLIER_DETECTION,
    OUTLIER_LATENCY_MIN,
    "balance.backoff.ms",
    "balance.copies.max",
    "balance.copy.timeout.ms",
    "balance.dead.after.ms",
    "balance.dead.racks.enable",
    "balance.disk.high.percent",
    "balance.disk.low.percent",
    "balance.interval.ms",
    "balance.stable.after.ms",
    CLEANER_BACKOFF,
    "follower.fetch.last.tiered.offset.enable",
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "remote.backup.topics",
    "remote.backup.users.enable",
    "remote.copy.max.lag.ms",
    "remote.log.delete.delay.ms",
    "remote.log.lease.takeover",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.fetch.max.bytes.per.second",
];
pub const CLEANER_BACKOFF: &str = "log.cleaner.backoff.ms";
pub const AUTO_BALANCE: &str = "auto.balance.enable";
pub const LEADER_REBALANCE: &str = "auto.leader.rebalance.enable";
pub const LEADER_REBALANCE_INTERVAL: &str = "leader.imbalance.check.interval.seconds";
pub const OUTLIER_DETECTION: &str = "broker.outlier.detection.enable";
pub const OUTLIER_LATENCY_MIN: &str = "broker.outlier.latency.min.ms";
/// The end of the pause of the controller's automatic actions. It can only be set dynamically.
pub const PAUSED_UNTIL: &str = "automation.paused.until.ms";

/// Whether `name` governs the controller's automatic actions, and so has one dynamic value for all
/// brokers.
pub fn is_automation_setting(name: &str) -> bool {
    let others = [
        LEADER_REBALANCE,
        LEADER_REBALANCE_INTERVAL,
        OUTLIER_DETECTION,
        OUTLIER_LATENCY_MIN,
        PAUSED_UNTIL,
    ];
    is_balance_setting(name) || others.contains(&name)
}

/// Whether `name` is a setting of automatic balancing, of which only the controller's value counts.
pub fn is_balance_setting(name: &str) -> bool {
    name == AUTO_BALANCE || name.starts_with("balance.")
}

/// Kafka's thread pool sizes. Accepted for compatibility, and ignored.
const SIZED_BY_CORES: [&str; 6] = [
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
];

/// The replication throttles, which Kafka's tools set during a reassignment.
pub const LEADER_THROTTLE: &str = "leader.replication.throttled.rate";
pub const FOLLOWER_THROTTLE: &str = "follower.replication.throttled.rate";

const THROTTLES: [(&str, &[&str]); 3] = [
    (
        FOLLOWER_THROTTLE,
        &["Bytes a second that this broker fetches for throttled replicas while they catch up."],
    ),
    (
        LEADER_THROTTLE,
        &["Bytes a second that this broker sends to throttled replicas while they catch up."],
    ),
    (
        "replica.alter.log.dirs.io.max.bytes.per.second",
        &["Has no effect: a broker has one log directory."],
    ),
];

/// Whether `name` is one of the rates that Kafka's tools set during a reassignment.
pub fn is_throttle(name: &str) -> bool {
    THROTTLES.iter().any(|(throttle, _)| *throttle == name)
}

/// Kerberos settings. Accepted for compatibility, and ignored.
const KERBEROS: [&str; 1] = ["sasl.kerberos.min.time.before.relogin"];

/// A broker setting that can only be set dynamically.
struct Kept {
    name: &'static str,
    allowed: Allowed,
    /// `None`: as many as there are cores.
    default: Option<i64>,
    why: &'static [&'static str],
}

fn kept() -> impl Iterator<Item = Kept> {
    let threads = SIZED_BY_CORES.into_iter().map(|name| Kept {
        name,
        allowed: Allowed::integer(1, 10_000),
        default: None,
        why: &["Has no effect: a broker has a thread for each of its cores."],
    });
    let throttles = THROTTLES.into_iter().map(|(name, why)| Kept {
        name,
        allowed: Allowed::integer(0, i64::MAX),
        default: Some(i64::MAX),
        why,
    });
    let kerberos = KERBEROS.into_iter().map(|name| Kept {
        name,
        allowed: Allowed::integer(0, i64::MAX),
        default: Some(60_000),
        why: &["Has no effect: there is no Kerberos."],
    });
    let pause = Kept {
        name: PAUSED_UNTIL,
        allowed: Allowed::integer(0, i64::MAX),
        default: Some(0),
        why: &[
            "The controller's automatic actions are paused until this many milliseconds since 1970.",
        ],
    };
    threads.chain(throttles).chain(kerberos).chain([pause])
}

fn is_dynamic(name: &str) -> bool {
    topic_default(name).is_some()
        || CHANGEABLE.contains(&name)
        || kept().any(|kept| kept.name == name)
}

pub(super) const LONGEST_MILLIS: u64 = i32::MAX as u64;

config_table! {
    /// Per-group settings, under Kafka's names.
    #[derive(PartialEq, Debug)]
    pub struct GroupConfig {
        /// The session timeout in the consumer group protocol.
        "consumer.session.timeout.ms" as "group.consumer.session.timeout.ms" =>
            consumer_session_timeout: Duration = Duration::from_secs(45),
            Allowed::millis(1, LONGEST_MILLIS);

        /// The heartbeat interval in the consumer group protocol.
        "consumer.heartbeat.interval.ms" as "group.consumer.heartbeat.interval.ms" =>
            consumer_heartbeat_interval: Duration = Duration::from_secs(5),
            Allowed::millis(1, LONGEST_MILLIS);

        /// The shortest time between two assignments. Has no effect: assignments are immediate.
        "consumer.assignment.interval.ms" =>
            consumer_assignment_interval: Duration = Duration::from_secs(1),
            Allowed::millis(0, LONGEST_MILLIS);
    }
}

config_table! {
    /// A client metrics subscription (KIP-714). It is stored and described but, as in a Kafka
    /// without a telemetry plugin, no client is asked for metrics.
    #[derive(PartialEq, Debug)]
    pub struct ClientMetricsConfig {
        /// The push interval.
        "interval.ms" =>
            interval: Duration = Duration::from_secs(300),
            Allowed::millis(100, 3_600_000);

        /// Selects clients, such as `client_id=app.*`. Empty: all.
        "match" =>
            clients: Option<String> = None,
            Allowed::OptionalText("patterns as `name=regular expression`, separated by commas");

        /// Metric name prefixes. Empty: none; `*`: all.
        "metrics" =>
            metrics: Option<String> = None,
            Allowed::OptionalText("names, separated by commas");
    }
}

/// Why a dynamic setting was rejected.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SettingError {
    #[error("there is no setting `{name}` of {of}")]
    Unknown { name: String, of: &'static str },
    #[error("`{name}` does not change while brokers run: {}", instead(.name, .nearest))]
    Fixed {
        name: String,
        /// For an unknown name, the closest known one; for a synonym, its dynamic spelling.
        nearest: Option<&'static str>,
    },
    #[error(transparent)]
    Invalid(#[from] super::InvalidValue),
}

/// Advises a restart only if startup would apply the setting.
fn instead(name: &str, nearest: &Option<&'static str>) -> String {
    let key = Prefixed::parse(name)
        .filter(Prefixed::is_read)
        .map_or(name, |it| it.key);
    let is_static = key == JAAS_CONFIG || key_names().any(|it| it == key);
    if BrokerConfig::is_store_setting(name) {
        STORE_REMEDY.to_owned()
    } else if let Some(nearest) = nearest {
        format!("did you mean `{nearest}`?")
    } else if is_static || BrokerConfig::key_of_synonym(name).is_some() {
        "start them with another value".to_owned()
    } else if let Some(found) = unsupported::find(name) {
        format!("it is not supported at all, as {}", found.reason)
    } else if without_effect::contains(name) {
        "this setting of Kafka has no effect here".to_owned()
    } else {
        "there is no such setting".to_owned()
    }
}

impl BrokerConfig {
    /// Validates a dynamic broker setting, and returns the value to store.
    pub fn changed(name: &str, value: &str) -> Result<String, SettingError> {
        if let Some((broker_name, key)) = topic_default(name) {
            let mut config = TopicConfig::default();
            key.set_as(broker_name, &mut config, value)?;
            return Ok(key.get(&config));
        }
        if CHANGEABLE.contains(&name)
            && let Some(key) = Self::key(name)
        {
            let mut config = Self::default();
            key.set(&mut config, value)?;
            return Ok(key.get(&config));
        }
        if let Some(Kept {
            name: key, allowed, ..
        }) = kept().find(|kept| kept.name == name)
        {
            let number = allowed.number(value).ok_or_else(|| super::InvalidValue {
                key,
                value: value.to_owned(),
                allowed,
            })?;
            return Ok(number.to_string());
        }
        // An unknown name may be a static Kafka setting, for which Kafka returns the same error.
        let is_known = key_names().any(|known| known == name);
        let nearest = match Self::key_of_synonym(name) {
            Some(key) if is_dynamic(key) => Some(key),
            _ if is_known => None,
            _ => nearest_key(name),
        };
        Err(SettingError::Fixed {
            name: name.to_owned(),
            nearest,
        })
    }

    /// The setting behind another of Kafka's names: `log.retention.ms` for `log.retention.hours`.
    #[doc(hidden)]
    pub fn key_of_synonym(name: &str) -> Option<&'static str> {
        synonyms::ALL
            .iter()
            .find(|it| it.name == name)
            .map(|it| it.key)
    }

    /// Applies the dynamic values that `value_of` finds, except topic defaults. Invalid ones, which
    /// a newer controller may have stored, are ignored.
    #[doc(hidden)]
    pub fn with_changed<'a>(mut self, value_of: impl Fn(&str) -> Option<&'a str>) -> Self {
        for &name in CHANGEABLE {
            if let Some((key, value)) = Self::key(name).zip(value_of(name)) {
                let _ = key.set(&mut self, value);
            }
        }
        self
    }

    /// Rejects limits that admit no client, as Kafka does.
    #[doc(hidden)]
    pub fn check_connection_limits(&self) -> Result<(), String> {
        if self.max_connections_per_ip == 0 && self.max_connections_per_ip_overrides.is_empty() {
            let message = "`max.connections.per.ip` of 0 admits no client: raise it, or set \
                           `max.connections.per.ip.overrides` with it";
            return Err(message.to_owned());
        }
        Ok(())
    }

    /// Describes every broker setting, with the cluster-wide (`all`) and per-broker (`own`) dynamic
    /// overrides.
    pub fn describe_changed(
        &self,
        cores: u16,
        all: &Settings,
        own: &Settings,
    ) -> Vec<ConfigDescription> {
        let mut described = self.describe();
        described.extend(kept().map(|kept| {
            let value = kept.default.unwrap_or_else(|| cores.into());
            ConfigDescription::new(kept.name, value.to_string(), kept.allowed, kept.why)
        }));
        for setting in &mut described {
            setting.read_only = !is_dynamic(setting.name);
            let layers = [
                (all, ValueSource::AllBrokers),
                (own, ValueSource::ThisBroker),
            ];
            for (settings, source) in layers {
                if let Some(value) = settings.get(setting.name) {
                    setting.value.clone_from(value);
                    setting.source = source;
                }
            }
        }
        described
    }
}

impl TopicConfig {
    /// Applies dynamic broker settings to these topic defaults. Unknown or invalid ones are
    /// ignored.
    pub fn with_changed(&self, settings: &Settings) -> Self {
        let mut config = self.clone();
        for (name, value) in settings {
            if let Some((broker_name, key)) = topic_default(name) {
                let _ = key.set_as(broker_name, &mut config, value);
            }
        }
        config
    }
}

impl GroupConfig {
    /// The broker's defaults for groups.
    pub fn of_broker(broker: &BrokerConfig) -> Self {
        Self {
            consumer_session_timeout: broker.group_consumer_session_timeout,
            consumer_heartbeat_interval: broker.group_consumer_heartbeat_interval,
            ..Self::default()
        }
    }

    /// Validates a setting, and returns the value to store.
    pub fn changed(name: &str, value: &str) -> Result<String, SettingError> {
        changed(Self::KEYS, name, value, "groups")
    }

    pub fn with(&self, settings: &Settings) -> Self {
        let mut config = self.clone();
        for (name, value) in settings {
            // Unknown or invalid settings are ignored, as for topic defaults.
            let _ = Self::key(name).map(|key| key.set(&mut config, value));
        }
        config
    }
}

impl ClientMetricsConfig {
    /// Validates a setting, and returns the value to store.
    pub fn changed(name: &str, value: &str) -> Result<String, SettingError> {
        changed(Self::KEYS, name, value, "client metrics")
    }
}

pub(super) fn changed<C: Default>(
    keys: &[Key<C>],
    name: &str,
    value: &str,
    of: &'static str,
) -> Result<String, SettingError> {
    let key = keys.iter().find(|key| key.name == name);
    let key = key.ok_or_else(|| SettingError::Unknown {
        name: name.to_owned(),
        of,
    })?;
    let mut config = C::default();
    key.set(&mut config, value)?;
    Ok(key.get(&config))
}
