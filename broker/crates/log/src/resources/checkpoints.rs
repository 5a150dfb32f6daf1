//! Asking for a checkpoint, and waiting for one.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

use corelog_runtime::{Notify, Permit, Semaphore, WaitFor};
use futures_util::future::select;

use super::End;
use crate::LogFailure;

pub(crate) struct Checkpoints {
    end: Rc<End>,
    is_due: Cell<bool>,
    work: Notify,
    /// Held by the one under way.
    under_way: Semaphore,
    /// That of a clean stop was written: none may follow it.
    last_is_written: Cell<bool>,
    /// Counts them: the last that began, and the last that is durable.
    begun: Cell<u64>,
    durable: WaitFor<u64>,
    /// Bytes that only an extent entry speaks of, since the last one was asked for because of them.
    bypassed: Cell<u64>,
    /// They are written in the format that has manifests.
    pub(crate) keep_manifests: Cell<bool>,
}

impl Checkpoints {
    pub(super) fn new(end: &Rc<End>) -> Checkpoints {
        Checkpoints {
            end: Rc::clone(end),
            is_due: Cell::new(false),
            work: Notify::new(),
            under_way: Semaphore::new(1),
            last_is_written: Cell::new(false),
            begun: Cell::new(0),
            durable: WaitFor::new(0),
            bypassed: Cell::new(0),
            keep_manifests: Cell::new(false),
        }
    }

    pub(crate) fn ask(&self) {
        self.is_due.set(true);
        self.work.notify_waiters();
    }

    /// Waits for a checkpoint that begins after this call. Those who wait share it.
    ///
    /// # Errors
    /// The logs have ended.
    pub(crate) async fn anew(&self) -> Result<(), LogFailure> {
        let next = self.begun.get() + 1;
        self.ask();
        select(self.durable.reached(next), pin!(self.end.comes())).await;
        match self.end.failure() {
            None if self.durable.current() >= next => Ok(()),
            _ => Err(self.end.failure().unwrap_or_else(LogFailure::closed)),
        }
    }

    /// Counts bytes that only an extent entry speaks of: a start reads them all again.
    pub(crate) fn note_bypassed(&self, bytes: u64, limit: u64) {
        let bypassed = self.bypassed.get() + bytes;
        self.bypassed.set(bypassed);
        if bypassed >= limit {
            self.bypassed.set(0);
            self.ask();
        }
    }

    /// Resolves when one is due, or the logs have ended.
    pub(crate) async fn due(&self) {
        while !self.is_due.replace(false) && !self.end.has_come() {
            self.work.notified().await;
        }
    }

    /// Nobody looks at the logs, or writes to their segments, for a checkpoint as long as this is held.
    pub(crate) async fn turn(&self) -> Permit {
        self.under_way.acquire(1).await
    }

    /// One begins; returns its number.
    pub(crate) fn begin(&self) -> u64 {
        self.begun.set(self.begun.get() + 1);
        self.begun.get()
    }

    pub(crate) fn is_durable(&self, number: u64) {
        self.durable.advance(number);
    }

    pub(crate) fn last_is_written(&self) -> bool {
        self.last_is_written.get()
    }

    /// A clean stop has written its checkpoint.
    pub(crate) fn none_may_follow(&self) {
        self.last_is_written.set(true);
    }

    pub(super) fn wake_all(&self) {
        self.work.notify_waiters();
    }
}
