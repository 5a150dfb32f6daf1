//! The follower's side of replication. It executes the decisions of [`follower`](super::follower).
//! A replica batch is appended by its caller unless it has to wait. Other commands go through the
//! mailbox to the partition's writer.

use corelog_log::{AppendError, AppendReservation, RearrangeError};
use corelog_protocol::{BrokerId, Durability, ErrorCode, Offset};
use corelog_runtime::{Permit, oneshot};
use corelog_types::ApiError;

use super::appending::reject_append;
use super::batches::Batches;
use super::canary::{Canary, is_planted};
use super::delete_records::reject_rearrangement;
use super::follower::{Follower, RepairAction, UNKNOWN_SOURCE};
use super::leader_epochs::LeaderEpochs;
use super::mailbox::QueuedFollowerCommand;
use super::replica::RoleGeneration;
use super::replication::{
    DivergenceCheck, FollowerCommand, FollowerOffsets, FollowerPosition, ReplicaBatch,
};
use super::{Partition, PartitionInner, log_offsets, stopping};

/// Memory permits that a replica batch holds until it is appended: one from its leader's quota and
/// one from the shard's total.
pub(crate) type ReceivePermits = [Permit; 2];

/// The log's position after a follower command.
pub(crate) enum FollowerResponse {
    Ready(Result<FollowerPosition, ApiError>),
    Queued(oneshot::Receiver<Result<FollowerPosition, ApiError>>),
}

impl FollowerResponse {
    /// Must not be called again once it has returned the response.
    pub(crate) fn try_take(&mut self) -> Option<Result<FollowerPosition, ApiError>> {
        match self {
            Self::Ready(response) => Some(response.clone()),
            Self::Queued(response) => response.try_recv(),
        }
    }
}

impl Partition {
    /// Submits a follower command; its order is fixed when this returns. The future resolves to
    /// the log's position after the command, when batches are appended but not necessarily durable.
    #[doc(hidden)]
    pub fn follow(
        &self,
        step: FollowerCommand,
    ) -> impl Future<Output = Result<FollowerPosition, ApiError>> + use<> {
        let step = match step {
            FollowerCommand::Begin(leader_epoch) => FollowerCommand::Begin(leader_epoch),
            FollowerCommand::ApplyDivergenceCheck(divergence_check) => {
                FollowerCommand::ApplyDivergenceCheck(divergence_check)
            }
            FollowerCommand::Append(replica_batch) => {
                FollowerCommand::Append(replica_batch.map(Batches::Received))
            }
        };
        let response = self.step(step, None);
        async {
            match response {
                FollowerResponse::Ready(response) => response,
                FollowerResponse::Queued(it) => it.await.unwrap_or_else(|_| Err(stopping())),
            }
        }
    }

    /// Like [`Partition::follow`], but also accepts append reservations. Completion triggers a
    /// change notification unless the partition is closing. The caller must bound the queued
    /// commands.
    pub(crate) fn step(
        &self,
        step: FollowerCommand<Batches>,
        charge: Option<ReceivePermits>,
    ) -> FollowerResponse {
        let inner = &self.inner;
        if inner.closing.get() {
            return FollowerResponse::Ready(Err(stopping()));
        }
        if let FollowerCommand::Append(replica_batch) = &step
            && inner.is_writer_idle()
            && inner.try_append_replica_batch(replica_batch)
        {
            return FollowerResponse::Ready(Ok(inner.position()));
        }
        let (reply, response) = oneshot::channel();
        inner.mailbox.push_step(QueuedFollowerCommand {
            step,
            charge,
            reply,
        });
        inner.resume();
        FollowerResponse::Queued(response)
    }

    /// Reserves `length` bytes of log memory in which to receive the next replica batch.
    pub(crate) fn reserve_for_replica_batch(&self, length: usize) -> Option<AppendReservation> {
        let inner = &self.inner;
        let ahead = inner.appending_bytes.get() + inner.mailbox.step_bytes();
        inner.log.reservation(ahead, length)
    }

