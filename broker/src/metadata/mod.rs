//! What the cluster agreed on: brokers, topics, partitions, settings.
//!
//! An immutable image, and the records that lead from one image to the next. Pure: records come
//! in, images go out; the controller makes the records durable and the shards act on the images.
//! The records' bytes are drawn in `broker/docs/metadata_log.md`.

mod codec;
mod defaults;
mod fields;
mod image;
mod placement;
mod record;
mod settings_owner;

#[cfg(test)]
mod tests;

pub(crate) use crate::config::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
pub(crate) use codec::{RecordError, decode_record, encode_record};
pub(crate) use defaults::BrokerDefaults;
pub(crate) use image::{ApplyError, MetadataImage, PartitionImage, TopicImage};
pub(crate) use placement::shard_of;
pub(crate) use record::{BrokerRegistration, MetadataRecord};
pub(crate) use settings_owner::SettingsOwner;

/// The longest name of a topic, in bytes: a partition's folder is named after its topic, and file names end
/// at 255 bytes.
pub(crate) const TOPIC_NAME_BYTES_MAX: usize = 249;

/// True for the names of topics that the cluster keeps for itself.
pub(crate) fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC || topic == TRANSACTIONS_TOPIC
}
