//! DeleteRecords: advances the log start offset, first on the followers and then on the leader.

use std::pin::pin;
use std::rc::Rc;

use corelog_log::RearrangeError;
use corelog_protocol::{ErrorCode, Offset};
use corelog_runtime::{Elapsed, now, oneshot, spawn, timeout};
use corelog_types::ApiError;
use futures_util::future::{Either, LocalBoxFuture, select};

use super::request::{DeleteRecordsCommand, DeleteRecordsOutcome, Outcome};
use super::{Partition, PartitionInner, stopping};

impl Partition {
    /// Deletes the records before an offset. Responds once the new log start offset is durable on
    /// the whole ISR.
    #[doc(hidden)]
    pub fn delete_records(
        &self,
        command: DeleteRecordsCommand,
    ) -> LocalBoxFuture<'_, DeleteRecordsOutcome> {
        Box::pin(self.delete_records_unboxed(command))
    }

    async fn delete_records_unboxed(&self, command: DeleteRecordsCommand) -> DeleteRecordsOutcome {
        let (checked, offsets, is_single_replica) = {
            let replica = self.inner.replica.borrow();
            let checked = replica.check_deletion(command.leader_epoch, command.until);
            (checked, replica.offsets(), replica.is_single_replica())
        };
        let start = match checked {
            // Only a single replica can return early. A leader may be ahead of its followers
            // because of a deletion that the previous leader started.
            Ok(start) if is_single_replica && start <= offsets.log_start_offset => {
                return Outcome::ok((), offsets);
            }
            Ok(start) => start,
            Err(rejection) => return self.inner.rejected(rejection),
        };
        let left = command.deadline.duration_since(now());
        match timeout(left, self.inner.delete_before(start)).await {
            Ok(Ok(())) => Outcome::ok((), self.offsets()),
            Ok(Err(rejection)) => self.inner.rejected(rejection),
            Err(Elapsed) => self.inner.rejected(ApiError::new(
                ErrorCode::RequestTimedOut,
                "the deletion is in progress and did not become durable in time: it may still \
                 take effect",
            )),
        }
    }
}

impl PartitionInner {
    pub(super) async fn delete_before(self: &Rc<Self>, start: Offset) -> Result<(), ApiError> {
        let inner = Rc::clone(self);
        let role_generation = inner.replica.borrow().role_generation();
        let followers_have_it = || self.propose_log_start(start) >= start;
        inner.advance_remote_start(start).await?;
        inner.wait_until(role_generation, followers_have_it).await?;
        // Detached, so that the deletion completes even if the request times out.
        let (sender, moved) = oneshot::channel();
        spawn(async move {
            let _ = sender.send(inner.move_log_start(start).await);
        })
        .detach();
        match select(moved, pin!(self.wait_until(role_generation, || false))).await {
            Either::Left((moved, _)) => moved.unwrap_or_else(|_| Err(stopping()))?,
            Either::Right((ended, _)) => ended?,
        }
        // Tiering may have been switched on meanwhile.
        self.advance_remote_start(start).await?;
        // In a new leader epoch, a follower that still has the records may have joined meanwhile.
        self.wait_until(role_generation, followers_have_it).await
    }

    /// Asks the followers to advance their log start offset to `wanted`, and returns the offset
    /// that they have all confirmed. The leader deletes last, so a failover never undoes a visible
    /// deletion.
    pub(super) fn propose_log_start(&self, wanted: Offset) -> Offset {
        let mut replica = self.replica.borrow_mut();
        if replica.is_single_replica() {
            return wanted;
        }
        let wanted = wanted.min(replica.offsets().high_watermark);
        // Until the leader's epoch has begun, a truncation may still be in progress.
        let has_begun = replica.epoch_start().is_some();
        let Some(in_sync) = replica.isr_mut().filter(|_| has_begun) else {
            return Offset::ZERO;
        };
        if in_sync.ask_for_log_start(wanted) {
            self.change_notifier.notify_waiters();
        }
        let confirmed = in_sync.confirmed_log_start();
        replica.settle_start(confirmed);
        confirmed
    }

    /// Durably advances the log start offset, and publishes it to readers.
    pub(super) async fn move_log_start(&self, start: Offset) -> Result<(), ApiError> {
        let moved = self.log.advance_log_start(start).await;
        self.advance();
        moved.map_err(|error| reject_rearrangement(&error))?;
        Ok(())
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
pub(super) fn reject_rearrangement(error: &RearrangeError) -> ApiError {
    let code = match error {
        RearrangeError::Stopped(_) | RearrangeError::Read(_) => ErrorCode::KafkaStorageError,
        RearrangeError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        RearrangeError::Deleted => ErrorCode::UnknownTopicOrPartition,
        _ => ErrorCode::UnknownServerError,
    };
    ApiError::new(code, error.to_string())
}
