//! Executes role changes, following the rules in `replica::role`.
//!
//! The role changes immediately, whatever the partition's task is doing. A leader's epoch starts at
//! the log end offset, so it begins only once any append or truncation in progress has finished.

use corelog_config::TopicConfig;
use corelog_log::{LogConfig, RetentionRules};
use corelog_protocol::{Durability, LeaderEpoch};
use corelog_types::Refusal;

use super::replica::{Change, ReplicaConfig, Tenure};
use super::{Assignment, Partition, PartitionAnswers, Shared, log_marks, refuse_failed, send};

impl Partition {
    /// Applies the partition's assignment and topic configuration, with immediate effect. A role
    /// change fails all pending requests. Otherwise appended produces complete at the new
    /// durability, and queued ones are validated by the new rules.
    #[doc(hidden)]
    pub fn assign(&self, assignment: &Assignment<'_>, config: &TopicConfig) {
        let shared = &self.shared;
        let log_config = LogConfig::from(config);
        // `set_config` requests an fsync and wakes the task, which is too slow to do for every
        // partition at startup.
        if *shared.log.state().config() != log_config {
            shared.flush_what_was_followed_at_sync();
            shared.log.set_config(log_config);
        }
        shared.retention.set(RetentionRules::from(config));
        let mut answers = PartitionAnswers::default();
        let change = {
            let mut replica = shared.replica.borrow_mut();
            replica.configure(ReplicaConfig::from(config));
            replica.assign(assignment, &mut answers)
        };
        send(&mut answers);
        if let Change::Role(refusal) = &change {
            shared.empty_mailbox(refusal);
        }
        // Queued produces may have been blocked by followers that are now gone.
        if change == Change::Epoch && shared.mailbox.bytes() > 0 {
            shared.waker.wake();
        }
        match change {
            Change::None => shared.advance(),
            Change::Epoch | Change::Role(_) => shared.begin_epoch(),
        }
    }

    /// Marks the partition as a coordinator's log, whose writes are tied to one leader epoch.
    #[doc(hidden)]
    pub fn become_ledger(&self) {
        self.shared.replica.borrow_mut().become_ledger();
    }

    /// The epoch in which this replica leads, if it does.
    #[doc(hidden)]
    pub fn leads_in(&self) -> Option<LeaderEpoch> {
        let replica = self.shared.replica.borrow();
        replica.leads().then(|| replica.leader_epoch())
    }

    /// The highest epoch that the log knows.
    #[doc(hidden)]
    pub fn latest_epoch_in_log(&self) -> Option<LeaderEpoch> {
        let latest = |epochs: &[(LeaderEpoch, _)]| epochs.last().map(|(epoch, _)| *epoch);
        self.shared.log.with_epochs(latest)
    }

    /// Waits until the high watermark reaches the leader's current log end offset. A reader then
    /// sees everything that was acknowledged and nothing that can be truncated. Returns early if a
    /// single replica's log has failed, since nothing more will be committed.
    #[doc(hidden)]
    pub async fn all_committed(&self) -> Result<(), Refusal> {
        let shared = &self.shared;
        let replica = || shared.replica.borrow();
        replica().check_leads()?;
        let tenure = replica().tenure();
        let mut end = None;
        let is_committed = || {
            let has_failed = replica().is_alone() && shared.shard_log.failure().is_some();
            let has_begun = replica().epoch_start().is_some();
            let high_watermark = replica().marks().high_watermark;
            has_failed
                || has_begun && *end.get_or_insert(shared.log.log_end_offset()) <= high_watermark
        };
        shared.wait_until(tenure, is_committed).await
    }

    /// Resolves when the log grows, an offset moves or the role changes, and may wake spuriously.
    /// Covers changes from the time of the call, not from the first poll.
    #[doc(hidden)]
    pub fn news(&self) -> impl Future<Output = ()> + '_ {
        self.shared.news.notified()
    }
}

impl Shared {
    /// Fsyncs what a follower appended at `sync`. The leader waits for that even if the follower's
    /// durability is now lowered.
    fn flush_what_was_followed_at_sync(&self) {
        let replica = self.replica.borrow();
        let is_unflushed = self.log.end_offset_at(Durability::Sync) < self.log.log_end_offset();
        if is_unflushed && !replica.leads() && replica.durability() == Durability::Sync {
            self.log.ask_for_flush();
        }
    }

    /// Begins the leader's epoch, or defers that until the write in progress finishes. No I/O.
    pub(super) fn begin_epoch(&self) {
        self.epoch_waits.set(self.is_writing.get());
        let mut replica = self.replica.borrow_mut();
        if replica.leads() && !self.is_writing.get() {
            self.log.note_epoch(replica.leader_epoch());
            let marks = log_marks(&self.log, replica.durability());
            replica.begin_epoch(marks);
            // A duplicate marker waits for this fsync, since the original may be anywhere in the
            // log.
            if marks.flushed_end_offset < marks.log_end_offset {
                self.log.ask_for_flush();
            }
        }
        drop(replica);
        self.advance();
    }

    /// Waits until the condition holds, rechecking on each change notification. Fails if the role
    /// changes, the partition closes or the log fails.
    pub(super) async fn wait_until(
        &self,
        tenure: Tenure,
        mut has_come: impl FnMut() -> bool,
    ) -> Result<(), Refusal> {
        loop {
            self.replica.borrow().check_tenure(tenure)?;
            if let Some(refusal) = self.replica.borrow().closed() {
                return Err(refusal.clone());
            }
            if has_come() {
                return Ok(());
            }
            if let Some(failure) = self.shard_log.failure() {
                return Err(refuse_failed(&failure));
            }
            self.news.notified().await;
        }
    }
}
