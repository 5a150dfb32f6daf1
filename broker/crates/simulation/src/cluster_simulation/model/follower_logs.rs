//! Counts the ways in which followers change their logs to match the leader's, for coverage checks.

use corelog_log::PartitionLog;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_replica::partition::PartitionOffsets;

/// A replica's log when its offsets were last observed.
#[derive(Clone, Copy)]
pub(super) struct LastSeen {
    start: Offset,
    end: Offset,
    high_watermark: Offset,
    truncated_in: Option<LeaderEpoch>,
}

impl LastSeen {
    pub(super) fn new(log: &PartitionLog, marks: PartitionOffsets) -> Self {
        Self {
            start: log.log_start_offset(),
            end: log.log_end_offset(),
            high_watermark: marks.high_watermark,
            truncated_in: None,
        }
    }

    /// Names what a follower has done to its log since it was last seen.
    pub(super) fn advance(&mut self, now: Self, epoch: LeaderEpoch) -> Option<&'static str> {
        let before = std::mem::replace(self, now);
        self.truncated_in = before.truncated_in;
        let (was_empty, is_empty) = (before.start == before.end, now.start == now.end);
        if was_empty && now.start < before.start {
            Some("copies from within a batch")
        } else if is_empty && now.start > before.end {
            Some("copies from a later start")
        } else if is_empty && now.end < before.high_watermark {
            // Without an unclean election, nothing else discards committed records.
            Some("copies for dropped tombstones")
        } else if now.end < before.end {
            (self.truncated_in.replace(epoch) == Some(epoch)).then_some("second truncations")
        } else {
            (now.end > before.end).then_some("records replicated")
        }
    }
}
