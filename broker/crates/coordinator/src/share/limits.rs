//! The settings that a share-partition obeys.

use std::time::Duration;

use corelog_config::ShareGroupConfig;

/// The largest `share.delivery.count.limit`, and the largest count that can be stored.
pub(super) const DELIVERY_COUNT_MAX: u8 = 25;

/// A group's settings. They may change while records are locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryLimits {
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`
    pub deliveries: u8,
    /// `share.partition.max.record.locks`: limits the records from the start offset to the last
    /// record acquired.
    pub locks: u32,
    /// `share.renew.acknowledge.enable`
    pub allows_renewals: bool,
    /// Whether `errors.deadletterqueue.topic.name` is set.
    pub has_dead_letter_topic: bool,
}

impl From<&ShareGroupConfig> for DeliveryLimits {
    fn from(config: &ShareGroupConfig) -> Self {
        Self {
            lock_duration: config.record_lock_duration,
            deliveries: config.delivery_count_limit.min(DELIVERY_COUNT_MAX.into()) as u8,
            locks: config.partition_max_record_locks,
            allows_renewals: config.renew_acknowledge_enable,
            has_dead_letter_topic: config.dead_letter_topic.is_some(),
        }
    }
}
