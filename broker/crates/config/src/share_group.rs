//! A share group's settings, and the broker's defaults and limits for them.

use std::time::Duration;

use corelog_protocol::{IsolationLevel, parse_iso_duration};

use super::changeable::{LONGEST_MILLIS, changed};
use super::table::config_table;
use super::value::ConfigValue;
use super::{Allowed, BrokerConfig, Key, SettingError, Settings};

config_table! {
    /// The settings of one share group, under Kafka's names.
    #[derive(PartialEq, Debug)]
    #[non_exhaustive]
    pub struct ShareGroupConfig {
        /// A member that sends no heartbeat for this long is removed from its share group.
        "share.session.timeout.ms" as "group.share.session.timeout.ms" =>
            session_timeout: Duration = Duration::from_secs(45),
            Allowed::millis(1, LONGEST_MILLIS);

        /// The heartbeat interval of a share group's members.
        "share.heartbeat.interval.ms" as "group.share.heartbeat.interval.ms" =>
            heartbeat_interval: Duration = Duration::from_secs(5),
            Allowed::millis(1, LONGEST_MILLIS);

        /// How long a member may hold a record before the record is delivered again.
        "share.record.lock.duration.ms" as "group.share.record.lock.duration.ms" =>
            record_lock_duration: Duration = Duration::from_secs(30),
            Allowed::millis(1000, LONGEST_MILLIS);

        /// The most deliveries of one record to a share group.
        "share.delivery.count.limit" as "group.share.delivery.count.limit" =>
            delivery_count_limit: u16 = 5,
            Allowed::integer(2, 25);

        /// The most records of a partition from its oldest unfinished record to the last delivered.
        "share.partition.max.record.locks" as "group.share.partition.max.record.locks" =>
            partition_max_record_locks: u32 = 2000,
            Allowed::integer(100, 10_000);

        /// Where a share group starts in a partition for which it has no start offset.
        "share.auto.offset.reset" =>
            auto_offset_reset: ShareOffsetReset = ShareOffsetReset::Latest,
            Allowed::Text("`latest`, `earliest`, or `by_duration:` and an ISO 8601 duration such as `PT1H`");

        /// With `read_committed`, a share group gets no records of open or aborted transactions.
        "share.isolation.level" =>
            isolation_level: IsolationLevel = IsolationLevel::ReadUncommitted,
            Allowed::OneOf(&["read_committed", "read_uncommitted"]);

        /// Whether members may renew their locks.
        "share.renew.acknowledge.enable" =>
            renew_acknowledge_enable: bool = true,
            Allowed::Boolean;

        /// The shortest time between two assignments. Has no effect: assignments are immediate.
        "share.assignment.interval.ms" =>
            assignment_interval: Duration = Duration::from_secs(1),
            Allowed::millis(0, LONGEST_MILLIS);

        /// The topic that gets a dead letter for each record that is rejected or reaches the delivery
        /// limit. It needs `errors.deadletterqueue.group.enable`.
        "errors.deadletterqueue.topic.name" =>
            dead_letter_topic: Option<String> = None,
            Allowed::OptionalText("a topic's name");

        /// Whether a dead letter has the record's key and value.
        "errors.deadletterqueue.copy.record.enable" =>
            dead_letter_copy_record: bool = false,
            Allowed::Boolean;
    }
}

impl ShareGroupConfig {
    /// See [`ShareGroupRules::of_group`].
    pub fn of_group(broker: &BrokerConfig, settings: &Settings) -> Self {
        ShareGroupRules::of_broker(broker).of_group(settings)
    }

    /// Validates a setting, and returns the value to store.
    pub fn changed(name: &str, value: &str) -> Result<String, SettingError> {
        let canonical = changed(Self::KEYS, name, value, "groups")?;
        // A duration has many spellings, and declarative tools expect to read back their own.
        Ok(match canonical.starts_with(BY_DURATION) {
            true => value.trim().to_owned(),
            false => canonical,
        })
    }
}

/// A broker's defaults for share groups, and its limits on a group's own values.
#[derive(Clone, PartialEq, Debug)]
pub struct ShareGroupRules {
    pub defaults: ShareGroupConfig,
    min: ShareGroupConfig,
    max: ShareGroupConfig,
}

impl ShareGroupRules {
    pub fn of_broker(broker: &BrokerConfig) -> Self {
        Self {
            defaults: ShareGroupConfig {
                session_timeout: broker.group_share_session_timeout,
                heartbeat_interval: broker.group_share_heartbeat_interval,
                record_lock_duration: broker.group_share_record_lock_duration,
                delivery_count_limit: broker.group_share_delivery_count_limit,
                partition_max_record_locks: broker.group_share_partition_max_record_locks,
                ..ShareGroupConfig::default()
            },
            min: ShareGroupConfig {
                session_timeout: broker.group_share_min_session_timeout,
                heartbeat_interval: broker.group_share_min_heartbeat_interval,
                record_lock_duration: broker.group_share_min_record_lock_duration,
                delivery_count_limit: broker.group_share_min_delivery_count_limit,
                partition_max_record_locks: broker.group_share_min_partition_max_record_locks,
                ..ShareGroupConfig::default()
            },
            max: ShareGroupConfig {
                session_timeout: broker.group_share_max_session_timeout,
                heartbeat_interval: broker.group_share_max_heartbeat_interval,
                record_lock_duration: broker.group_share_max_record_lock_duration,
                delivery_count_limit: broker.group_share_max_delivery_count_limit,
                partition_max_record_locks: broker.group_share_max_partition_max_record_locks,
                ..ShareGroupConfig::default()
            },
        }
    }

