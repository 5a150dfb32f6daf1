//! Cluster metadata: brokers, topics, partitions and configs.
//!
//! Defines an immutable image and the records that produce the next one. No I/O: the controller
//! persists the records, and the shards act on the images. `broker/docs/metadata_log.md` shows the
//! record format.

mod apply;
mod codec;
mod defaults;
mod features;
mod fields;
mod identity;
mod image;
mod log_summary;
mod partition;
mod placement;
mod record;
mod registration;
mod settings_owner;
mod topic;

#[cfg(test)]
mod tests;

pub(crate) use crate::config::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
pub(crate) use apply::ApplyError;
pub(crate) use codec::{RecordError, decode_record, encode_record};
pub(crate) use defaults::{BrokerDefaults, topic_defaults_of};
pub(crate) use features::{COMPARISON_LEVEL, FIRST_LEVEL, FeatureLevels, REPLICATION_LEVEL};
pub(crate) use identity::{DirectoryId, Incarnation, LastRun, RunEnd};
pub(crate) use image::MetadataImage;
pub(crate) use log_summary::{LogReport, LogSummary};
pub(crate) use partition::{PartitionChange, PartitionImage, Replicas};
pub(crate) use placement::shard_of;
pub(crate) use record::MetadataRecord;
pub(crate) use registration::{BrokerRegistration, KafkaPorts};
pub(crate) use settings_owner::SettingsOwner;
pub(crate) use topic::TopicImage;

/// The maximum length of a topic name. Partition directories are named after the topic, and file
/// names are limited to 255 bytes.
pub(crate) const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Whether `topic` is `__consumer_offsets` or `__transaction_state`.
pub(crate) fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC || topic == TRANSACTIONS_TOPIC
}
