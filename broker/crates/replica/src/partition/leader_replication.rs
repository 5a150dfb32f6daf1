//! The leader's side of replication: checks followers for divergence, reads batches for them, and
//! tracks their offsets.
//!
//! Like consumer fetches, these reads bypass the mailbox. They go up to the log end offset, so the
//! followers' fsyncs overlap with the leader's.

use std::time::Duration;

use corelog_log::{ReadBatches, ReadCursor};
use corelog_protocol::record::split_batches;
use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use corelog_runtime::{Instant, now};
use corelog_telemetry::metrics::{FollowerLags, Lag};
use corelog_types::ApiError;

use super::canary::{Canary, is_planted};
use super::follower::compare;
use super::in_sync::{Agreed, IsrTracker, LeaderOffsets, SharedLeaseProbes};
use super::reading::reject_read;
use super::replication::{
    Divergence, DivergenceCheck, FollowerOffsets, FollowerPosition, IsrChange, ReplicaBatch,
};
use super::{Partition, PartitionInner};

impl Partition {
    /// Checks a follower's log for divergence. Discards the offsets it reported earlier; the new
    /// position counts towards the high watermark only if its log is a prefix of this one.
    #[doc(hidden)]
    pub fn check_divergence(
        &self,
        follower: BrokerId,
        broker_epoch: i64,
        position: &FollowerPosition,
    ) -> Result<DivergenceCheck, ApiError> {
        let inner = &self.inner;
        let reached = position.reached;
        let dropped_tombstones_end = inner.log.dropped_tombstones_end();
        let mut finding =
            inner.with_leader_epochs(|own| compare(position, own, dropped_tombstones_end));
        if finding == Some(Divergence::Agreed)
            && inner.lacks_records_to_upload(follower, reached.log_start_offset)
        {
            // Only this finding has a follower discard committed records that its leader has too.
            finding = Some(Divergence::Outdated {
                lacks_tombstones: true,
            });
        }
        let finding = inner.with_followers(reached.leader_epoch, |in_sync| {
            // The follower may have records that this log has lost.
            let held = reached.log_start_offset..reached.log_end_offset;
            let is_needed = inner.log.completeness.is_backfilling.get()
                || matches!(finding, Some(Divergence::Outdated { .. }))
                    && inner.log.completeness.may_lose_copy(follower, held)
                || reached.log_end_offset <= inner.log.log_start_offset()
                    && inner.is_start_in_doubt();
            if finding != Some(Divergence::Agreed) && is_needed {
                return Err(not_ready(reached.leader_epoch));
            }
            let finding = finding.ok_or_else(|| future_epoch(follower))?;
            let agreed = Agreed {
                broker_epoch,
                reached,
                dropped_tombstones_end,
            };
            let counts =
                finding == Divergence::Agreed || is_planted(Canary::DivergedFollowerCounts);
            match in_sync.compared(follower, counts.then_some(agreed)) {
                true => Ok(finding),
                false => Err(no_replica(follower)),
            }
        })?;
        inner.advance();
        Ok(DivergenceCheck {
            leader_epoch: reached.leader_epoch,
            asked_end_offset: reached.log_end_offset,
            log_start_offset: inner.log.log_start_offset(),
            finding,
        })
    }

    /// Must be called when the log's withheld offsets have changed, which may settle its start.
    #[doc(hidden)]
    pub fn withheld_offsets_changed(&self) {
        self.inner.advance();
    }

    /// Reads whole batches from offset `from` for a follower that passed the divergence check: up
    /// to `max_bytes`, but at least one if there is any. After an error the check must be repeated.
    #[doc(hidden)]
    pub async fn read_for_follower(
        &self,
        follower: BrokerId,
        leader_epoch: LeaderEpoch,
        from: Offset,
        max_bytes: usize,
    ) -> Result<ReplicaBatch<ReadBatches>, ApiError> {
        let (inner, log) = (&self.inner, &self.inner.log);
        inner.with_followers(leader_epoch, |_| Ok(()))?;
        let read = log.read(from, log.log_end_offset(), max_bytes).await;
        let batch_metadata = self.batch_metadata(follower, leader_epoch, from)?;
        let read = read.map_err(|error| reject_read(&error))?;
        Ok(batch_metadata.map(|()| read))
    }

