//! Closes a replica whose log moves to another shard, where a new replica goes on in the same leader
//! epoch. That one knows only the log and the metadata, so nothing else may be pending here.

use corelog_protocol::ErrorCode;
use corelog_types::ApiError;
use futures_util::future::LocalBoxFuture;

use super::{Partition, PartitionCompletions, send_completions};

impl Partition {
    /// False while a leader must remember something that the metadata does not show: an ISR change
    /// or a transfer that the controller may accept, or its predecessor's lease.
    #[doc(hidden)]
    pub fn may_move(&self) -> bool {
        let inner = &self.inner;
        let replica = inner.replica.borrow();
        let has_proposal = replica.isr_tracker().is_some_and(|it| it.has_proposal());
        let is_settled = || {
            replica.epoch_start().is_some()
                && inner.produce_pauses.get() == 0
                && !inner.is_offered()
                && inner.check_lease_wait_over().is_ok()
        };
        !replica.leads() || !has_proposal && is_settled()
    }

    /// Whether a leader has produces that are not in its log yet.
    #[doc(hidden)]
    pub fn has_unappended_produces(&self) -> bool {
        let inner = &self.inner;
        inner.replica.borrow().leads() && (inner.is_writing.get() || !inner.mailbox.is_empty())
    }

    /// Whether appended produces wait for the disk or for followers.
    #[doc(hidden)]
    pub fn has_waiting_produces(&self) -> bool {
        self.inner.replica.borrow().has_waiting_produces()
    }

    /// Fails the appended produces that wait, as a leader change would. Their records stay.
    #[doc(hidden)]
    pub fn reject_waiting_produces(&self) {
        let mut completions = PartitionCompletions::default();
        (self.inner.replica.borrow_mut()).reject_waiting_produces(&moving(), &mut completions);
        send_completions(&mut completions);
        self.inner.resume();
    }

    /// Rejects all requests at once. The future resolves when the log's last write has ended.
    #[doc(hidden)]
    pub fn close_for_move(&self) -> LocalBoxFuture<'_, ()> {
        self.inner.closing.set(true);
        self.inner.replica.borrow_mut().step_down(None);
        self.inner.reject_all_requests(moving());
        Box::pin(self.inner.finished.wait())
    }
}

fn moving() -> ApiError {
    let reason = "the partition is moving to another shard: try again";
    ApiError::new(ErrorCode::NotLeaderOrFollower, reason)
}
