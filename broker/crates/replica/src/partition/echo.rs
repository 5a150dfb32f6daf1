//! When a follower has last confirmed its leader's epochs, and how the leader asks it to do so now.

use std::cell::Cell;
use std::rc::Rc;

use corelog_runtime::{Instant, Notified, Notify};

use super::news::Changed;

/// All partitions of a stream share it.
pub(crate) type Echo = Rc<StreamEcho>;

/// The stamps of one stream, at its leader.
#[derive(Default)]
pub(crate) struct StreamEcho {
    /// When the leader sent the last stamp that has come back.
    sent_at: Cell<Option<Instant>>,
    heard: Notify,
    /// When the last stamp was sent that the follower echoes at once.
    requested_at: Cell<Option<Instant>>,
    is_wanted: Cell<bool>,
    /// Wakes the task that writes the stream.
    writer: Rc<Changed>,
}

impl StreamEcho {
    pub(crate) fn new(writer: &Rc<Changed>) -> Echo {
        Rc::new(Self {
            writer: Rc::clone(writer),
            ..Self::default()
        })
    }

    /// When the leader sent the last stamp that has come back.
    pub(crate) fn get(&self) -> Option<Instant> {
        self.sent_at.get()
    }

    pub(crate) fn set(&self, sent_at: Option<Instant>) {
        self.sent_at.set(sent_at);
        self.heard.notify_waiters();
    }

    /// Asks for the echo of a stamp from `since` or later, unless one is on its way: all who wait share a round trip.
    pub(super) fn request(&self, since: Instant) {
        if self.requested_at.get().max(self.get()) < Some(since) {
            self.is_wanted.set(true);
            self.writer.ring();
        }
    }

    /// Resolves with the next echo. It counts from the call.
    pub(super) fn heard(&self) -> Notified<'_> {
        self.heard.notified()
    }

    /// True if an echo was requested. The caller then sends a stamp of `now` that is echoed at once.
    pub(crate) fn take_request(&self, now: Instant) -> bool {
        let is_wanted = self.is_wanted.take();
        if is_wanted {
            self.requested_at.set(Some(now));
        }
        is_wanted
    }
}

impl std::fmt::Debug for StreamEcho {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.sent_at.fmt(formatter)
    }
}
