//! Which leader wrote which part of a log.
//!
//! An epoch begins with its first batch, or where the log ended when its leader took over. Only the last
//! one may be without a batch, and it gives way to whatever comes next: so there are never more epochs
//! than batches, and one more.

use corelog_protocol::{LeaderEpoch, Offset};

use super::LogState;

impl LogState {
    /// Each with the offset at which it begins, in order.
    pub(crate) fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        &self.epochs
    }

    /// That of the last batch.
    pub(crate) fn last_written_epoch(&self) -> Option<LeaderEpoch> {
        let end = self.log_end();
        let written = self.epochs.iter().rfind(|(_, first)| *first < end);
        written.map(|(epoch, _)| *epoch)
    }

    /// The batch at this offset is where an earlier epoch ends for whoever copies the log.
    pub(crate) fn begins_later_epoch(&self, offset: Offset) -> bool {
        let found = self.epochs.binary_search_by_key(&offset, |(_, at)| *at);
        found.is_ok_and(|index| self.epochs[index].0 > LeaderEpoch::ZERO)
    }

    /// A leader goes on at the log end. Returns the epoch that its batches get: an adopted log may hold
    /// epochs above its topic's, and a start would take epochs that fall for damage.
    pub(crate) fn lead_in(&mut self, epoch: LeaderEpoch) -> LeaderEpoch {
        match self.epochs.last() {
            Some((latest, _)) if *latest >= epoch => *latest,
            _ => {
                self.forget_epochs_from(self.log_end());
                self.epochs.push((epoch, self.log_end()));
                epoch
            }
        }
    }

    /// A batch that some leader wrote comes next.
    pub(super) fn follow_in(&mut self, epoch: Option<LeaderEpoch>, base_offset: Offset) {
        self.forget_epochs_from(self.log_end());
        if let Some(epoch) = epoch.filter(|_| epoch > self.last_written_epoch()) {
            self.epochs.push((epoch, base_offset));
        }
    }

    /// Forgets those that begin at `offset` or behind it.
    pub(crate) fn forget_epochs_from(&mut self, offset: Offset) {
        while self.epochs.pop_if(|(_, first)| *first >= offset).is_some() {}
    }

    /// Those that had begun when the log ended at `end`.
    pub(super) fn epochs_at(&self, end: Offset) -> Vec<(LeaderEpoch, Offset)> {
        let begun = self.epochs.partition_point(|(_, first)| *first <= end);
        self.epochs[..begun].to_vec()
    }
}
