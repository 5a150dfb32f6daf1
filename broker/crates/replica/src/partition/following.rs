//! The follower's side of replication. Commands go through the mailbox to the partition's task,
//! which executes the decisions of [`follower`](super::follower).

use corelog_log::{AppendError, Berth, RearrangeError};
use corelog_protocol::{Durability, ErrorCode, Offset};
use corelog_runtime::{Permit, oneshot};
use corelog_types::Refusal;

use super::appending::refuse_append;
use super::batches::Batches;
use super::canary::{Canary, is_planted};
use super::delete_records::refuse_rearrangement;
use super::follower::{Follower, Mending};
use super::leader_epochs::LeaderEpochs;
use super::mailbox::QueuedStep;
use super::replica::Tenure;
use super::replication::{Position, Reached, Share, Step, Verdict};
use super::{Partition, Shared, log_marks, stopping};

/// Memory permits that a replica batch holds until it is appended: one from its leader's quota and
/// one from the shard's total.
pub(crate) type ShareCharge = [Permit; 2];

/// Resolves to the log's position after a follower command.
pub(crate) type StepAnswer = oneshot::Receiver<Result<Position, Refusal>>;

impl Partition {
    /// Enqueues a follower command; its order is fixed when this returns. The future resolves to
    /// the log's position after the command, when batches are appended but not necessarily durable.
    #[doc(hidden)]
    pub fn follow(&self, step: Step) -> impl Future<Output = Result<Position, Refusal>> + use<> {
        let step = match step {
            Step::Begin(leader_epoch) => Step::Begin(leader_epoch),
            Step::Obey(verdict) => Step::Obey(verdict),
            Step::Take(share) => Step::Take(share.map(Batches::Received)),
        };
        let answer = self.step(step, None);
        async { answer.await.unwrap_or_else(|_| Err(stopping())) }
    }

    /// Like [`Partition::follow`], but also accepts append reservations. Completion triggers a
    /// change notification unless the partition is closing. The caller must bound the queued
    /// commands.
    pub(crate) fn step(&self, step: Step<Batches>, charge: Option<ShareCharge>) -> StepAnswer {
        let shared = &self.shared;
        let (reply, answer) = oneshot::channel();
        if shared.closing.get() {
            let _ = reply.send(Err(stopping()));
        } else {
            shared.mailbox.push_step(QueuedStep {
                step,
                charge,
                reply,
            });
            shared.waker.wake();
        }
        answer
    }

    /// Reserves `length` bytes of log memory in which to receive the next replica batch.
    pub(crate) fn berth_for_share(&self, length: usize) -> Option<Berth> {
        let shared = &self.shared;
        let ahead = shared.appending.get() + shared.mailbox.step_bytes();
        shared.log.berth(ahead, length)
    }

    /// Whether the replica stopped serving rather than truncate records that may be committed.
    pub(crate) fn has_refused_to_cut(&self) -> bool {
        self.shared.has_refused_to_cut.get()
    }

    /// The offsets to report to the leader. `None` until the divergence check has passed.
    #[doc(hidden)]
    pub fn reached(&self) -> Option<Reached> {
        let shared = &self.shared;
        let agrees = shared.replica.borrow_mut().follower().ok()?.agrees();
        agrees.then(|| shared.position().reached)
    }
}

pub(super) async fn take_step(shared: &Shared, queued: QueuedStep) {
    let QueuedStep {
        step,
        charge,
        reply,
    } = queued;
    let tenure = shared.replica.borrow().tenure();
    let taken = shared.take(step, tenure).await;
    drop(charge);
    shared.advance();
    let still_follows = shared.replica.borrow().check_tenure(tenure);
    let _ = reply.send(taken.and(still_follows).map(|()| shared.position()));
}

impl Shared {
    async fn take(&self, step: Step<Batches>, tenure: Tenure) -> Result<(), Refusal> {
        let leader_epoch = match &step {
            Step::Begin(leader_epoch) => *leader_epoch,
            Step::Obey(verdict) => verdict.leader_epoch,
            Step::Take(share) => share.leader_epoch,
        };
        self.replica
            .borrow()
            .check_leader_epoch(Some(leader_epoch))?;
        match step {
            Step::Begin(_) => {
                self.as_follower(|follower, _| {
                    follower.begin();
                    Ok(())
                })?;
                if is_planted(Canary::TruncationByHighWatermark) {
                    return self.mend(Mending::CutTo(self.high_watermark())).await;
                }
                Ok(())
            }
            Step::Obey(verdict) => self.obey(&verdict).await,
            Step::Take(share) => self.take_share(share, tenure).await,
        }
    }

    async fn obey(&self, verdict: &Verdict) -> Result<(), Refusal> {
        let high_watermark = self.high_watermark();
        let mending =
            self.as_follower(|follower, log| follower.obey(verdict, log, high_watermark))?;
        self.quarantine_before(mending).await?;
        self.mend(mending).await
    }