    /// Whether the replica stopped serving rather than truncate records that may be committed.
    pub(crate) fn has_rejected_truncation(&self) -> bool {
        self.inner.has_rejected_truncation.get()
    }

    /// The offsets to report to the leader. `None` until the divergence check has passed.
    #[doc(hidden)]
    pub fn reached(&self) -> Option<FollowerOffsets> {
        let inner = &self.inner;
        let agrees = inner.replica.borrow_mut().follower().ok()?.agrees();
        agrees.then(|| inner.position().reached)
    }
}

pub(super) async fn run_follower_command(inner: &PartitionInner, queued: QueuedFollowerCommand) {
    let QueuedFollowerCommand {
        step,
        charge,
        reply,
    } = queued;
    let role_generation = inner.replica.borrow().role_generation();
    let log_end = inner.log.log_end_offset();
    let taken = inner.take(step, role_generation).await;
    drop(charge);
    if inner.log.log_end_offset() > log_end {
        inner.log.time_append();
    }
    inner.advance();
    let still_follows = inner
        .replica
        .borrow()
        .check_role_generation(role_generation);
    let _ = reply.send(taken.and(still_follows).map(|()| inner.position()));
}

impl PartitionInner {
    async fn take(
        &self,
        step: FollowerCommand<Batches>,
        role_generation: RoleGeneration,
    ) -> Result<(), ApiError> {
        let leader_epoch = match &step {
            FollowerCommand::Begin(leader_epoch) => *leader_epoch,
            FollowerCommand::ApplyDivergenceCheck(divergence_check) => {
                divergence_check.leader_epoch
            }
            FollowerCommand::Append(replica_batch) => replica_batch.leader_epoch,
        };
        self.replica
            .borrow()
            .check_leader_epoch(Some(leader_epoch))?;
        match step {
            FollowerCommand::Begin(_) => {
                self.as_follower(|follower, _| {
                    follower.begin();
                    Ok(())
                })?;
                self.truncate_for_reversal().await?;
                if is_planted(Canary::TruncationByHighWatermark) {
                    return self
                        .repair(RepairAction::TruncateTo(self.high_watermark()))
                        .await;
                }
                let end = self.log.log_end_offset();
                let start = self.start_of_copy(end);
                if start > end && self.log.log_start_offset() == end {
                    return self.repair(RepairAction::ResetTo(start)).await;
                }
                Ok(())
            }
            FollowerCommand::ApplyDivergenceCheck(divergence_check) => {
                self.apply_divergence_check(&divergence_check).await
            }
            FollowerCommand::Append(replica_batch) => {
                self.append_replica_batch(replica_batch, role_generation)
                    .await
            }
        }
    }

    async fn apply_divergence_check(
        &self,
        divergence_check: &DivergenceCheck,
    ) -> Result<(), ApiError> {
        let high_watermark = self.high_watermark();
        let action = self.as_follower(|follower, log| {
            follower.apply_divergence_check(divergence_check, log, high_watermark)
        })?;
        self.quarantine_before(action).await?;
        self.repair(match action {
            RepairAction::ResetTo(start) => RepairAction::ResetTo(self.start_of_copy(start)),
            action => action,
        })
        .await
    }

    async fn repair(&self, action: RepairAction) -> Result<(), ApiError> {
        let (partition, log_end) = (self.log.id(), self.log.log_end_offset());
        let repaired = match action {
            RepairAction::Nothing => Ok(()),
            RepairAction::TruncateTo(end) => {
                tracing::info!(%partition, "the log is cut from {log_end} to {end}: its leader has other records");
                self.log.truncate(end).await.map(drop)
            }
            RepairAction::ResetTo(start) => {
                let history = self.leaders_history(start).await?;
                tracing::info!(%partition, "discarding the log, which ended at {log_end}, and recopying it from {start}");
                self.log.start_anew_after(history, start).await
            }
            RepairAction::Quarantine(kept) => {
                return Err(self.request_quarantine(&format!(
                    "this replica holds committed records from offset {kept} to {} that its leader lacks",
                    self.high_watermark()
                )));
            }
        };
        if let (RepairAction::TruncateTo(_), Ok(())) = (action, &repaired) {
            let cut = log_end.distance_from(self.log.log_end_offset());
            self.metrics.truncated_records.add(cut.unsigned_abs());
        }
        self.advance();
        repaired.map_err(|error| match &error {
            RearrangeError::Read(read) if read.is_corruption() => {
                ApiError::new(ErrorCode::CorruptMessage, read.to_string())
            }
            _ => reject_rearrangement(&error),
        })
    }

