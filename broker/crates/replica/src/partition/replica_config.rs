//! What a topic's configuration means to its replicas.

use std::time::Duration;

use corelog_config::{CompressionType, TopicConfig};
use corelog_protocol::Compression;

use super::append_rules::AppendRules;
use super::replica::ReplicaConfig;
use super::rewriting::Codec;

/// Whatever a topic allows: a small batch can name any size, and takes its memory before anybody knows
/// better.
const MOST_DECOMPRESSED_BYTES: usize = 32 << 20;

impl From<&TopicConfig> for ReplicaConfig {
    fn from(config: &TopicConfig) -> Self {
        Self {
            durability: config.durability,
            deletes: config.cleanup_policy.delete,
            rules: AppendRules {
                max_batch_bytes: config.max_message_bytes.as_usize(),
                timestamp_type: config.message_timestamp_type,
                timestamp_before_max_ms: millis(config.message_timestamp_before_max_ms),
                timestamp_after_max_ms: millis(config.message_timestamp_after_max_ms),
                compacted: config.cleanup_policy.compact,
                codec: codec(config),
                max_decompressed_bytes: config
                    .max_decompressed_message_bytes
                    .as_usize()
                    .min(MOST_DECOMPRESSED_BYTES),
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

/// Kafka writes "no bound" as the largest number, and adding it to a clock saturates.
fn millis(bound: Option<Duration>) -> i64 {
    bound.map_or(i64::MAX, |bound| {
        i64::try_from(bound.as_millis()).unwrap_or(i64::MAX)
    })
}
