//! What the cluster agreed on: brokers, topics, partitions, settings.
//!
//! An immutable image, and the records that lead from one image to the next. Pure: records come
//! in, images go out; the controller makes the records durable and the shards act on the images.
//! The records' bytes are drawn in `broker/docs/metadata_log.md`.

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

/// The longest name of a topic, in bytes: a partition's folder is named after its topic, and file names end
/// at 255 bytes.
pub(crate) const TOPIC_NAME_BYTES_MAX: usize = 249;

/// True for the names of topics that the cluster keeps for itself.
pub(crate) fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC || topic == TRANSACTIONS_TOPIC
}
