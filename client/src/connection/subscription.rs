//! Subscriptions: the broker pushes frames with the Subscribe request's correlation id, under
//! credit-based flow control.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use corelog_protocol::native::{
    ApiKey, Frame, SubscribeCreditRequest, SubscribeRequest, UnsubscribeRequest,
};
use tokio::sync::mpsc;

use super::{Connection, PendingReply, Shared};
use crate::error::ConnectionError;

/// The driver's side of a subscription.
pub(super) struct SubscriptionSender {
    frames: mpsc::UnboundedSender<Frame>,
    credit: Arc<AtomicI64>,
}

/// A subscription on one connection. Its credit bounds the bytes queued here.
pub(crate) struct Subscription {
    connection: Connection,
    correlation_id: u32,
    frames: mpsc::UnboundedReceiver<Frame>,
    credit: Arc<AtomicI64>,
}

impl Connection {
    /// Subscribes; the pending reply tells whether the broker accepted.
    pub(crate) fn subscribe(
        &self,
        request: &SubscribeRequest,
    ) -> Result<(Subscription, PendingReply), ConnectionError> {
        let (inlet, frames) = mpsc::unbounded_channel();
        let credit = Arc::new(AtomicI64::new(as_signed(request.credit_bytes)));
        let (sender, reply) = tokio::sync::oneshot::channel();
        let correlation_id = self.queue(request, |state, id| {
            state.replies.insert(id, sender);
            state.subscriptions.insert(
                id,
                SubscriptionSender {
                    frames: inlet,
                    credit: Arc::clone(&credit),
                },
            );
        })?;
        let timeout = self.shared().request_timeout;
        let pending = PendingReply::new(self, ApiKey::Subscribe, timeout, reply);
        let subscription = Subscription {
            connection: self.clone(),
            correlation_id,
            frames,
            credit,
        };
        Ok((subscription, pending))
    }
}

impl Subscription {
    /// The next pushed frame. An error means that the connection ended.
    pub(crate) async fn next(&mut self) -> Result<Frame, ConnectionError> {
        match self.frames.recv().await {
            Some(frame) => Ok(frame),
            None => Err(self.connection.shared().closed_error()),
        }
    }

    /// Allows the broker to push more bytes.
    pub(crate) fn grant(&self, bytes: u64) -> Result<(), ConnectionError> {
        self.credit.fetch_add(as_signed(bytes), Ordering::AcqRel);
        let request = SubscribeCreditRequest {
            subscription: self.correlation_id,
            bytes,
        };
        // It has no response.
        self.connection.queue(&request, |_, _| ()).map(drop)
    }

    /// Asks the broker to end the subscription. Its last push comes before its response.
    pub(crate) fn end(&self) -> Result<PendingReply, ConnectionError> {
        self.connection.send(&UnsubscribeRequest {
            subscription: self.correlation_id,
        })
    }

    /// A frame that has been pushed already.
    pub(crate) fn try_next(&mut self) -> Option<Frame> {
        self.frames.try_recv().ok()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.connection
            .shared()
            .state()
            .subscriptions
            .remove(&self.correlation_id);
    }
}

impl Shared {
    /// Hands a pushed frame to its subscription. A broker that pushes beyond its credit would grow
    /// this client's memory without bound, so that is an error.
    pub(super) fn dispatch_push(&self, frame: Frame) -> Result<(), ConnectionError> {
        let state = self.state();
        let Some(inlet) = state.subscriptions.get(&frame.header.correlation_id) else {
            // The subscription ended while this frame was in flight.
            return Ok(());
        };
        let bytes = as_signed(frame.payload.len() as u64);
        let before = inlet.credit.fetch_sub(bytes, Ordering::AcqRel);
        // Batches are never split, so the last push may overshoot the remaining credit.
        if before <= 0 && bytes > 0 {
            drop(state);
            let reason = format!("a push of {bytes} bytes beyond the credit granted");
            return Err(self.malformed(ApiKey::Subscribe.name(), reason));
        }
        // The subscription may be going away at this moment.
        let _ = inlet.frames.send(frame);
        Ok(())
    }
}

fn as_signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