    async fn mend(&self, mending: Mending) -> Result<(), Refusal> {
        let (partition, log_end) = (self.log.id(), self.log.log_end_offset());
        let mended = match mending {
            Mending::Nothing => Ok(()),
            Mending::CutTo(end) => {
                tracing::info!(%partition, "the log is cut from {log_end} to {end}: its leader has other records");
                self.log.truncate(end).await.map(drop)
            }
            Mending::StartAnewAt(start) => {
                tracing::info!(%partition, "discarding the log, which ended at {log_end}, and recopying it from {start}");
                self.log.start_anew_at(start).await
            }
            Mending::SetAside(kept) => {
                return Err(self.set_aside(&format!(
                    "this replica holds committed records from offset {kept} to {} that its leader lacks",
                    self.high_watermark()
                )));
            }
        };
        if let (Mending::CutTo(_), Ok(())) = (mending, &mended) {
            let cut = log_end.distance_from(self.log.log_end_offset());
            self.metrics.truncated_records.add(cut.unsigned_abs());
        }
        self.advance();
        mended.map_err(|error| match &error {
            RearrangeError::Read(read) if read.is_damage() => {
                Refusal::new(ErrorCode::CorruptMessage, read.to_string())
            }
            _ => refuse_rearrangement(&error),
        })
    }

    /// Stops serving and leaves the log intact, so that the shard can quarantine it.
    pub(super) fn set_aside(&self, cause: &str) -> Refusal {
        let reason = format!(
            "{cause}. It will be recopied, and its files are kept in the directory `quarantine`: \
             they may be the last copy"
        );
        tracing::error!(partition = %self.log.id(), "{reason}");
        let refusal = Refusal::new(ErrorCode::KafkaStorageError, reason);
        self.has_refused_to_cut.set(true);
        self.refuse_everything(refusal.clone());
        refusal
    }

    async fn take_share(&self, share: Share<Batches>, tenure: Tenure) -> Result<(), Refusal> {
        if let Some(start) = self.as_follower(|follower, log| follower.check(&share, log))? {
            self.mend(Mending::StartAnewAt(start)).await?;
        }
        self.log
            .note_dropped_tombstones(share.dropped_tombstones_end);
        let (share, batches) = (share.marks(), share.batches);
        let was_behind = self.log.log_end_offset() < share.high_watermark;
        self.appending.set(batches.len());
        let appended = match batches {
            Batches::Berthed(berth) => self.log.append_berth_as_is(berth).await,
            batches if batches.is_empty() => Ok(()),
            batches => self.log.append_as_is(&batches).await.map(drop),
        };
        let appended = match appended {
            // Still apply the leader's log start offset: that may be the only way to free space.
            Err(error @ AppendError::DiskFull { .. }) => Err(refuse_append(&error)),
            Err(error) => return Err(refuse_append(&error)),
            Ok(()) => Ok(()),
        };
        let inherited_end = share.epoch_start_offset.min(self.log.log_end_offset());
        // To join the ISR it must fsync past the last transaction, which it may never see because
        // of compaction.
        let has_caught_up = was_behind && self.log.log_end_offset() >= share.high_watermark;
        let is_weaker = share.is_sync && self.replica.borrow().durability() != Durability::Sync;
        if has_caught_up || is_weaker || self.log.end_offset_at(Durability::Sync) < inherited_end {
            self.log.ask_for_flush();
        }
        self.replica.borrow().check_tenure(tenure)?;
        self.replica.borrow_mut().follower()?.took(&share);
        self.advance();
        let start = share.log_start_offset.min(share.high_watermark);
        let start = start.min(match appended {
            Ok(()) => self.log.log_end_offset(),
            Err(_) => self.high_watermark(),
        });
        if start > self.log.log_start_offset() {
            // Only a follower that is catching up waits here, and only for its own disk.
            self.wait_until(tenure, || self.high_watermark() >= start)
                .await?;
            self.move_log_start(start).await?;
        }
        let settled = share.settled_start_offset.min(self.log.log_start_offset());
        self.replica.borrow_mut().settle_start(settled);
        appended
    }

    fn as_follower<T>(
        &self,
        decide: impl FnOnce(&mut Follower, LeaderEpochs<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        self.with_leader_epochs(|log| decide(self.replica.borrow_mut().follower()?, log))
    }

    fn high_watermark(&self) -> Offset {
        self.replica.borrow().marks().high_watermark
    }

    fn position(&self) -> Position {
        let marks = self.replica.borrow().marks();
        let log = log_marks(&self.log, marks.durability);
        Position {
            reached: Reached {
                leader_epoch: marks.leader_epoch,
                log_start_offset: log.log_start_offset,
                log_end_offset: log.log_end_offset,
                durable_end_offset: log.durable_end_offset,
                flushed_end_offset: log.flushed_end_offset,
                is_at_memory: marks.durability == Durability::Memory,
            },
            last_epoch: self.with_leader_epochs(|epochs| epochs.of_the_last_record()),
            dropped_tombstones_end: self.log.dropped_tombstones_end(),
        }
    }
}
