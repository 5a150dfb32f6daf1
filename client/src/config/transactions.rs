//! Settings of transactional producers and of `Transform`.

use std::time::Duration;

use corelog_protocol::IsolationLevel;

use super::reader::ConfigReader;
use super::settings::MAX_MS;
use super::{ClientConfig, ConfigError, GroupSettings, ProducerSettings, Role};

/// The coordinator's log stores the id with a 16-bit length.
const MAX_ID_BYTES: usize = i16::MAX as usize;

const ID: &str = "transactional.id";
const TIMEOUT: &str = "transaction.timeout.ms";

/// Settings of a producer with a `transactional.id`.
#[derive(Clone, Debug)]
pub(crate) struct TransactionSettings {
    pub(crate) id: String,
    pub(crate) timeout: Duration,
}

impl TransactionSettings {
    /// Transactions require idempotence. If it is off, `lacking` is the setting needed to enable
    /// it.
    pub(super) fn read(
        keys: &mut ConfigReader<'_>,
        lacking: Option<&str>,
    ) -> Result<Option<Self>, ConfigError> {
        let timeout = keys.millis(TIMEOUT, 60_000, 1..=MAX_MS)?;
        let Some(id) = keys.text(ID) else {
            return match keys.text(TIMEOUT) {
                Some(value) => Err(invalid(
                    TIMEOUT,
                    value,
                    "no such setting, or a transactional.id",
                )),
                None => Ok(None),
            };
        };
        if id.is_empty() || id.len() > MAX_ID_BYTES {
            let start: String = id.chars().take(64).collect();
            let expected = format!("a name of 1 to {MAX_ID_BYTES} bytes, or no such setting");
            return Err(invalid(ID, &start, &expected));
        }
        if let Some(lacking) = lacking {
            return Err(invalid(ID, id, &format!("no such setting, or {lacking}")));
        }
        Ok(Some(Self {
            id: id.to_owned(),
            timeout,
        }))
    }
}

/// Settings of a [`Transform`](crate::Transform).
#[derive(Clone, Debug)]
pub(crate) struct TransformSettings {
    pub(crate) group: GroupSettings,
    pub(crate) producer: ProducerSettings,
    pub(crate) commit_interval: Duration,
}

impl TransformSettings {
    pub(crate) fn read(config: &ClientConfig) -> Result<Self, ConfigError> {
        const INTERVAL: &str = "commit.interval.ms";
        let mut config = config.clone();
        for (name, default) in [
            ("isolation.level", "read_committed"),
            ("enable.auto.commit", "false"),
            // At `latest`, a crash before the first commit would lose what was read until then.
            ("auto.offset.reset", "earliest"),
        ] {
            if config.get(name).is_none() {
                config = config.set(name, default);
            }
        }
        let mut keys = ConfigReader::new(&config);
        let group = GroupSettings::read_keys(&mut keys)?;
        let producer = ProducerSettings::read_keys(&mut keys)?;
        let commit_interval = keys.millis(INTERVAL, 100, 0..=MAX_MS)?;
        keys.finish(Role::Transform)?;
        let Some(transactions) = &producer.transactions else {
            return Err(ConfigError::MissingValue { name: ID });
        };
        if group.consumer.isolation != IsolationLevel::ReadCommitted {
            let expected = "read_committed: else records would be processed twice";
            return Err(invalid("isolation.level", "read_uncommitted", expected));
        }
        if group.auto_commit {
            let expected = "false: offsets are committed with the transactions";
            return Err(invalid("enable.auto.commit", "true", expected));
        }
        if commit_interval >= transactions.timeout {
            let value = commit_interval.as_millis().to_string();
            let expected = format!("less than {TIMEOUT} = {}", transactions.timeout.as_millis());
            return Err(invalid(INTERVAL, &value, &expected));
        }
        Ok(Self {
            group,
            producer,
            commit_interval,
        })
    }
}

fn invalid(name: &'static str, value: &str, expected: &str) -> ConfigError {
    ConfigError::InvalidValue {
        name,
        value: value.to_owned(),
        expected: expected.to_owned(),
    }
}
