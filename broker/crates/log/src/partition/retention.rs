//! Time- and size-based retention, following Kafka's rules. No I/O.
//!
//! Whole segments are deleted, oldest first, stopping at the first one that is retained, whatever
//! the timestamps of later ones. Records that consumers cannot read yet are never deleted. If the
//! whole active segment is eligible, it is rolled and deleted, so an idle topic still empties.

use std::time::Duration;

use corelog_config::TopicConfig;
use corelog_protocol::{Offset, Timestamp};

use super::SegmentOverview;

/// A topic's retention settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionRules {
    /// Whether `cleanup.policy` includes `delete`. If not, retention deletes nothing.
    pub deletes: bool,
    /// `retention.ms`
    pub max_age: Option<Duration>,
    /// `retention.bytes`
    pub max_bytes: Option<u64>,
}

impl From<&TopicConfig> for RetentionRules {
    fn from(topic: &TopicConfig) -> RetentionRules {
        RetentionRules {
            deletes: topic.cleanup_policy.delete,
            max_age: topic.retention_ms,
            max_bytes: topic.retention_bytes.map(|bytes| bytes.get()),
        }
    }
}

/// The log state that retention decides on.
#[derive(Debug, Clone, Copy)]
pub struct LogExtent<'a> {
    /// Oldest first; the last one is active.
    pub segments: &'a [SegmentOverview],
    /// Where the log starts.
    pub log_start: Offset,
    /// Nothing at or above this offset is deleted. The caller passes the last stable offset, to
    /// protect `read_committed` consumers, or the high watermark while the disk is full.
    pub high_watermark: Offset,
}

/// A retention decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retained {
    /// The new log start offset. Never below the current one.
    pub log_start: Offset,
    /// The active segment is deleted too, so it must be rolled first.
    pub closes_active: bool,
}

impl RetentionRules {
    /// Computes the new log start offset. `newest` returns a segment's maximum timestamp, if known,
    /// and is called for as few segments as possible.
    pub async fn apply(
        &self,
        log: LogExtent<'_>,
        now: Timestamp,
        mut newest: impl AsyncFnMut(&SegmentOverview) -> Option<Timestamp>,
    ) -> Retained {
        let mut retained = Retained {
            log_start: log.log_start,
            closes_active: false,
        };
        if !self.deletes || (self.max_age.is_none() && self.max_bytes.is_none()) {
            return retained;
        }
        // Segments below the log start offset are already deleted and only await file removal.
        let is_gone =
            |segment: &&SegmentOverview| segment.is_closed && segment.end_offset <= log.log_start;
        let mut kept_bytes: u64 = log
            .segments
            .iter()
            .skip_while(is_gone)
            .map(|segment| segment.size_bytes)
            .sum();
        for segment in log.segments.iter().skip_while(is_gone) {
            let is_empty = segment.size_bytes == 0;
            if (is_empty && !segment.is_closed) || segment.end_offset > log.high_watermark {
                break;
            }
            // Compaction may leave a segment empty.
            let goes = is_empty
                || self.is_too_much(kept_bytes, segment.size_bytes)
                || self.is_too_old(now, newest(segment).await);
            if !goes {
                break;
            }
            kept_bytes -= segment.size_bytes;
            retained.log_start = retained.log_start.max(segment.end_offset);
            retained.closes_active = !segment.is_closed;
        }
        retained
    }

    /// Whether the log still holds `retention.bytes` without the segment.
    fn is_too_much(&self, kept_bytes: u64, segment_bytes: u64) -> bool {
        self.max_bytes
            .is_some_and(|max_bytes| kept_bytes - segment_bytes >= max_bytes)
    }

    /// Whether the newest record is older than `retention.ms`. False for a missing or future
    /// timestamp.
    fn is_too_old(&self, now: Timestamp, newest: Option<Timestamp>) -> bool {
        let (Some(max_age), Some(newest)) = (self.max_age, newest) else {
            return false;
        };
        let age = u128::try_from(now.get().saturating_sub(newest.get()));
        age.is_ok_and(|age| age > max_age.as_millis())
    }
}

#[cfg(test)]
mod tests;