    /// Builds a `ReplicaBatch` without its payload. It is valid for the batches that
    /// `read_in_memory` returns before the next yield.
    pub(crate) fn batch_metadata(
        &self,
        follower: BrokerId,
        leader_epoch: LeaderEpoch,
        from: Offset,
    ) -> Result<ReplicaBatch<()>, ApiError> {
        let (inner, log) = (&self.inner, &self.inner.log);
        if inner.must_copy_again(follower) {
            return Err(not_compared(follower));
        }
        let high_watermark = self.offsets().high_watermark;
        let epoch_start = inner.replica.borrow().epoch_start();
        let settled_start_offset = inner.replica.borrow().settled_start();
        inner.with_followers(leader_epoch, |in_sync| {
            let agreed = in_sync
                .agreed(follower)
                .ok_or_else(|| not_compared(follower))?;
            let dropped_tombstones_end = log.dropped_tombstones_end();
            // Since the divergence check, compaction has dropped tombstones that the follower
            // lacks, or it is still dropping them.
            if from < dropped_tombstones_end
                && (agreed.dropped_tombstones_end != dropped_tombstones_end
                    || log.compaction.is_dropping_tombstones())
            {
                return Err(not_compared(follower));
            }
            Ok(ReplicaBatch {
                leader_epoch,
                from,
                batches: (),
                high_watermark,
                epoch_start_offset: epoch_start.expect("who takes followers has begun"),
                is_sync: in_sync.needs_flush_of(agreed),
                is_gapless: log.is_gapless_from(from),
                log_start_offset: in_sync.log_start_for_followers(
                    log.completeness.start_to_replicate(log.log_start_offset()),
                ),
                settled_start_offset,
                dropped_tombstones_end,
            })
        })
    }

    /// Reads batches for a follower if that needs no disk I/O and no wait. The caller must bound
    /// the memory that they pin.
    pub(crate) fn read_in_memory(
        &self,
        from: Offset,
        max_bytes: usize,
        cursor: &mut ReadCursor,
    ) -> Option<ReadBatches> {
        self.inner.log.read_from_tail(from, max_bytes, cursor)
    }

    /// Validates the log from offset `from` the way a follower validates what it receives. The log
    /// checks and reports what it reads from disk, but not what it serves from memory.
    pub(crate) async fn check_log(&self, from: Offset, max_bytes: usize) {
        let (inner, log) = (&self.inner, &self.inner.log);
        let role_generation = inner.replica.borrow().role_generation();
        let Ok(read) = log.read(from, log.log_end_offset(), max_bytes).await else {
            return;
        };
        let Err(rejection) = check_stored(&read.to_bytes()) else {
            return;
        };
        let mut replica = inner.replica.borrow_mut();
        if replica.check_role_generation(role_generation).is_ok()
            && let Some(in_sync) = replica.isr_mut()
        {
            in_sync.damage = Some(rejection.message.to_string());
            drop(replica);
            inner.change_notifier.notify_waiters();
        }
    }

    /// Takes the corruption that `check_log` has found in memory since the last call. No repair of
    /// a segment helps against that. A finding triggers a change notification.
    pub(crate) fn take_corruption(&self) -> Option<String> {
        self.inner.replica.borrow_mut().isr_mut()?.damage.take()
    }

    /// The log has corrupt batches that are not repaired yet.
    #[doc(hidden)]
    pub fn has_read_corruption(&self) -> bool {
        self.inner.log.is_corrupt()
    }

    #[doc(hidden)]
    pub fn log_end_offset(&self) -> Offset {
        self.inner.log.log_end_offset()
    }

    /// The lag in bytes of a follower whose log ends at `from`. An estimate if that offset is not
    /// in memory.
    pub(crate) fn bytes_from(&self, from: Offset) -> u64 {
        self.inner.log.bytes_from(from)
    }

    pub(crate) fn log(&self) -> &corelog_log::PartitionLog {
        &self.inner.log
    }

