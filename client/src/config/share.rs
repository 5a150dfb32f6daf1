//! The settings of a share consumer.

use std::time::Duration;

use super::group::name;
use super::reader::ConfigReader;
use super::settings::{MAX_BYTES, MAX_MS};
use super::{ClientConfig, ConfigError, ConnectionSettings, Role};

/// Settings of a [`ShareConsumer`](crate::ShareConsumer).
#[derive(Clone, Debug)]
pub(crate) struct ShareSettings {
    pub(crate) connection: ConnectionSettings,
    pub(crate) group_id: String,
    pub(crate) rack: Option<String>,
    pub(crate) api_timeout: Duration,
    pub(crate) fetch_max_bytes: u32,
    pub(crate) fetch_max_wait: Duration,
    pub(crate) max_poll_records: usize,
    pub(crate) max_poll_interval: Duration,
    pub(crate) check_crcs: bool,
}

impl ShareSettings {
    pub(crate) fn read(config: &ClientConfig) -> Result<Self, ConfigError> {
        let mut keys = ConfigReader::new(config);
        let missing = ConfigError::MissingValue { name: "group.id" };
        let settings = Self {
            connection: ConnectionSettings::read(&mut keys)?,
            group_id: name(&mut keys, "group.id")?.ok_or(missing)?,
            rack: name(&mut keys, "client.rack")?,
            api_timeout: keys.millis("default.api.timeout.ms", 60_000, 1..=MAX_MS)?,
            fetch_max_bytes: keys.number("fetch.max.bytes", 50 << 20, 1024..=MAX_BYTES)?,
            fetch_max_wait: keys.millis("fetch.max.wait.ms", 500, 1..=MAX_MS)?,
            max_poll_records: keys.number("max.poll.records", 500, 1..=i32::MAX as usize)?,
            max_poll_interval: keys.millis("max.poll.interval.ms", 300_000, 1..=MAX_MS)?,
            check_crcs: keys.choice("check.crcs", true, &[("true", true), ("false", false)])?,
        };
        keys.finish(Role::ShareConsumer)?;
        Ok(settings)
    }
}
