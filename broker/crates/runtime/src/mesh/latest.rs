//! A cross-thread watch channel, used to publish the metadata image to the shards.
//!
//! Publishing never waits. Only the latest value is kept, so a slow subscriber skips intermediate
//! ones.

use std::sync::Arc;

use tokio::sync::watch;

use super::super::sync::Closed;

pub fn channel<T: Send + Sync>(initial: Arc<T>) -> (Publisher<T>, Subscriber<T>) {
    let (sender, receiver) = watch::channel(initial);
    (Publisher(sender), Subscriber(receiver))
}

#[derive(Debug)]
pub struct Publisher<T>(watch::Sender<Arc<T>>);

impl<T: Send + Sync> Publisher<T> {
    pub fn publish(&self, value: Arc<T>) {
        self.0.send_replace(value);
    }

    pub fn current(&self) -> Arc<T> {
        Arc::clone(&self.0.borrow())
    }

    /// Returns a subscriber that has already seen the current value.
    pub fn subscribe(&self) -> Subscriber<T> {
        Subscriber(self.0.subscribe())
    }
}

/// The receiving side. A clone inherits what has been seen, and is independent from then on.
#[derive(Debug, Clone)]
pub struct Subscriber<T>(watch::Receiver<Arc<T>>);

impl<T: Send + Sync> Subscriber<T> {
    /// Returns the latest value, and marks it as seen.
    pub fn latest(&mut self) -> Arc<T> {
        Arc::clone(&self.0.borrow_and_update())
    }

    /// Waits for an unseen value and returns the latest, or [`Closed`] if the publisher was
    /// dropped. Cancel safe.
    pub async fn changed(&mut self) -> Result<Arc<T>, Closed> {
        self.0.changed().await.map_err(|_| Closed)?;
        Ok(self.latest())
    }
}
