//! The log summaries that replicas of a leaderless partition report, and how an election compares
//! them.

use corelog_protocol::{BrokerId, LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};

/// How many recent leader epochs a summary holds. Logs that differ by more epochs are compared by
/// epoch alone.
const EPOCHS_MAX: usize = 8;

/// The report of one replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogReport {
    pub broker: BrokerId,
    /// `None`: the log is corrupt or cannot be opened.
    pub log: Option<LogSummary>,
}

/// The offsets and the newest leader epochs of a log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogSummary {
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    /// Ascending, each with its start offset. The last epoch is empty if this replica led it and
    /// wrote nothing.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl LogSummary {
    /// `epochs` is the log's full leader epoch history.
    pub fn new(start: Offset, end: Offset, epochs: &[(LeaderEpoch, Offset)]) -> Self {
        Self {
            log_start_offset: start,
            log_end_offset: end,
            epochs: epochs[epochs.len().saturating_sub(EPOCHS_MAX)..].to_vec(),
        }
    }

    /// Whether `other` is a prefix of this log. Two logs that have the same leader epoch at an
    /// offset are equal up to that offset (KIP-101).
    pub(crate) fn contains(&self, other: &Self) -> bool {
        let end = other.log_end_offset;
        let is_deleted = end <= self.log_start_offset || end <= other.log_start_offset;
        end <= self.log_end_offset
            && (is_deleted || self.epoch_before(end) == other.epoch_before(end))
    }

    /// Whether this log makes the better leader, given that both should have all committed records.
    /// If one is a prefix of the other, the longer wins. If they have diverged, the later leader
    /// epoch wins: its leader had everything committed before it.
    pub fn is_ahead_of(&self, other: &Self) -> bool {
        let rank = |log: &Self| (log.epochs.last().map(|it| it.0), log.log_end_offset);
        match (self.contains(other), other.contains(self)) {
            // The replica with the lower log start offset has missed a DeleteRecords.
            (true, true) => self.log_start_offset > other.log_start_offset,
            (false, false) => rank(self) > rank(other),
            (is_longer, _) => is_longer,
        }
    }

    /// Whether this log has all records of `other`, further ones, and none that `other` has
    /// deleted.
    pub fn extends(&self, other: &Self) -> bool {
        self.contains(other)
            && self.log_end_offset > other.log_end_offset
            && self.log_start_offset >= other.log_start_offset
    }

    /// The leader epoch of the last record below `end`.
    fn epoch_before(&self, end: Offset) -> Option<LeaderEpoch> {
        let found = self.epochs.iter().rfind(|(_, start)| *start < end);
        found.map(|(epoch, _)| *epoch)
    }
}
