//! Timestamp echoes, by which a follower renews its leader's leases.
//!
//! The leader timestamps each frame of a replication stream. By echoing a timestamp, the follower
//! confirms that it still followed this leader at that time.

use std::cell::Cell;
use std::rc::Rc;

use corelog_runtime::{Instant, Notified, Notify};

use super::change_notifier::ChangeQueue;

/// Shared by all partitions on one stream.
pub(crate) type SharedLeaseProbes = Rc<LeaseProbes>;

/// The leader's echo state for one stream.
#[derive(Default)]
pub(crate) struct LeaseProbes {
    /// Send time of the latest timestamp that was echoed.
    sent_at: Cell<Option<Instant>>,
    acknowledged: Notify,
    /// Send time of the latest request for an immediate echo.
    requested_at: Cell<Option<Instant>>,
    is_wanted: Cell<bool>,
    /// Wakes the task that writes the stream.
    writer: Rc<ChangeQueue>,
}

impl LeaseProbes {
    pub(crate) fn new(writer: &Rc<ChangeQueue>) -> SharedLeaseProbes {
        Rc::new(Self {
            writer: Rc::clone(writer),
            ..Self::default()
        })
    }

    /// Send time of the latest timestamp that was echoed.
    pub(crate) fn get(&self) -> Option<Instant> {
        self.sent_at.get()
    }

    pub(crate) fn set(&self, sent_at: Option<Instant>) {
        self.sent_at.set(sent_at);
        self.acknowledged.notify_waiters();
    }

    /// Requests an echo of a timestamp at or after `since`, unless one is in flight. Concurrent
    /// callers share one round trip.
    pub(super) fn request(&self, since: Instant) {
        if self.requested_at.get().max(self.get()) < Some(since) {
            self.is_wanted.set(true);
            self.writer.notify();
        }
    }

    /// Resolves on the first echo after this call, even if it arrives before the first poll.
    pub(super) fn acknowledged(&self) -> Notified<'_> {
        self.acknowledged.notified()
    }

    /// Returns true if an echo was requested. The caller must then send an empty frame with
    /// timestamp `now`, which the follower echoes immediately.
    pub(crate) fn take_request(&self, now: Instant) -> bool {
        let is_wanted = self.is_wanted.take();
        if is_wanted {
            self.requested_at.set(Some(now));
        }
        is_wanted
    }
}

impl std::fmt::Debug for LeaseProbes {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.sent_at.fmt(formatter)
    }
}