    /// Stops serving and leaves the log intact, so that the shard can quarantine it.
    pub(super) fn request_quarantine(&self, cause: &str) -> ApiError {
        let reason = format!(
            "{cause}. It will be recopied, and its files are kept in the directory `quarantine`: \
             they may be the last copy"
        );
        tracing::error!(partition = %self.log.id(), "{reason}");
        let rejection = ApiError::new(ErrorCode::KafkaStorageError, reason);
        self.has_rejected_truncation.set(true);
        self.reject_all_requests(rejection.clone());
        rejection
    }

    /// Like [`PartitionInner::append_replica_batch`], unless that would wait or fail. Nothing has changed
    /// if this returns `false`.
    fn try_append_replica_batch(&self, replica_batch: &ReplicaBatch<Batches>) -> bool {
        let (batches, dropped_end) = (&replica_batch.batches, replica_batch.dropped_tombstones_end);
        let epoch = Some(replica_batch.leader_epoch);
        let is_ready = !matches!(batches, Batches::Reserved(_))
            && self.replica.borrow().check_leader_epoch(epoch).is_ok()
            && matches!(
                self.as_follower(|it, log| it.check(replica_batch, log)),
                Ok(None)
            )
            && !self.has_earlier_leaders_tombstones_end(dropped_end)
            && replica_batch.from >= dropped_end
            && replica_batch.log_start_offset <= self.log.log_start_offset();
        let was_behind = self.log.log_end_offset() < replica_batch.high_watermark;
        let append =
            || batches.is_empty() || matches!(self.log.try_append_as_is(batches), Ok(true));
        if !is_ready || !append() {
            return false;
        }
        if !batches.is_empty() {
            self.log.time_append();
        }
        self.copied_from.set(self.followed_broker());
        self.request_fsync_after(replica_batch, was_behind);
        if let Ok(follower) = self.replica.borrow_mut().follower() {
            follower.took(replica_batch);
        }
        self.settle_start_after(replica_batch);
        self.advance();
        true
    }

    async fn append_replica_batch(
        &self,
        replica_batch: ReplicaBatch<Batches>,
        role_generation: RoleGeneration,
    ) -> Result<(), ApiError> {
        if let Some(start) =
            self.as_follower(|follower, log| follower.check(&replica_batch, log))?
        {
            self.repair(RepairAction::ResetTo(start)).await?;
        }
        let dropped_end = replica_batch.dropped_tombstones_end;
        if self.has_earlier_leaders_tombstones_end(dropped_end) {
            self.repair(RepairAction::ResetTo(self.log.log_end_offset()))
                .await?;
        }
        self.copied_from.set(self.followed_broker());
        // A log that reaches further has received those tombstones, and drops them by itself.
        if replica_batch.from < dropped_end {
            self.log.note_dropped_tombstones(dropped_end);
        }
        let (replica_batch, batches) = (replica_batch.metadata(), replica_batch.batches);
        let was_behind = self.log.log_end_offset() < replica_batch.high_watermark;
        self.appending_bytes.set(batches.len());
        let appended = match batches {
            Batches::Reserved(reservation) => self.log.append_reservation_as_is(reservation).await,
            batches if batches.is_empty() => Ok(()),
            batches => self.log.append_as_is(&batches).await.map(drop),
        };
        let appended = match appended {
            // Still apply the leader's log start offset: that may be the only way to free space.
            Err(error @ AppendError::DiskFull { .. }) => Err(reject_append(&error)),
            Err(error) => return Err(reject_append(&error)),
            Ok(()) => Ok(()),
        };
        self.request_fsync_after(&replica_batch, was_behind);
        self.replica
            .borrow()
            .check_role_generation(role_generation)?;
        self.replica.borrow_mut().follower()?.took(&replica_batch);
        self.advance();
        let start = replica_batch
            .log_start_offset
            .min(replica_batch.high_watermark);
        let start = start.min(match appended {
            Ok(()) => self.log.log_end_offset(),
            Err(_) => self.high_watermark(),
        });
        if start > self.log.log_start_offset() {
            // Only a follower that is catching up waits here, and only for its own disk.
            self.wait_until(role_generation, || self.high_watermark() >= start)
                .await?;
            self.move_log_start(start).await?;
        }
        self.settle_start_after(&replica_batch);
        appended
    }

