//! The leader epoch cache.
//!
//! An epoch starts at its first batch, or at the log end offset when its leader was elected. Only
//! the last epoch may be empty, and the next one replaces it, so there is at most one more epoch
//! than there are batches.

use corelog_protocol::{LeaderEpoch, Offset};

use super::LogState;

/// Stands for the last epoch of a log that has none.
pub(super) const NONE: (LeaderEpoch, Offset) = (LeaderEpoch::ZERO, Offset::MAX);

impl LogState {
    /// The only way to change the epochs.
    pub(super) fn change_epochs(&mut self, change: impl FnOnce(&mut Vec<(LeaderEpoch, Offset)>)) {
        change(&mut self.epochs);
        self.last_epoch = self.epochs.last().copied().unwrap_or(NONE);
    }

    /// The epoch of `offset`, or 0 before the first.
    #[inline]
    pub(crate) fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        if self.last_epoch.1 <= offset {
            return self.last_epoch.0;
        }
        let begun = self.epochs.partition_point(|(_, first)| *first <= offset);
        self.epochs[..begun].last().unwrap_or(&NONE).0
    }

    /// The epochs and their start offsets, in order.
    #[inline]
    pub(crate) fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        &self.epochs
    }

    /// The epoch of the last batch.
    pub(crate) fn last_written_epoch(&self) -> Option<LeaderEpoch> {
        let end = self.log_end();
        if self.last_epoch.1 < end {
            return Some(self.last_epoch.0);
        }
        let written = self.epochs.iter().rfind(|(_, first)| *first < end);
        written.map(|(epoch, _)| *epoch)
    }

    /// Whether an epoch above 0 starts at `offset`. Followers derive the previous epoch's end from
    /// that batch.
    pub(crate) fn begins_later_epoch(&self, offset: Offset) -> bool {
        let found = self.epochs.binary_search_by_key(&offset, |(_, at)| *at);
        found.is_ok_and(|index| self.epochs[index].0 > LeaderEpoch::ZERO)
    }

    /// Starts `epoch` at the log end offset, and returns the epoch to stamp on batches. That is the
    /// log's latest if it is higher: an imported log may be ahead of its topic's epoch, and
    /// recovery treats a decreasing epoch as corruption.
    pub(crate) fn assign_leader_epoch(&mut self, epoch: LeaderEpoch) -> LeaderEpoch {
        if self.last_epoch == NONE || self.last_epoch.0 < epoch {
            let end = self.log_end();
            self.truncate_epochs_from(end);
            self.change_epochs(|all| all.push((epoch, end)));
        }
        self.last_epoch.0
    }

    /// Records the epoch of a replicated batch.
    pub(super) fn assign_follower_epoch(
        &mut self,
        epoch: Option<LeaderEpoch>,
        base_offset: Offset,
    ) {
        self.truncate_epochs_from(self.log_end());
        if let Some(epoch) = epoch.filter(|_| epoch > self.last_written_epoch()) {
            self.change_epochs(|all| all.push((epoch, base_offset)));
        }
    }

    /// Has `epoch` begin at `offset`, unless it has begun by then. `offset` must lie in a gap, and the
    /// batch after that gap must not have an earlier epoch.
    pub(crate) fn begin_epoch_in_gap(&mut self, epoch: LeaderEpoch, offset: Offset) {
        if self.epoch_written_at(offset.get()) < Some(epoch) {
            self.change_epochs(|all| {
                all.retain(|it| it.1 < offset || it.0 > epoch);
                all.insert(all.partition_point(|it| it.0 < epoch), (epoch, offset));
            });
            self.include_in_checkpoint();
        }
    }

    /// Removes the epochs that start at or after `offset`.
    pub(crate) fn truncate_epochs_from(&mut self, offset: Offset) {
        if self.last_epoch.1 >= offset {
            self.change_epochs(|all| while all.pop_if(|(_, first)| *first >= offset).is_some() {});
        }
    }

    /// The epochs that start at or before `end`.
    pub(super) fn epochs_at(&self, end: Offset) -> Vec<(LeaderEpoch, Offset)> {
        let begun = self.epochs.partition_point(|(_, first)| *first <= end);
        self.epochs[..begun].to_vec()
    }
}
