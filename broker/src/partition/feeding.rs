//! The leader's end: it judges its followers' logs, gives them its own, and hears how far they have come.
//!
//! Like readers, followers take no place in the partition's line. They read up to the log end, so that their
//! flushes run beside the leader's.

use std::time::Duration;

use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset};

use super::follower::compare;
use super::in_sync::{Agreed, InSync, LeaderMarks};
use super::reading::refuse_read;
use super::replication::{Finding, InSyncChange, Position, Reached, Share, Verdict};
use super::request::Refusal;
use super::{Partition, Shared};
use crate::log::ReadBatches;
use crate::runtime::now;

impl Partition {
    /// Compares the log of a follower, whose broker has that epoch, with this one. What it had said before counts
    /// no more, and its position counts only if the logs agree.
    #[doc(hidden)]
    pub fn judge(
        &self,
        follower: BrokerId,
        broker_epoch: i64,
        position: &Position,
    ) -> Result<Verdict, Refusal> {
        let shared = &self.shared;
        let reached = position.reached;
        let dropped_tombstones_end = shared.log.dropped_tombstones_end();
        let finding =
            shared.with_leader_epochs(|own| compare(position, own, dropped_tombstones_end));
        let finding = shared.with_followers(reached.leader_epoch, |in_sync| {
            let finding = finding.ok_or_else(|| from_the_future(follower))?;
            let agreed = Agreed {
                broker_epoch,
                reached,
                dropped_tombstones_end,
            };
            match in_sync.compared(follower, (finding == Finding::Agreed).then_some(agreed)) {
                true => Ok(finding),
                false => Err(no_replica(follower)),
            }
        })?;
        shared.advance();
        Ok(Verdict {
            leader_epoch: reached.leader_epoch,
            asked_end_offset: reached.log_end_offset,
            log_start_offset: shared.log.log_start_offset(),
            finding,
        })
    }

    /// The log from `from` on, for a follower that agreed: whole batches up to `max_bytes`, at least one if there
    /// is one. After a refusal the logs have to be compared again.
    #[doc(hidden)]
    pub async fn share(
        &self,
        follower: BrokerId,
        leader_epoch: LeaderEpoch,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Share<ReadBatches>, Refusal> {
        let (shared, log) = (&self.shared, &self.shared.log);
        shared.with_followers(leader_epoch, |_| Ok(()))?;
        let read = log.read(from, log.log_end_offset(), max_bytes).await;
        let high_watermark = self.marks().high_watermark;
        let epoch_start = shared.replica.borrow().epoch_start();
        shared.with_followers(leader_epoch, |in_sync| {
            let agreed = in_sync
                .agreed(follower)
                .ok_or_else(|| not_compared(follower))?;
            let dropped_tombstones_end = log.dropped_tombstones_end();
            // Tombstones have gone meanwhile that it was yet to get.
            if from < dropped_tombstones_end
                && agreed.dropped_tombstones_end != dropped_tombstones_end
            {
                return Err(not_compared(follower));
            }
            Ok(Share {
                leader_epoch,
                from,
                batches: read.map_err(|error| refuse_read(&error))?,
                high_watermark,
                epoch_start_offset: epoch_start.expect("who takes followers has begun"),
                log_start_offset: in_sync.log_start_for_followers(log.log_start_offset()),
                dropped_tombstones_end,
            })
        })
    }

    /// Takes a follower's word on how far it has come, and answers whom that satisfies.
    #[doc(hidden)]
    pub fn follower_reached(&self, follower: BrokerId, reached: Reached) -> Result<(), Refusal> {
        let shared = &self.shared;
        let log_end = shared.log.log_end_offset();
        shared.with_followers(reached.leader_epoch, |in_sync| {
            let is_taken = reached.log_end_offset <= log_end
                && in_sync.reached(follower, reached, log_end, now());
            is_taken.then_some(()).ok_or_else(|| not_compared(follower))
        })?;
        shared.advance();
        Ok(())
    }

    /// The change of the in-sync set to ask the controller for, if any: the same again until an assignment or
    /// [`Partition::in_sync_change_refused`] ends it. To be called when followers have reached something, and
    /// several times within `lag_max`, which is how long one may take to meet the log end. `is_live` says
    /// whether a broker is unfenced, under that broker epoch.
    #[doc(hidden)]
    pub fn review_in_sync(
        &self,
        lag_max: Duration,
        is_live: impl Fn(BrokerId, i64) -> bool,
    ) -> Option<InSyncChange> {
        let shared = &self.shared;
        let mut replica = shared.replica.borrow_mut();
        let leader = LeaderMarks {
            log_start: shared.log.log_start_offset(),
            epoch_start: replica.epoch_start()?,
            high_watermark: replica.marks().high_watermark,
            log_end: shared.log.log_end_offset(),
        };
        let in_sync = replica.in_sync_mut()?;
        let before = in_sync.ends();
        let change = in_sync.review(leader, now(), lag_max, is_live).cloned();
        // One that was joining may have fallen behind, and holds nothing back any more.
        let has_changed = in_sync.ends() != before;
        drop(replica);
        if has_changed {
            shared.advance();
        }
        change
    }

    /// The controller has not made this change, and no copy of the request is on its way to it. One that was
    /// only too late is ended by the assignment that came first.
    #[doc(hidden)]
    pub fn in_sync_change_refused(&self, change: &InSyncChange) {
        if let Some(in_sync) = self.shared.replica.borrow_mut().in_sync_mut() {
            in_sync.refused(change);
        }
    }
}

impl Shared {
    /// For a replica that has begun to lead others in that epoch.
    fn with_followers<T>(
        &self,
        leader_epoch: LeaderEpoch,
        decide: impl FnOnce(&mut InSync) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut replica = self.replica.borrow_mut();
        replica.check_leads()?;
        replica.check_leader_epoch(Some(leader_epoch))?;
        let has_begun = replica.epoch_start().is_some();
        match replica.in_sync_mut().filter(|_| has_begun) {
            Some(in_sync) => decide(in_sync),
            None => Err(Refusal::new(
                ErrorCode::UnknownLeaderEpoch,
                format!("the leader of epoch {leader_epoch} takes no followers yet: try again"),
            )),
        }
    }
}

fn no_replica(broker: BrokerId) -> Refusal {
    Refusal::new(
        ErrorCode::NotLeaderOrFollower,
        format!("broker {broker} has no replica of the partition, as far as the leader knows"),
    )
}

fn not_compared(broker: BrokerId) -> Refusal {
    Refusal::new(
        ErrorCode::OffsetOutOfRange,
        format!("the log of broker {broker} has to be compared with the leader's: begin again"),
    )
}

fn from_the_future(broker: BrokerId) -> Refusal {
    Refusal::new(
        ErrorCode::UnknownLeaderEpoch,
        format!("broker {broker} holds records of a later epoch than the leader's"),
    )
}