    /// An empty log passes the divergence check, but may have noted an earlier leader's offset.
    fn has_earlier_leaders_tombstones_end(&self, dropped_end: Offset) -> bool {
        let end = self.log.log_end_offset();
        self.log.dropped_tombstones_end() > dropped_end.max(end)
            && self.log.log_start_offset() == end
    }

    /// `was_behind`: the log ended below the leader's high watermark before the append.
    fn request_fsync_after<B>(&self, replica_batch: &ReplicaBatch<B>, was_behind: bool) {
        let end = self.log.log_end_offset();
        let inherited_end = replica_batch.epoch_start_offset.min(end);
        // To join the ISR it must fsync past the last transaction, which it may never see because
        // of compaction.
        let has_caught_up = was_behind && end >= replica_batch.high_watermark;
        let is_weaker =
            replica_batch.is_sync && self.replica.borrow().durability() != Durability::Sync;
        if has_caught_up || is_weaker || self.log.end_offset_at(Durability::Sync) < inherited_end {
            self.log.request_fsync();
        }
    }

    fn settle_start_after<B>(&self, replica_batch: &ReplicaBatch<B>) {
        let settled = replica_batch.settled_start_offset;
        (self.replica.borrow_mut()).settle_start(settled.min(self.log.log_start_offset()));
    }

    fn as_follower<T>(
        &self,
        decide: impl FnOnce(&mut Follower, LeaderEpochs<'_>) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        self.with_leader_epochs(|log| decide(self.replica.borrow_mut().follower()?, log))
    }

    fn high_watermark(&self) -> Offset {
        self.replica.borrow().offsets().high_watermark
    }

    fn followed_broker(&self) -> Option<BrokerId> {
        Some(self.replica.borrow_mut().follower().ok()?.leader()?.broker)
    }

    /// How far the leader may have dropped tombstones and markers without this log missing one.
    ///
    /// Replicas drop different markers below the same offset. So the marker of an open transaction
    /// is certain only to be on the broker that sent its records.
    fn unneeded_tombstones_end(&self) -> Offset {
        let dropped_end = self.log.dropped_tombstones_end();
        let may_miss_marker = self.log.log_end_offset() < dropped_end
            && self.log.first_unstable_offset().is_some()
            && self.copied_from.get() != self.followed_broker();
        match may_miss_marker {
            true => UNKNOWN_SOURCE,
            false => dropped_end,
        }
    }

    fn position(&self) -> FollowerPosition {
        let offsets = self.replica.borrow().offsets();
        let log = log_offsets(&self.log, offsets.durability);
        FollowerPosition {
            reached: FollowerOffsets {
                leader_epoch: offsets.leader_epoch,
                log_start_offset: log.log_start_offset,
                log_end_offset: log.log_end_offset,
                durable_end_offset: log.durable_end_offset,
                flushed_end_offset: log.flushed_end_offset,
                is_at_memory: offsets.durability == Durability::Memory,
            },
            last_epoch: self.with_leader_epochs(|epochs| epochs.last_record_epoch()),
            dropped_tombstones_end: self.unneeded_tombstones_end(),
        }
    }
}
