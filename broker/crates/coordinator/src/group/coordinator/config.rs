use std::sync::Arc;
use std::time::Duration;

use corelog_config::{BrokerConfig, ByteSize, ShareGroupConfig, ShareGroupRules};
use corelog_types::GroupId;

use crate::group::classic::ClassicConfig;
use crate::group::consumer::{ConsumerGroupConfig, Topics};

/// The settings of coordinators, under Kafka's keys where Kafka has them.
#[derive(Clone, PartialEq, Debug)]
pub struct CoordinatorConfig {
    pub consumer: Arc<ConsumerGroupConfig>,
    pub classic: ClassicConfig,
    pub share: Arc<ShareGroupRules>,
    /// `group.share.max.size`: further members are rejected with GROUP_MAX_SIZE_REACHED.
    pub share_max_size: usize,
    /// The memory for the state of a shard's share groups. Their members get as much again, and both
    /// together fit the memory account's part `coordinators`.
    pub share_memory_bytes: usize,
    /// `offsets.retention.minutes`
    pub offsets_retention: Duration,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval: Duration,
    /// `group.coordinator.groups.max`, per `__consumer_offsets` partition. Creating more groups
    /// fails with POLICY_VIOLATION.
    pub groups_max: usize,
    /// `group.coordinator.pending.offsets.max`: limits pending transactional offsets per partition.
    /// Further commits fail with TRANSACTION_ABORTABLE.
    pub pending_offsets_max: usize,
    /// `connections.max.idle.ms`: how long an abandoned connection may still deliver a request.
    pub connections_max_idle: Duration,
}

impl CoordinatorConfig {
    pub(super) fn of_share_group(&self, group_id: &GroupId, topics: &Topics) -> ShareGroupConfig {
        match topics.settings_of(group_id) {
            Some(settings) => self.share.of_group(settings),
            None => self.share.defaults.clone(),
        }
    }
}

impl Default for CoordinatorConfig {
    fn default() -> Self {
        Self {
            consumer: Arc::default(),
            classic: ClassicConfig::default(),
            share: Arc::default(),
            share_max_size: 200,
            share_memory_bytes: 16 << 20,
            offsets_retention: Duration::from_secs(7 * 24 * 60 * 60),
            offsets_retention_check_interval: Duration::from_secs(600),
            groups_max: 20_000,
            pending_offsets_max: 100_000,
            connections_max_idle: Duration::from_secs(600),
        }
    }
}

impl From<&BrokerConfig> for CoordinatorConfig {
    fn from(config: &BrokerConfig) -> Self {
        let max_record = max_group_record(config);
        Self {
            consumer: Arc::new(ConsumerGroupConfig {
                session_timeout: config.group_consumer_session_timeout,
                heartbeat_interval: config.group_consumer_heartbeat_interval,
                max_size: config.group_consumer_max_size as usize,
                assignors: config.group_consumer_assignors.clone(),
                member_metadata_bytes_max: max_record.as_usize() / 8,
            }),
            classic: ClassicConfig {
                min_session_timeout: config.group_min_session_timeout,
                max_session_timeout: config.group_max_session_timeout,
                initial_rebalance_delay: config.group_initial_rebalance_delay,
                max_members: config.group_max_size as usize,
                // Clients offer two assignors by default, each with the whole subscription.
                max_metadata: ByteSize::bytes(2 * max_record.get()),
                max_record,
            },
            share: Arc::new(ShareGroupRules::of_broker(config)),
            share_max_size: config.group_share_max_size as usize,
            share_memory_bytes: config.shard_memory_bytes.as_usize() / 16,
            offsets_retention: Duration::from_secs(
                60 * u64::from(config.offsets_retention_minutes),
            ),
            offsets_retention_check_interval: config.offsets_retention_check_interval,
            groups_max: config.group_coordinator_groups_max as usize,
            pending_offsets_max: config.group_coordinator_pending_offsets_max as usize,
            connections_max_idle: config.connections_max_idle,
        }
    }
}

/// A group's record must fit in a segment, and in the memory for appending, loading and compacting.
fn max_group_record(config: &BrokerConfig) -> ByteSize {
    let of_memory = config.shard_memory_bytes.get() / 8;
    let of_segment = config.offsets_topic_segment_bytes.get() / 2;
    ByteSize::bytes(of_memory.min(of_segment)).max(ByteSize::mib(8))
}
