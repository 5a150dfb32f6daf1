//! Executes role changes, following the rules in `replica::role`.
//!
//! The role changes immediately, whatever the partition's writer is doing. A leader's epoch starts at
//! the log end offset, so it begins only once any append or truncation in progress has finished.

use corelog_config::TopicConfig;
use corelog_log::{LogConfig, RetentionRules};
use corelog_protocol::{Durability, LeaderEpoch};
use corelog_types::ApiError;

use super::replica::{ReplicaConfig, RoleChange, RoleGeneration};
use super::{
    Assignment, Partition, PartitionCompletions, PartitionInner, log_offsets, reject_failed,
    send_completions,
};

impl Partition {
    /// Applies the partition's assignment and topic configuration, with immediate effect. A role
    /// change fails all pending requests. Otherwise appended produces complete at the new
    /// durability, and queued ones are validated by the new rules.
    #[doc(hidden)]
    pub fn assign(&self, assignment: &Assignment<'_>, config: &TopicConfig) {
        let inner = &self.inner;
        let log_config = LogConfig::from(config);
        // `set_config` requests an fsync and schedules a hook, which is too slow to do for every
        // partition at startup.
        if !inner.log.has_config(&log_config) {
            inner.fsync_before_config_change();
            inner.log.reconfigure(log_config);
        }
        inner.retention.set(RetentionRules::from(config));
        inner.mirror.set(assignment.mirror);
        inner.reversed_end.set(assignment.reversed_end);
        let mut completions = PartitionCompletions::default();
        let change = {
            let mut replica = inner.replica.borrow_mut();
            replica.configure(ReplicaConfig::from(config));
            replica.assign(assignment, &mut completions)
        };
        send_completions(&mut completions);
        if let RoleChange::Role(rejection) = &change {
            inner.reject_queued_commands(rejection);
        }
        match change {
            RoleChange::None => inner.advance(),
            RoleChange::Epoch | RoleChange::Role(_) => inner.begin_epoch(),
        }
    }

    /// Sets whether a reassignment is still copying this replica.
    #[doc(hidden)]
    pub fn set_being_added(&self, is_being_added: bool) {
        self.inner.log.set_being_added(is_being_added);
    }

    /// Marks the partition as a coordinator's log, whose writes are tied to one leader epoch.
    #[doc(hidden)]
    pub fn become_coordinator_log(&self) {
        self.inner.replica.borrow_mut().become_coordinator_log();
    }

    /// The epoch in which this replica leads, if it does.
    #[doc(hidden)]
    pub fn epoch_if_leader(&self) -> Option<LeaderEpoch> {
        let replica = self.inner.replica.borrow();
        replica.leads().then(|| replica.leader_epoch())
    }

    /// The highest epoch that the log knows.
    #[doc(hidden)]
    pub fn latest_epoch_in_log(&self) -> Option<LeaderEpoch> {
        let latest = |epochs: &[(LeaderEpoch, _)]| epochs.last().map(|(epoch, _)| *epoch);
        self.inner.log.with_epochs(latest)
    }

    /// Waits until the high watermark reaches the leader's current log end offset. A reader then
    /// sees everything that was acknowledged and nothing that can be truncated. Returns early if a
    /// single replica's log has failed, since nothing more will be committed.
    #[doc(hidden)]
    pub async fn wait_for_high_watermark(&self) -> Result<(), ApiError> {
        let inner = &self.inner;
        let replica = || inner.replica.borrow();
        replica().check_leads()?;
        let role_generation = replica().role_generation();
        let mut end = None;
        let is_committed = || {
            let has_failed = replica().is_single_replica() && inner.shard_log.failure().is_some();
            let has_begun = replica().epoch_start().is_some();
            let high_watermark = replica().offsets().high_watermark;
            has_failed
                || has_begun && *end.get_or_insert(inner.log.log_end_offset()) <= high_watermark
        };
        inner.wait_until(role_generation, is_committed).await
    }

    /// Resolves when the log grows, an offset moves or the role changes, and may wake spuriously.
    /// Covers changes from the time of the call, not from the first poll.
    #[doc(hidden)]
    pub fn changed(&self) -> impl Future<Output = ()> + '_ {
        self.inner.change_notifier.notified()
    }
}

impl PartitionInner {
    /// Fsyncs what a follower appended at `sync`. The leader waits for that even if the follower's
    /// durability is now lowered.
    fn fsync_before_config_change(&self) {
        let replica = self.replica.borrow();
        let is_unflushed = self.log.end_offset_at(Durability::Sync) < self.log.log_end_offset();
        if is_unflushed && !replica.leads() && replica.durability() == Durability::Sync {
            self.log.request_fsync();
        }
    }

    /// Begins the leader's epoch, or defers that until the write in progress finishes. No I/O.
    pub(super) fn begin_epoch(&self) {
        self.epoch_start_pending.set(self.is_writing.get());
        let must_truncate = self.end_to_truncate_to().is_some();
        let is_due = must_truncate && self.replica.borrow().check_leads().is_ok();
        if !self.is_writing.get() && (is_due || self.remote_end_to_start_at().is_some()) {
            return self.start_anew_first();
        }
        let mut replica = self.replica.borrow_mut();
        // A closed replica may have failed to move the end of its log.
        let may_begin = replica.closed().is_none() || replica.remote().is_none() && !must_truncate;
        if replica.leads() && !self.is_writing.get() && may_begin {
            self.log.note_epoch(replica.leader_epoch());
            let offsets = log_offsets(&self.log, replica.durability());
            replica.begin_epoch(offsets);
            // A duplicate marker waits for this fsync, since the original may be anywhere in the
            // log.
            if offsets.flushed_end_offset < offsets.log_end_offset {
                self.log.request_fsync();
            }
        }
        drop(replica);
        self.advance();
    }

    /// Waits until the condition holds, rechecking on each change notification. Fails if the role
    /// changes, the partition closes or the log fails.
    pub(super) async fn wait_until(
        &self,
        role_generation: RoleGeneration,
        mut is_satisfied: impl FnMut() -> bool,
    ) -> Result<(), ApiError> {
        loop {
            self.replica
                .borrow()
                .check_role_generation(role_generation)?;
            if let Some(rejection) = self.replica.borrow().closed() {
                return Err(rejection.clone());
            }
            if is_satisfied() {
                return Ok(());
            }
            if let Some(failure) = self.shard_log.failure() {
                return Err(reject_failed(&failure));
            }
            self.change_notifier.notified().await;
        }
    }
}
