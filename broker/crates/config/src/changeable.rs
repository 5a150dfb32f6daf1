//! Settings that change while brokers run, and are kept in the cluster's metadata: what brokers give their
//! topics, what groups set themselves, and which metrics of clients somebody asks for.

use std::collections::BTreeMap;
use std::time::Duration;

use super::layers::{key_names, nearest_key, topic_default};
use super::table::config_table;
use super::{Allowed, BrokerConfig, ConfigDescription, Key, TopicConfig, ValueSource};

/// What somebody set, by name.
pub type Settings = BTreeMap<String, String>;

/// Settings of a broker's own that may change while it runs.
const CHANGEABLE: [&str; 1] = [CLEANER_BACKOFF];
pub const CLEANER_BACKOFF: &str = "log.cleaner.backoff.ms";

/// Kafka's settings for what a broker here sizes by its cores. They are taken, kept and shown, and change
/// nothing.
const SIZED_BY_CORES: [&str; 6] = [
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
];

/// Bytes a second for a broker's replicas that catch up and that their topics list. Kafka's tools set them around a
/// move of replicas.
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
        &["Kept and shown; a broker has one log directory."],
    ),
];
/// Of logins by Kerberos, which do not exist here.
const KERBEROS: [&str; 1] = ["sasl.kerberos.min.time.before.relogin"];

/// A setting of Kafka's that a broker is given only while it runs.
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
        why: &["Kept and shown; a broker has a thread for each of its cores."],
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
        why: &["Kept and shown; nobody logs in yet."],
    });
    threads.chain(throttles).chain(kerberos)
}

const LONGEST_MILLIS: u64 = i32::MAX as u64;

config_table! {
    /// What a group sets itself, under Kafka's names.
    #[derive(Clone, PartialEq, Debug)]
    pub struct GroupConfig {
        /// With the consumer protocol, how long a member may be silent before it is taken for dead.
        "consumer.session.timeout.ms" as "group.consumer.session.timeout.ms" =>
            consumer_session_timeout: Duration = Duration::from_secs(45),
            Allowed::millis(1, LONGEST_MILLIS);

        /// With the consumer protocol, how often members are told to send a heartbeat.
        "consumer.heartbeat.interval.ms" as "group.consumer.heartbeat.interval.ms" =>
            consumer_heartbeat_interval: Duration = Duration::from_secs(5),
            Allowed::millis(1, LONGEST_MILLIS);

        /// With the consumer protocol, the least time between two assignments.
        /// Kept with the group and shown; assignments are made at once.
        "consumer.assignment.interval.ms" =>
            consumer_assignment_interval: Duration = Duration::from_secs(1),
            Allowed::millis(0, LONGEST_MILLIS);
    }
}

config_table! {
    /// Metrics that clients are asked for (KIP-714), under Kafka's names. They are kept and shown: as with
    /// Kafka's own broker, nobody is asked while no plug-in wants to know.
    #[derive(Clone, PartialEq, Debug)]
    pub struct ClientMetricsConfig {
        /// How often they are sent.
        "interval.ms" =>
            interval: Duration = Duration::from_secs(300),
            Allowed::millis(100, 3_600_000);

        /// Which clients are asked: names and regular expressions, such as `client_id=app.*`. Empty: all.
        "match" =>
            clients: Option<String> = None,
            Allowed::OptionalText("patterns as `name=regular expression`, separated by commas");

        /// The beginnings of the metrics' names. Empty: none; `*`: all.
        "metrics" =>
            metrics: Option<String> = None,
            Allowed::OptionalText("names, separated by commas");
    }
}

/// Why a setting was refused.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum SettingError {
    #[error("there is no setting `{name}` of {of}")]
    Unknown { name: String, of: &'static str },
    #[error("`{name}` does not change while brokers run: {}", instead(.nearest))]
    Fixed {
        name: String,
        /// Where the broker has no such setting: the one that may be meant.
        nearest: Option<&'static str>,
    },
    #[error(transparent)]
    Invalid(#[from] super::InvalidValue),
}

fn instead(nearest: &Option<&'static str>) -> String {
    match nearest {
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => "start them with another value".to_owned(),
    }
}

impl BrokerConfig {
    /// A setting that brokers take while they run, as it is kept.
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
        // Kafka knows many more names, and says the same of them.
        let is_known = key_names().any(|known| known == name);
        Err(SettingError::Fixed {
            name: name.to_owned(),
            nearest: if is_known { None } else { nearest_key(name) },
        })
    }

    /// Every setting of the broker, with what was set while it ran: for all brokers, and for this one.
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
            setting.read_only = topic_default(setting.name).is_none()
                && !CHANGEABLE.contains(&setting.name)
                && !kept().any(|kept| kept.name == setting.name);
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
    /// What a broker gives its topics, with settings that were changed while it ran, under the broker's names.
    /// One that this version does not know, or would not take, changes nothing.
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
    /// What a group has that sets nothing.
    pub fn of_broker(broker: &BrokerConfig) -> Self {
        Self {
            consumer_session_timeout: broker.group_consumer_session_timeout,
            consumer_heartbeat_interval: broker.group_consumer_heartbeat_interval,
            ..Self::default()
        }
    }

    /// As it is kept.
    pub fn changed(name: &str, value: &str) -> Result<String, SettingError> {
        changed(Self::KEYS, name, value, "groups")
    }

    pub fn with(&self, settings: &Settings) -> Self {
        let mut config = self.clone();
        for (name, value) in settings {
            // As of topics.
            let _ = Self::key(name).map(|key| key.set(&mut config, value));
        }
        config
    }
}

impl ClientMetricsConfig {
    /// As it is kept.
    pub fn changed(name: &str, value: &str) -> Result<String, SettingError> {
        changed(Self::KEYS, name, value, "client metrics")
    }
}

fn changed<C: Default>(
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
