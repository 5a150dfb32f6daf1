//! The public forms of the log's settings and stats, which can gain no field.
//!
//! The broker works with their namesakes, which can. Only the public methods convert between them.

use corelog_config::released::TopicConfig;

pub use crate::options::released_config::LogConfig;
pub use crate::options::released_options::LogOptions;
use crate::partition::{PartitionLog, RetentionRules};
pub use crate::resources::stats::released::LogStats;

impl LogOptions {
    /// The most file descriptors that a shard's logs use with these limits.
    pub fn descriptors(open_files: usize, journal_files: usize) -> usize {
        crate::LogOptions::descriptors(open_files, journal_files)
    }
}

impl Default for LogOptions {
    fn default() -> Self {
        crate::LogOptions::default().into_released()
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        crate::LogConfig::default().into_released()
    }
}

impl From<&TopicConfig> for LogConfig {
    fn from(topic: &TopicConfig) -> Self {
        crate::LogConfig::from(&topic.to_working()).into_released()
    }
}

impl From<&TopicConfig> for RetentionRules {
    fn from(topic: &TopicConfig) -> Self {
        Self::from(&topic.to_working())
    }
}

impl PartitionLog {
    /// Takes new settings. A higher durability or a lower `flush.messages` also applies to what was
    /// appended before.
    pub fn set_config(&self, config: LogConfig) {
        self.reconfigure(crate::LogConfig::from_released(config));
    }
}
