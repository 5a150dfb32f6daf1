//! A cross-thread oneshot channel for replies to mesh messages. Works on any executor.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;

use super::super::sync::Closed;

pub fn channel<T: Send>() -> (ReplySender<T>, ReplyReceiver<T>) {
    let (sender, receiver) = oneshot::channel();
    (ReplySender(sender), ReplyReceiver(receiver))
}

/// Sends one reply. If it is dropped instead, the receiver gets [`Closed`].
#[derive(Debug)]
pub struct ReplySender<T>(oneshot::Sender<T>);

impl<T: Send> ReplySender<T> {
    /// Returns the value as an error if the receiver was dropped.
    pub fn send(self, value: T) -> Result<(), T> {
        self.0.send(value)
    }

    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

#[derive(Debug)]
#[must_use = "futures do nothing unless awaited"]
pub struct ReplyReceiver<T>(oneshot::Receiver<T>);

impl<T: Send> Future for ReplyReceiver<T> {
    type Output = Result<T, Closed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_err(|_| Closed)
    }
}
