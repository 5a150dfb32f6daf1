//! Derives a replica's settings from the topic configuration.

use std::time::Duration;

use corelog_config::{CompressionType, TopicConfig};
use corelog_protocol::Compression;

use super::log_validator::LogValidator;
use super::replica::ReplicaConfig;
use super::rewriting::Codec;

impl From<&TopicConfig> for ReplicaConfig {
    fn from(config: &TopicConfig) -> Self {
        Self {
            durability: config.durability,
            deletes: config.cleanup_policy.delete,
            rules: LogValidator {
                max_batch_bytes: config.max_message_bytes.as_usize(),
                timestamp_type: config.message_timestamp_type,
                timestamp_before_max_ms: millis(config.message_timestamp_before_max_ms),
                timestamp_after_max_ms: millis(config.message_timestamp_after_max_ms),
                compacted: config.cleanup_policy.compact,
                codec: codec(config),
                max_record_bytes: config.max_decompressed_message_bytes.as_usize(),
            },
        }
    }
}

fn codec(config: &TopicConfig) -> Option<Codec> {
    let CompressionType::Codec(compression) = config.compression_type else {
        return None;
    };
    let level = match compression {
        Compression::Gzip => Some(config.compression_gzip_level),
        Compression::Zstd => Some(config.compression_zstd_level),
        Compression::None | Compression::Snappy | Compression::Lz4 => None,
    };
    Some(Codec { compression, level })
}

/// Kafka represents "no limit" as `i64::MAX`; the timestamp arithmetic saturates.
fn millis(bound: Option<Duration>) -> i64 {
    bound.map_or(i64::MAX, |bound| {
        i64::try_from(bound.as_millis()).unwrap_or(i64::MAX)
    })
}
