//! The settings of a consumer in a group.

use std::time::Duration;

use super::reader::ConfigReader;
use super::settings::MAX_MS;
use super::{ClientConfig, ConfigError, ConsumerSettings, Role};

/// Settings of a [`GroupConsumer`](crate::GroupConsumer).
#[derive(Clone, Debug)]
pub(crate) struct GroupSettings {
    pub(crate) consumer: ConsumerSettings,
    pub(crate) group_id: String,
    pub(crate) instance_id: Option<String>,
    /// `group.member.id`; `None` draws one.
    pub(crate) member_id: Option<String>,
    /// `group.remote.assignor`; `None` uses the group's assignor.
    pub(crate) assignor: Option<String>,
    pub(crate) rack: Option<String>,
    pub(crate) auto_commit: bool,
    pub(crate) auto_commit_interval: Duration,
    pub(crate) max_poll_interval: Duration,
}

impl GroupSettings {
    pub(crate) fn read(config: &ClientConfig) -> Result<Self, ConfigError> {
        let mut keys = ConfigReader::new(config);
        let settings = Self::read_keys(&mut keys)?;
        keys.finish(Role::GroupConsumer)?;
        Ok(settings)
    }

    pub(super) fn read_keys(keys: &mut ConfigReader<'_>) -> Result<Self, ConfigError> {
        let consumer = ConsumerSettings::read_keys(keys)?;
        let group_id = name(keys, "group.id")?;
        let instance_id = name(keys, "group.instance.id")?;
        // Accepted for compatibility with Kafka configs. Only `consumer` is supported.
        keys.choice("group.protocol", (), &[("consumer", ())])?;
        let assignor = name(keys, "group.remote.assignor")?;
        let rack = consumer.connection.rack.clone();
        let automatic = keys.choice(
            "enable.auto.commit",
            true,
            &[("true", true), ("false", false)],
        )?;
        let interval = keys.millis("auto.commit.interval.ms", 5_000, 1..=MAX_MS)?;
        Ok(Self {
            consumer,
            group_id: group_id.ok_or(ConfigError::MissingValue { name: "group.id" })?,
            instance_id,
            member_id: name(keys, "group.member.id")?,
            assignor,
            rack,
            auto_commit: automatic,
            auto_commit_interval: interval,
            max_poll_interval: keys.millis("max.poll.interval.ms", 300_000, 1..=MAX_MS)?,
        })
    }
}

/// Reads an optional string, which must not be empty.
pub(super) fn name(
    keys: &mut ConfigReader<'_>,
    key: &'static str,
) -> Result<Option<String>, ConfigError> {
    match keys.text(key) {
        Some("") => Err(ConfigError::InvalidValue {
            name: key,
            value: String::new(),
            expected: "a name, or no such setting".to_owned(),
        }),
        text => Ok(text.map(str::to_owned)),
    }
}