    /// The values in force for a group with `settings`. The limits may have changed since those
    /// were stored, so a value beyond a limit counts as that limit, as in Kafka.
    pub fn of_group(&self, settings: &Settings) -> ShareGroupConfig {
        let mut config = self.within_limits(settings);
        if config.heartbeat_interval >= config.session_timeout {
            config.heartbeat_interval = config.session_timeout / 3;
        }
        config
    }

    /// Checks the values that a group is about to get.
    pub fn check(&self, settings: &Settings) -> Result<(), String> {
        for key in ShareGroupConfig::KEYS {
            if let Some(value) = settings.get(key.name)
                && self.exceeded_limit(key, value).is_some()
            {
                let (name, min, max) = (key.name, key.get(&self.min), key.get(&self.max));
                return Err(format!(
                    "`{name}` cannot be {value}: this broker allows {min} to {max}"
                ));
            }
        }
        let config = self.within_limits(settings);
        let [heartbeat, session] = ["share.heartbeat.interval.ms", "share.session.timeout.ms"];
        if (settings.contains_key(heartbeat) || settings.contains_key(session))
            && config.heartbeat_interval >= config.session_timeout
        {
            return Err(format!(
                "`{heartbeat}` ({}) must be below `{session}` ({})",
                config.heartbeat_interval.as_millis(),
                config.session_timeout.as_millis()
            ));
        }
        match config.dead_letter_topic {
            Some(topic) if topic.starts_with("__") => Err(format!(
                "`errors.deadletterqueue.topic.name` cannot be `{topic}`: names that begin with \
                 `__` are for internal topics"
            )),
            _ => Ok(()),
        }
    }

    fn within_limits(&self, settings: &Settings) -> ShareGroupConfig {
        let mut config = self.defaults.clone();
        for (name, value) in settings {
            if let Some(key) = ShareGroupConfig::key(name) {
                let limit = self.exceeded_limit(key, value);
                // An invalid value, which a newer controller may have stored, is ignored.
                let _ = key.set(&mut config, limit.as_ref().unwrap_or(value));
            }
        }
        config
    }

    /// Only the settings that take their default from the broker have limits.
    fn exceeded_limit(&self, key: &Key<ShareGroupConfig>, value: &str) -> Option<String> {
        key.broker_name?;
        let value = key.allowed.number(value)?;
        let limit = |limits| key.allowed.number(&key.get(limits));
        let nearest = value.max(limit(&self.min)?).min(limit(&self.max)?);
        (nearest != value).then(|| nearest.to_string())
    }
}

impl Default for ShareGroupRules {
    fn default() -> Self {
        Self::of_broker(&BrokerConfig::default())
    }
}

/// `share.auto.offset.reset`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShareOffsetReset {
    Earliest,
    Latest,
    /// The first record that is at most this old.
    ByDuration(Duration),
}

const BY_DURATION: &str = "by_duration:";

impl ConfigValue for ShareOffsetReset {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        match text.trim() {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            text => {
                let age =
                    parse_iso_duration(&text.strip_prefix(BY_DURATION)?.to_ascii_uppercase())?;
                let longest = Duration::from_millis(super::allowed::LONGEST_MILLIS);
                Some(Self::ByDuration(age.min(longest)))
            }
        }
    }

    fn text(&self, _: &Allowed) -> String {
        match self {
            Self::Earliest => "earliest".to_owned(),
            Self::Latest => "latest".to_owned(),
            Self::ByDuration(age) => format!(
                "{BY_DURATION}PT{}.{:09}S",
                age.as_secs(),
                age.subsec_nanos()
            ),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn one(name: &str, value: &str) -> Settings {
        Settings::from([(name.to_owned(), value.to_owned())])
    }

    #[test]
    fn a_value_beyond_the_brokers_limit_is_refused_and_a_stored_one_counts_as_the_limit() {
        let rules = ShareGroupRules::default();
        for (name, beyond, limit) in [
            ("share.session.timeout.ms", "60001", "60000"),
            ("share.heartbeat.interval.ms", "4999", "5000"),
            ("share.record.lock.duration.ms", "1000", "15000"),
            ("share.delivery.count.limit", "11", "10"),
            ("share.partition.max.record.locks", "4001", "4000"),
        ] {
            assert_eq!(rules.check(&one(name, limit)), Ok(()));
            assert!(rules.check(&one(name, beyond)).unwrap_err().contains(limit));
            let config = rules.of_group(&one(name, beyond));
            assert_eq!(ShareGroupConfig::key(name).unwrap().get(&config), limit);
        }
    }

    #[test]
    fn a_reset_by_duration_is_stored_as_written() {
        let (name, value) = ("share.auto.offset.reset", "by_duration:PT1H");
        assert_eq!(ShareGroupConfig::changed(name, value).unwrap(), value);
        let config = ShareGroupRules::default().of_group(&one(name, value));
        let hour = Duration::from_secs(3600);
        assert_eq!(config.auto_offset_reset, ShareOffsetReset::ByDuration(hour));
        for wrong in ["none", "by_duration", "by_duration:1h", "by_duration:-PT1H"] {
            assert!(ShareGroupConfig::changed(name, wrong).is_err(), "{wrong}");
        }
    }
}
