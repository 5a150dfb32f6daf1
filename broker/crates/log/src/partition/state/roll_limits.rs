//! The settings that decide whether an append rolls the log, in a quarter of a cache line.

use crate::LogConfig;
use crate::segments::MAX_SEGMENT_BYTES;

pub(super) struct RollLimits {
    /// No younger segment is too old, whatever its jitter.
    pub(super) min_age_ms: i64,
    pub(super) segment_bytes: u32,
    pub(super) index_bytes: u32,
}

impl From<&LogConfig> for RollLimits {
    fn from(config: &LogConfig) -> Self {
        let min_age = config.segment_age.saturating_sub(config.segment_jitter);
        Self {
            min_age_ms: i64::try_from(min_age.as_millis()).unwrap_or(i64::MAX),
            segment_bytes: config.segment_bytes.min(MAX_SEGMENT_BYTES) as u32,
            // An index is smaller than its segment.
            index_bytes: u32::try_from(config.segment_index_bytes).unwrap_or(u32::MAX),
        }
    }
}
