//! The lifecycle of a shard's logs, which stop by a clean shutdown or a disk failure.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use corelog_protocol::ShardId;
use corelog_runtime::{Event, Instant, now};

use crate::LogFailure;

/// How long a clean shutdown waits for space on a full disk.
const FULL_DISK_CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether the logs are running, closing or stopped.
pub(crate) struct Lifecycle {
    shard: ShardId,
    failure: RefCell<Option<LogFailure>>,
    /// The logs have failed, or were closed.
    is_stopped: Event,
    /// When a clean shutdown began.
    closing_since: Cell<Option<Instant>>,
    /// The clean shutdown left no last checkpoint.
    gave_up: Cell<bool>,
}

impl Lifecycle {
    pub(super) fn new(shard: ShardId) -> Lifecycle {
        Lifecycle {
            shard,
            failure: RefCell::default(),
            is_stopped: Event::new(),
            closing_since: Cell::default(),
            gave_up: Cell::default(),
        }
    }

    /// # Errors
    /// The logs have failed or were closed.
    #[inline]
    pub(crate) fn check_running(&self) -> Result<(), LogFailure> {
        match self.is_stopped() {
            false => Ok(()),
            true => Err(self.why_stopped()),
        }
    }

    #[cold]
    fn why_stopped(&self) -> LogFailure {
        self.failure().unwrap_or_else(LogFailure::closed)
    }

    #[inline]
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.is_set()
    }

    /// Resolves once the logs have failed, or were closed.
    pub(crate) async fn wait_stopped(&self) {
        self.is_stopped.wait().await;
    }

    /// Why the log directory stopped, if it did.
    #[inline]
    pub(crate) fn failure(&self) -> Option<LogFailure> {
        self.is_stopped().then(|| self.failure.borrow().clone())?
    }

    /// Fails the log directory permanently. Ignored if the logs have already stopped.
    pub(crate) fn fail(&self, failure: LogFailure) {
        if !self.is_stopped() {
            tracing::error!(shard = self.shard.get(), "{failure}");
            self.stop(failure);
        }
    }

    fn stop(&self, failure: LogFailure) {
        self.failure.replace(Some(failure));
        self.is_stopped.set();
    }

    /// Starts a clean shutdown. From now on, waits for disk space time out after a few seconds.
    pub(crate) fn begin_close(&self) {
        let since = self.closing_since.get();
        self.closing_since.set(since.or_else(|| Some(now())));
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing_since.get().is_some()
    }

    /// Whether a clean shutdown has exceeded `FULL_DISK_CLOSE_TIMEOUT`.
    pub(crate) fn close_timed_out(&self) -> bool {
        let since = self.closing_since.get();
        since.is_some_and(|since| now() - since >= FULL_DISK_CLOSE_TIMEOUT)
    }

    /// Stops without a final checkpoint because the disk is full. Callers waiting for a checkpoint
    /// get `failure`.
    pub(crate) fn give_up(&self, failure: LogFailure) {
        self.gave_up.set(true);
        self.stop(failure);
    }

    pub(crate) fn gave_up(&self) -> bool {
        self.gave_up.get()
    }

    /// Marks the logs as closed.
    pub(crate) fn close(&self) {
        self.is_stopped.set();
    }
}
