use std::time::Duration;

use super::Assignors;

/// The settings of consumer groups, under Kafka's keys where Kafka has them.
#[derive(Clone, PartialEq, Debug)]
pub struct ConsumerGroupConfig {
    /// `group.consumer.session.timeout.ms`
    pub session_timeout: Duration,
    /// `group.consumer.heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `group.consumer.max.size`: further members are rejected with GROUP_MAX_SIZE_REACHED.
    pub max_size: usize,
    /// `group.consumer.assignors`: the first is the default. Requests for an unlisted assignor fail
    /// with UNSUPPORTED_ASSIGNOR.
    pub assignors: Assignors,
    /// Limits one member's metadata (topic names, regex, ids, client), because its record must fit
    /// in a batch. Larger requests fail with INVALID_REQUEST.
    pub member_metadata_bytes_max: usize,
}

impl Default for ConsumerGroupConfig {
    fn default() -> Self {
        Self {
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            max_size: i32::MAX as usize,
            assignors: Assignors::default(),
            member_metadata_bytes_max: 4 << 20,
        }
    }
}
