//! Cluster metadata: brokers, topics, partitions and configs.
//!
//! Defines an immutable image and the records that produce the next one. No I/O: the controller
//! persists the records, and the shards act on the images. `broker/docs/metadata_log.md` shows the
//! record format.

mod apply;
mod automation;
mod balance;
mod chunked_map;
pub mod cluster;
pub mod cluster_id;
mod codec;
pub mod command;
mod defaults;
mod demotion;
mod features;
mod identity;
mod image;
mod load_report;
mod log_summary;
mod mirror;
pub mod node_report;
mod partition;
mod partition_counts;
mod placement;
pub mod properties;
mod record;
mod registration;
mod remote;
mod settings_owner;
mod shard_loads;
mod space;
mod store_lease;
mod topic;
mod topic_filter;
pub mod topic_name;

#[cfg(test)]
mod tests;

pub use apply::ApplyError;
pub use automation::{
    ActionKind, ActionView, Automation, AutomationQuery, AutomationView, PlanView,
};
pub use balance::{BalanceRule, BalanceView, DrainMove, MoveView, Placement, UnmetRule};
pub use codec::{RecordError, decode_record, encode_record};
pub use corelog_config::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
pub use defaults::{BrokerDefaults, topic_defaults_of};
pub use demotion::{BrokerDemotion, DemotionCause};
pub use features::{
    ACL_RANGES_LEVEL, BALANCE_LEVEL, CACHE_RING_LEVEL, COMPARISON_LEVEL, DEMOTION_LEVEL,
    DRAIN_MOVES_LEVEL, FIRST_LEVEL, FeatureLevels, LISTENERS_LEVEL, MIRROR_LEVEL, RELEASE_LEVEL,
    REPLICATION_LEVEL, REVERSAL_LEVEL, SECURITY_LEVEL, SHARE_GROUPS_LEVEL, SLOTS_LEVEL,
    STORE_LEASE_LEVEL, TIERING_LEVEL, VOTER_RACKS_LEVEL,
};
pub use identity::{DirectoryId, Incarnation, PreviousShutdown, ShutdownKind};
pub use image::MetadataImage;
pub use load_report::{DiskSpace, LoadReport, ReplicaLoad};
pub use log_summary::{LogReport, LogSummary};
pub use mirror::{Mirror, MirrorEpochs, MirrorSource};
pub use partition::{PartitionChange, PartitionImage, RECOVERY_EPOCH_GAP, Replicas};
pub use partition_counts::BrokerLoad;
pub use placement::{Slot, shard_of};
pub use record::MetadataRecord;
pub use registration::{BrokerRegistration, KafkaPorts};
pub use remote::{DroppedLog, LogId, RemoteLogs, RemoteRange, RemoteRecord};
pub use settings_owner::SettingsOwner;
pub use shard_loads::ShardLoads;
pub use space::{DiskUsage, DiskView, SpaceView, TopicUsage};
pub use store_lease::{LeaseRenewal, StoreLease};
pub use topic::TopicImage;
pub use topic_filter::TopicFilter;

/// The maximum length of a topic name. Partition directories are named after the topic, and file
/// names are limited to 255 bytes.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Whether `topic` is `__consumer_offsets` or `__transaction_state`.
pub fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC || topic == TRANSACTIONS_TOPIC
}
