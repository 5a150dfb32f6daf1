//! A produce that was put in a partition's mailbox.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use corelog_protocol::ErrorCode;
use corelog_runtime::oneshot;
use corelog_types::ApiError;

use super::PartitionInner;
use super::request::{Outcome, ProduceOutcome};

/// Resolves to the produce's response. Dropping it does not cancel the append.
pub struct SubmittedProduce {
    pub(super) inner: Rc<PartitionInner>,
    pub(super) response: oneshot::Receiver<ProduceOutcome>,
}

impl SubmittedProduce {
    /// Set while the mailbox holds as much as it should: see `mailbox`.
    #[doc(hidden)]
    #[inline]
    pub fn backpressure(&self) -> Option<FullMailbox> {
        let is_full = self.inner.mailbox.is_full();
        is_full.then(|| FullMailbox(Rc::clone(&self.inner)))
    }
}

/// A partition whose mailbox was full.
pub struct FullMailbox(Rc<PartitionInner>);

impl FullMailbox {
    /// Waits until the mailbox has capacity again.
    pub async fn wait_for_capacity(&self) {
        self.0.mailbox.wait_for_capacity().await;
    }
}

impl Future for SubmittedProduce {
    type Output = ProduceOutcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<ProduceOutcome> {
        Pin::new(&mut self.response)
            .poll(context)
            .map(|response| response.unwrap_or_else(|_closed| Outcome::rejected(gone(), None)))
    }
}

/// The error for a produce whose partition was dropped, by topic deletion or shutdown.
fn gone() -> ApiError {
    ApiError::new(
        ErrorCode::NotLeaderOrFollower,
        "the partition was closed before it responded; the records may have been appended",
    )
}
