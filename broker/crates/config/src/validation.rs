//! Checks a broker's settings as a whole.

use std::time::Duration;

use super::{BrokerConfig, ConfigError, KAFKA_NODES_PER_BROKER, Origin, TopicConfig};

impl BrokerConfig {
    /// Checks every value as if it had been read from text, and the values against each other.
    /// A configuration built in code needs this; one built by `ConfigLayers` has passed it.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let invalid = |error| ConfigError::Invalid {
            origin: Origin::Code,
            error,
        };
        for key in Self::KEYS {
            let text = key.get(self);
            key.set(&mut self.clone(), &text).map_err(invalid)?;
        }
        let defaults = self.all_topic_defaults();
        for key in TopicConfig::KEYS {
            let text = key.get(&defaults);
            key.set(&mut defaults.clone(), &text).map_err(invalid)?;
        }
        if let Some(id) = &self.cluster_id
            && !is_cluster_id(id)
        {
            return Err(contradiction(format!(
                "`cluster.id` cannot be `{id}`: it must be 1 to 64 letters, digits and `_-.+/=`"
            )));
        }
        defaults
            .check_defaults(None)
            .map_err(|found| contradiction(found.to_string()))?;
        self.check_listeners().map_err(contradiction)?;
        self.check_cluster().map_err(contradiction)?;
        self.check_security().map_err(contradiction)?;
        self.check_remote_store().map_err(contradiction)?;
        self.check_groups()?;
        self.check_connection_limits().map_err(contradiction)?;
        if self.kafka_shard_listeners {
            let most = u64::from(i32::MAX.unsigned_abs() / KAFKA_NODES_PER_BROKER.unsigned_abs());
            let id = u64::from(self.broker_id.get().unsigned_abs());
            not_above(
                ("broker.id", id),
                (
                    "the largest with which `kafka.shard.listeners` has ids for nodes",
                    most,
                ),
            )?;
        }
        let partitions = ("topic.partitions.max", u64::from(self.topic_partitions_max));
        not_above(("num.partitions", self.num_partitions.into()), partitions)?;
        let offsets_partitions = self.offsets_topic_num_partitions.into();
        not_above(
            ("offsets.topic.num.partitions", offsets_partitions),
            partitions,
        )?;
        let request = (
            "socket.request.max.bytes",
            self.socket_request_max_bytes.get(),
        );
        let message = self.topic_defaults.max_message_bytes.get();
        not_above(("message.max.bytes", message), request)?;
        // A frame that cannot fit beside anything else would stop its shard.
        let half = self.shard_memory_bytes.get() / 2;
        not_above(request, ("half of `shard.memory.bytes`", half))
    }

    /// Checks the group timeouts against their configured limits.
    fn check_groups(&self) -> Result<(), ConfigError> {
        let session = (
            "group.consumer.session.timeout.ms",
            millis(self.group_consumer_session_timeout),
        );
        within(
            (
                "group.consumer.min.session.timeout.ms",
                millis(self.group_consumer_min_session_timeout),
            ),
            session,
            (
                "group.consumer.max.session.timeout.ms",
                millis(self.group_consumer_max_session_timeout),
            ),
        )?;
        let heartbeat = (
            "group.consumer.heartbeat.interval.ms",
            millis(self.group_consumer_heartbeat_interval),
        );
        within(
            (
                "group.consumer.min.heartbeat.interval.ms",
                millis(self.group_consumer_min_heartbeat_interval),
            ),
            heartbeat,
            (
                "group.consumer.max.heartbeat.interval.ms",
                millis(self.group_consumer_max_heartbeat_interval),
            ),
        )?;
        if heartbeat.1 >= session.1 {
            return Err(contradiction(format!(
                "{} ({}) must be below {} ({})",
                heartbeat.0, heartbeat.1, session.0, session.1
            )));
        }
        not_above(
            (
                "group.min.session.timeout.ms",
                millis(self.group_min_session_timeout),
            ),
            (
                "group.max.session.timeout.ms",
                millis(self.group_max_session_timeout),
            ),
        )
    }
}

/// A setting's name, and its value or what follows from it.
type Named = (&'static str, u64);

/// `low` is at most `high`.
fn not_above(low: Named, high: Named) -> Result<(), ConfigError> {
    if low.1 <= high.1 {
        return Ok(());
    }
    Err(contradiction(format!(
        "{} ({}) must not be above {} ({})",
        low.0, low.1, high.0, high.1
    )))
}

/// `value` is at least `min` and at most `max`, and those agree.
fn within(min: Named, value: Named, max: Named) -> Result<(), ConfigError> {
    not_above(min, max)?;
    if (min.1..=max.1).contains(&value.1) {
        return Ok(());
    }
    Err(contradiction(format!(
        "{} ({}) must lie between {} ({}) and {} ({})",
        value.0, value.1, min.0, min.1, max.0, max.1
    )))
}

fn contradiction(what: String) -> ConfigError {
    ConfigError::Contradiction { what }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Accepts Base64 in either alphabet, with or without padding, and simple names.
pub fn is_cluster_id(id: &str) -> bool {
    (1..=64).contains(&id.len())
        && id
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"_-.+/=".contains(&b))
}
