//! Synchronisation between the tasks of one executor: notifications, a oneshot channel, a bounded
//! queue, a semaphore, an awaitable monotonic counter, and a shutdown signal.
//!
//! All are single-threaded (`Rc` and `Cell`). They depend only on wakers, so they behave the same
//! on both back ends. No borrow outlives a poll, so they may be used from any callback. For
//! cross-thread channels, see `mesh`.

mod notify;
pub mod oneshot;
pub mod queue;
mod semaphore;
mod wait_for;

pub use notify::{Event, Notified, Notify, ShutdownSignal};
pub use semaphore::{Permit, Semaphore};
pub use wait_for::WaitFor;

/// The other side was dropped or closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the other side of the channel is closed")]
pub struct Closed;

#[cfg(test)]
mod tests;