    /// Associates a follower, after its divergence check in this epoch, with its stream's echo.
    pub(crate) fn follower_connected(
        &self,
        follower: BrokerId,
        leader_epoch: LeaderEpoch,
        echo: &SharedLeaseProbes,
    ) {
        let _ = self.inner.with_followers(leader_epoch, |in_sync| {
            in_sync.set_echo(follower, echo);
            Ok(())
        });
    }

    /// The follower's session has ended. It does not renew the lease until its next divergence
    /// check.
    pub(crate) fn follower_disconnected(
        &self,
        follower: BrokerId,
        leader_epoch: LeaderEpoch,
        has_given_up: bool,
    ) {
        let _ = self.inner.with_followers(leader_epoch, |in_sync| {
            in_sync.disconnected(follower, has_given_up, now());
            Ok(())
        });
    }

    #[cfg(test)]
    pub(crate) fn confirmed_at(&self, follower: BrokerId) -> Option<Instant> {
        self.inner
            .replica
            .borrow()
            .isr_tracker()?
            .confirmed_at(follower)
    }

    /// Whether the high watermark waits for this follower: it is in the ISR, or joining.
    pub(crate) fn waits_for(&self, follower: BrokerId) -> bool {
        let replica = self.inner.replica.borrow();
        replica.isr_tracker().is_some_and(|it| it.counts(follower))
    }

    /// Whether the follower is in the ISR that the controller has committed.
    pub(crate) fn is_in_sync(&self, follower: BrokerId) -> bool {
        let replica = self.inner.replica.borrow();
        replica
            .isr_tracker()
            .is_some_and(|it| it.is_member(follower))
    }

    /// Whether `review_in_sync` can be skipped until the next change notification or follower
    /// disconnect.
    pub(crate) fn isr_is_stable(&self) -> bool {
        let replica = self.inner.replica.borrow();
        replica.isr_tracker().is_none_or(IsrTracker::is_settled)
    }

    /// Adds each follower's lag. One that has not reported in this epoch is measured from the
    /// epoch's start offset.
    pub(crate) fn add_lags(&self, lags: &mut FollowerLags) {
        let (replica, log) = (self.inner.replica.borrow(), &self.inner.log);
        for (follower, end, since) in replica.isr_tracker().into_iter().flat_map(IsrTracker::lags) {
            let bytes = end
                .or(replica.epoch_start())
                .map_or(0, |end| log.bytes_from(end));
            let time = since
                .filter(|_| bytes > 0)
                .map(Instant::elapsed)
                .unwrap_or_default();
            lags.add(follower, Lag { bytes, time });
        }
    }

    /// Records a follower's offsets, advances the high watermark, and completes the requests
    /// waiting for it.
    #[doc(hidden)]
    pub fn update_follower_offsets(
        &self,
        follower: BrokerId,
        reached: FollowerOffsets,
    ) -> Result<(), ApiError> {
        let inner = &self.inner;
        let log_end = inner.log.log_end_offset();
        inner.with_followers(reached.leader_epoch, |in_sync| {
            let is_taken = reached.log_end_offset <= log_end
                && in_sync.reached(follower, reached, log_end, now());
            is_taken.then_some(()).ok_or_else(|| not_compared(follower))
        })?;
        inner.advance();
        Ok(())
    }

