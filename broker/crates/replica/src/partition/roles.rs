//! Carries out a change of role, by the rules of `replica::role`.
//!
//! The role changes at once, whatever the partition's task is at. A leader's epoch begins where the log ends,
//! and so only when the task is between two writes: an append of the epoch before, or a follower's cut, may be
//! under way.

use corelog_config::TopicConfig;
use corelog_log::{LogConfig, RetentionRules};
use corelog_protocol::{Durability, LeaderEpoch};
use corelog_types::Refusal;

use super::replica::{Change, ReplicaConfig, Tenure};
use super::{Assignment, Partition, PartitionAnswers, Shared, log_marks, refuse_failed, send};

impl Partition {
    /// Takes what the metadata says of the partition now. It counts at once: a change of role refuses all
    /// who wait. Otherwise a produce that waits is answered at the new durability, and one that is still in the
    /// mailbox is checked by the new rules.
    #[doc(hidden)]
    pub fn assign(&self, assignment: &Assignment<'_>, config: &TopicConfig) {
        let shared = &self.shared;
        let log_config = LogConfig::from(config);
        // It asks for a flush and wakes the task, which a start has no time for with every partition.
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
        // They may have waited for followers that are gone.
        if change == Change::Epoch && shared.mailbox.bytes() > 0 {
            shared.waker.wake();
        }
        match change {
            Change::None => shared.advance(),
            Change::Epoch | Change::Role(_) => shared.begin_epoch(),
        }
    }

    /// A coordinator writes to it, which belongs to one epoch.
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

    /// Returns when all that the leader's log holds by now is committed: whoever reads it from its start then
    /// misses nothing that was acknowledged, and sees nothing that may be taken back. If the log of the only
    /// replica has failed, what is committed is all there will be.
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

    /// Resolves when the log has grown, a mark has moved or the role has changed; also without any of that.
    /// It counts from the call, not from the first poll.
    #[doc(hidden)]
    pub fn news(&self) -> impl Future<Output = ()> + '_ {
        self.shared.news.notified()
    }
}

impl Shared {
    /// A leader at `sync` waits to hear of that flush, whatever the follower's durability is by then.
    fn flush_what_was_followed_at_sync(&self) {
        let replica = self.replica.borrow();
        let is_unflushed = self.log.end_offset_at(Durability::Sync) < self.log.log_end_offset();
        if is_unflushed && !replica.leads() && replica.durability() == Durability::Sync {
            self.log.ask_for_flush();
        }
    }

    /// A leader begins its epoch, now or when the task is done with what it writes. It does no I/O.
    pub(super) fn begin_epoch(&self) {
        self.epoch_waits.set(self.is_writing.get());
        let mut replica = self.replica.borrow_mut();
        if replica.leads() && !self.is_writing.get() {
            self.log.note_epoch(replica.leader_epoch());
            let marks = log_marks(&self.log, replica.durability());
            replica.begin_epoch(marks);
            // The repetition of a marker waits for that: nobody knows where the first one stands.
            if marks.flushed_end_offset < marks.log_end_offset {
                self.log.ask_for_flush();
            }
        }
        drop(replica);
        self.advance();
    }

    /// Waits for something that comes with [news](Partition::news), as long as the role lasts, the partition
    /// is open, and its log works.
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
