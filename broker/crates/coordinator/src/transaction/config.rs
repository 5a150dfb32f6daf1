use std::num::NonZeroU16;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_protocol::ProducerEpoch;

/// A shard's transactional ids may use `shard.memory.bytes` divided by this.
const ID_MEMORY_SHARE: usize = 8;
/// Enough for a dozen ids of maximum length per coordinator, however many a shard hosts.
const MIN_ID_MEMORY_BYTES: usize = 16 << 10;

/// Transaction coordinator settings, under Kafka's keys where they exist.
#[derive(Clone, Debug)]
pub struct TransactionConfig {
    /// `transaction.state.log.num.partitions`
    pub topic_partitions: u32,
    /// `transaction.state.log.segment.bytes`
    pub topic_segment_bytes: u64,
    /// `transaction.state.log.min.isr`, if set.
    pub topic_min_isr: Option<NonZeroU16>,
    /// `transaction.max.timeout.ms`
    pub max_timeout: Duration,
    /// `transactional.id.expiration.ms`
    pub id_expiration: Duration,
    /// `transaction.coordinator.ids.max`: the limit per `__transaction_state` partition.
    pub ids_max: usize,
    /// The memory limit for ids, per shard or [per coordinator](Self::per_coordinator).
    pub id_memory_bytes: usize,
    /// The initial epoch of a producer id. Not configurable: tests set it to start near epoch
    /// exhaustion.
    pub first_epoch: ProducerEpoch,
}

impl TransactionConfig {
    /// The settings for one of a shard's coordinators. Memory is split evenly, because ids are
    /// distributed by hash.
    pub fn per_coordinator(&self, coordinators: usize) -> Self {
        let share = self.id_memory_bytes / coordinators.max(1);
        Self {
            id_memory_bytes: share.max(MIN_ID_MEMORY_BYTES),
            ..self.clone()
        }
    }
}

impl From<&BrokerConfig> for TransactionConfig {
    fn from(config: &BrokerConfig) -> Self {
        let partitions = config.transaction_state_log_num_partitions;
        Self {
            topic_partitions: partitions.min(config.topic_partitions_max),
            topic_segment_bytes: config.transaction_state_log_segment_bytes.get(),
            topic_min_isr: NonZeroU16::new(config.transaction_state_log_min_isr),
            max_timeout: config.transaction_max_timeout,
            id_expiration: config.transactional_id_expiration,
            ids_max: config.transaction_coordinator_ids_max as usize,
            id_memory_bytes: config.shard_memory_bytes.as_usize() / ID_MEMORY_SHARE,
            first_epoch: ProducerEpoch::ZERO,
        }
    }
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self::from(&BrokerConfig::default())
    }
}