    /// Returns the ISR change to propose to the controller, if any. The same change is returned
    /// until an assignment or [`Partition::isr_change_rejected`] clears it.
    ///
    /// Call this when followers make progress, and several times per `lag_max`
    /// (`replica.lag.time.max.ms`). `is_live` tells whether a broker is unfenced at the given
    /// broker epoch.
    #[doc(hidden)]
    pub fn review_in_sync(
        &self,
        lag_max: Duration,
        is_live: impl Fn(BrokerId, i64) -> bool,
    ) -> Option<IsrChange> {
        let inner = &self.inner;
        let is_outdated = |follower: &BrokerId| inner.must_copy_again(*follower);
        let outdated = Vec::from_iter(
            inner
                .replica
                .borrow()
                .isr_tracker()?
                .followers()
                .filter(is_outdated),
        );
        let is_live = |broker, epoch| !outdated.contains(&broker) && is_live(broker, epoch);
        let needed = inner.end_needed_to_join();
        let mut replica = inner.replica.borrow_mut();
        let leader = LeaderOffsets {
            log_start: inner
                .log
                .completeness
                .start_to_replicate(inner.log.log_start_offset()),
            epoch_start: replica.epoch_start()?,
            high_watermark: replica.offsets().high_watermark.max(needed),
            transactions_end: replica.flushed_transactions_end(),
            log_end: inner.log.log_end_offset(),
        };
        let in_sync = replica.isr_mut()?;
        let before = in_sync.ends();
        let change = in_sync.review(leader, now(), lag_max, is_live).cloned();
        // A joining follower may have fallen behind, which releases the high watermark.
        let has_changed = in_sync.ends() != before;
        drop(replica);
        if has_changed {
            inner.advance();
        }
        change
    }

    /// Clears a proposal that the controller rejected. No duplicate of the request may still be in
    /// flight. A proposal with a stale epoch is cleared by the newer assignment instead.
    #[doc(hidden)]
    pub fn isr_change_rejected(&self, change: &IsrChange) {
        if let Some(in_sync) = self.inner.replica.borrow_mut().isr_mut() {
            in_sync.rejected(change);
        }
    }
}

impl PartitionInner {
    /// Whether offsets below the log start offset are awaited from another replica.
    pub(super) fn is_start_in_doubt(&self) -> bool {
        let (completeness, start) = (&self.log.completeness, self.log.log_start_offset());
        completeness.suspect_start.get() == Some(start)
            && (completeness
                .withheld
                .borrow()
                .first_within(Offset::ZERO..start))
            .is_some()
    }

    /// Runs `decide` on the ISR state. Fails unless this replica has followers and has begun
    /// leading in `leader_epoch`.
    fn with_followers<T>(
        &self,
        leader_epoch: LeaderEpoch,
        decide: impl FnOnce(&mut IsrTracker) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let mut replica = self.replica.borrow_mut();
        replica.check_leads()?;
        replica.check_leader_epoch(Some(leader_epoch))?;
        let has_begun = replica.epoch_start().is_some();
        match replica.isr_mut().filter(|_| has_begun) {
            Some(in_sync) => decide(in_sync),
            None => Err(not_ready(leader_epoch)),
        }
    }
}

fn check_stored(batches: &[u8]) -> Result<(), ApiError> {
    let mut end = Offset::ZERO;
    for batch in split_batches(batches) {
        let batch = batch.map_err(|error| damaged(error.to_string()))?;
        let offset = batch.base_offset();
        let verified = batch.verify_crc();
        verified.map_err(|error| damaged(format!("the batch at offset {offset}: {error}")))?;
        if offset < end {
            return Err(damaged(format!(
                "a batch of offset {offset} follows one that ends at {end}"
            )));
        }
        end = batch.next_offset();
    }
    Ok(())
}

fn damaged(reason: String) -> ApiError {
    ApiError::new(ErrorCode::CorruptMessage, reason)
}

fn not_ready(leader_epoch: LeaderEpoch) -> ApiError {
    ApiError::new(
        ErrorCode::UnknownLeaderEpoch,
        format!("the leader of epoch {leader_epoch} is not ready for followers yet: try again"),
    )
}

fn no_replica(broker: BrokerId) -> ApiError {
    ApiError::new(
        ErrorCode::NotLeaderOrFollower,
        format!("broker {broker} has no replica of the partition, as far as the leader knows"),
    )
}

fn not_compared(broker: BrokerId) -> ApiError {
    ApiError::new(
        ErrorCode::OffsetOutOfRange,
        format!(
            "broker {broker} must repeat the divergence check, which compares its log with the \
             leader's"
        ),
    )
}

fn future_epoch(broker: BrokerId) -> ApiError {
    ApiError::new(
        ErrorCode::UnknownLeaderEpoch,
        format!("broker {broker} holds records of a later epoch than the leader's"),
    )
}
