//! Moving the start of a partition's log forward because somebody asks for it.

use std::pin::pin;
use std::rc::Rc;

use corelog_log::RearrangeError;
use corelog_protocol::{ErrorCode, Offset};
use corelog_runtime::{Elapsed, now, oneshot, spawn, timeout};
use corelog_types::Refusal;
use futures_util::future::{Either, LocalBoxFuture, select};

use super::request::{DeleteRecordsCommand, DeleteRecordsOutcome, Outcome};
use super::{Partition, Shared, stopping};

impl Partition {
    /// Deletes what lies before an offset. Answers when the new start is durable on every replica in sync.
    #[doc(hidden)]
    pub fn delete_records(
        &self,
        command: DeleteRecordsCommand,
    ) -> LocalBoxFuture<'_, DeleteRecordsOutcome> {
        Box::pin(self.delete_records_unboxed(command))
    }

    async fn delete_records_unboxed(&self, command: DeleteRecordsCommand) -> DeleteRecordsOutcome {
        let (checked, marks, is_alone) = {
            let replica = self.shared.replica.borrow();
            let checked = replica.check_deletion(command.leader_epoch, command.until);
            (checked, replica.marks(), replica.is_alone())
        };
        let start = match checked {
            // A leader's start may be ahead of its followers' by what the leader before had asked for.
            Ok(start) if is_alone && start <= marks.log_start_offset => {
                return Outcome::ok((), marks);
            }
            Ok(start) => start,
            Err(refusal) => return self.shared.refused(refusal),
        };
        let left = command.deadline.duration_since(now());
        match timeout(left, self.delete_before(start)).await {
            Ok(Ok(())) => Outcome::ok((), self.marks()),
            Ok(Err(refusal)) => self.shared.refused(refusal),
            Err(Elapsed) => self.shared.refused(Refusal::new(
                ErrorCode::RequestTimedOut,
                "the deletion is under way and did not become durable in time",
            )),
        }
    }

    async fn delete_before(&self, start: Offset) -> Result<(), Refusal> {
        let shared = Rc::clone(&self.shared);
        let tenure = shared.replica.borrow().tenure();
        let followers_have_it = || shared.propose_log_start(start) >= start;
        shared.wait_until(tenure, followers_have_it).await?;
        // Once begun, it is carried through, whether or not anybody waits for it any longer.
        let (sender, moved) = oneshot::channel();
        spawn(async move {
            let _ = sender.send(shared.move_log_start(start).await);
        })
        .detach();
        match select(moved, pin!(self.shared.wait_until(tenure, || false))).await {
            Either::Left((moved, _)) => moved.unwrap_or_else(|_| Err(stopping())),
            Either::Right((ended, _)) => ended,
        }
    }
}

impl Shared {
    /// Asks the followers to start their logs at `wanted`, and returns where this one may start by now. The
    /// leader goes last, so that no deletion which it has shown is taken back by the next one.
    pub(super) fn propose_log_start(&self, wanted: Offset) -> Offset {
        let mut replica = self.replica.borrow_mut();
        if replica.is_alone() {
            return wanted;
        }
        let wanted = wanted.min(replica.marks().high_watermark);
        // Until its epoch has begun, a leader's log may be cut.
        let has_begun = replica.epoch_start().is_some();
        let Some(in_sync) = replica.in_sync_mut().filter(|_| has_begun) else {
            return Offset::ZERO;
        };
        if in_sync.ask_for_log_start(wanted) {
            self.news.notify_waiters();
        }
        let confirmed = in_sync.confirmed_log_start();
        replica.settle_start(confirmed);
        confirmed
    }

    /// Makes `start` the log's start, durably, and readers go by it.
    pub(super) async fn move_log_start(&self, start: Offset) -> Result<(), Refusal> {
        let moved = self.log.advance_log_start(start).await;
        self.advance();
        moved.map_err(|error| refuse_rearrangement(&error))?;
        Ok(())
    }
}

pub(super) fn refuse_rearrangement(error: &RearrangeError) -> Refusal {
    let code = match error {
        RearrangeError::Stopped(_) | RearrangeError::Read(_) => ErrorCode::KafkaStorageError,
        RearrangeError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        RearrangeError::Deleted => ErrorCode::UnknownTopicOrPartition,
    };
    Refusal::new(code, error.to_string())
}
