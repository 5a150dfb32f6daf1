//! Requesting checkpoints and waiting for them.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

use corelog_runtime::{Notify, Permit, Semaphore, WaitFor};
use futures_util::future::select;

use super::Lifecycle;
use crate::LogFailure;

/// The repeated rolls that start a checkpoint. See `partition::roll_backlog`.
const ROLLS_PER_CHECKPOINT: usize = 128;

pub(crate) struct CheckpointRequests {
    lifecycle: Rc<Lifecycle>,
    is_due: Cell<bool>,
    work: Notify,
    /// The checkpoint lock.
    under_way: Semaphore,
    /// The final checkpoint of a clean shutdown was written, and no other may follow.
    last_is_written: Cell<bool>,
    /// The numbers of the last started and the last durable checkpoint.
    begun: Cell<u64>,
    durable: WaitFor<u64>,
    /// The number of the last checkpoint that something waits for.
    forced: Cell<u64>,
    /// Bytes that bypassed the journal since they last triggered a checkpoint.
    bypassed: Cell<u64>,
    /// Repeated rolls since the last checkpoint began, and since the last durable one began.
    new_rolls: Cell<usize>,
    uncovered_rolls: Cell<usize>,
    /// How far the running checkpoint lags behind appends. At 1 the next group waits for it.
    pub(crate) backlog: Cell<f64>,
    /// Logs are written out for a move to another shard, and their producers wait.
    pub(crate) is_releasing: Cell<bool>,
    /// Whether checkpoints use the format with manifests.
    pub(crate) keep_manifests: Cell<bool>,
}

impl CheckpointRequests {
    pub(super) fn new(lifecycle: &Rc<Lifecycle>) -> CheckpointRequests {
        CheckpointRequests {
            lifecycle: Rc::clone(lifecycle),
            is_due: Cell::new(false),
            work: Notify::new(),
            under_way: Semaphore::new(1),
            last_is_written: Cell::new(false),
            begun: Cell::new(0),
            durable: WaitFor::new(0),
            forced: Cell::new(0),
            bypassed: Cell::new(0),
            new_rolls: Cell::new(0),
            uncovered_rolls: Cell::new(0),
            backlog: Cell::new(0.0),
            is_releasing: Cell::new(false),
            keep_manifests: Cell::new(false),
        }
    }

    /// Requests a checkpoint that is not paced, and ends the pacing of the running one.
    pub(crate) fn request_urgently(&self) {
        self.forced.set(self.begun.get() + 1);
        self.request();
    }

    #[inline]
    pub(crate) fn request(&self) {
        self.is_due.set(true);
        self.work.notify_waiters();
    }

    /// Requests and waits for a checkpoint that starts after this call. Concurrent callers share
    /// it.
    ///
    /// # Errors
    /// The logs have stopped.
    pub(crate) async fn force(&self) -> Result<(), LogFailure> {
        let next = self.begun.get() + 1;
        self.request_urgently();
        select(
            self.durable.reached(next),
            pin!(self.lifecycle.wait_stopped()),
        )
        .await;
        match self.lifecycle.failure() {
            None if self.durable.current() >= next => Ok(()),
            _ => Err(self.lifecycle.failure().unwrap_or_else(LogFailure::closed)),
        }
    }

    /// How many checkpoints have begun.
    pub(crate) fn begun(&self) -> u64 {
        self.begun.get()
    }

    /// Whether a checkpoint has begun and is not durable yet.
    #[inline]
    pub(crate) fn is_running(&self) -> bool {
        self.begun.get() > self.durable.current()
    }

    /// Whether a task waits for a checkpoint, or for the running one to end.
    pub(crate) fn is_awaited(&self) -> bool {
        self.backlog.get() >= 1.0
            || self.forced.get() > self.durable.current()
            || self.is_releasing.get()
            || self.under_way.has_line()
    }

    /// Counts bypassed bytes, and requests a checkpoint at `limit` to bound what recovery must
    /// read.
    #[inline]
    pub(crate) fn count_bypassed(&self, bytes: u64, limit: u64) {
        let bypassed = self.bypassed.get().saturating_add(bytes);
        self.bypassed.set(bypassed);
        if bypassed >= limit {
            self.bypassed.set(0);
            self.request();
        }
    }

    /// Counts a repeated roll. Returns how many of them no durable checkpoint covers.
    pub(crate) fn count_repeated_roll(&self) -> usize {
        self.new_rolls.update(|rolls| rolls + 1);
        self.uncovered_rolls.update(|rolls| rolls + 1);
        if self.new_rolls.get() == ROLLS_PER_CHECKPOINT {
            self.request_urgently();
        }
        self.uncovered_rolls.get()
    }

    /// Resolves when a checkpoint is requested or the logs have stopped.
    pub(crate) async fn due(&self) {
        while !self.is_due.replace(false) && !self.lifecycle.is_stopped() {
            self.work.notified().await;
        }
    }

    /// Takes the checkpoint lock. No other checkpoint reads or writes the logs while it is held.
    pub(crate) async fn lock(&self) -> Permit {
        self.under_way.acquire(1).await
    }

    /// Starts a checkpoint and returns its number.
    #[inline]
    pub(crate) fn begin(&self) -> u64 {
        assert!(
            self.under_way.available() == 0,
            "the checkpoint lock is held"
        );
        self.new_rolls.set(0);
        self.begun.set(self.begun.get() + 1);
        self.begun.get()
    }

    pub(crate) fn mark_durable(&self, number: u64) {
        assert!(number == self.begun.get(), "checkpoints do not overlap");
        self.uncovered_rolls.set(self.new_rolls.get());
        self.backlog.set(0.0);
        self.durable.advance(number);
    }

    pub(crate) fn last_is_written(&self) -> bool {
        self.last_is_written.get()
    }

    /// A clean shutdown has written its checkpoint.
    pub(crate) fn mark_last_written(&self) {
        self.last_is_written.set(true);
    }

    pub(super) fn wake_all(&self) {
        self.work.notify_waiters();
    }
}
