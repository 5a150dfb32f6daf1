//! Waiting for a condition, in a run that may be interrupted.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use corelog_testbed::interrupt;

const SHORTEST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// Bounds a wait, and spaces its checks.
pub(crate) struct Deadline {
    began: Instant,
    timeout: Duration,
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        let began = Instant::now();
        Self { began, timeout }
    }

    /// Sleeps until the next check. Returns false after the timeout, and fails at an interrupt.
    ///
    /// The pauses grow, so that a wait is measured to 3 %, and a long one leaves the cores to the
    /// brokers.
    pub(crate) async fn pause(&self) -> Result<bool> {
        ensure_not_interrupted()?;
        let waited = self.began.elapsed();
        if waited >= self.timeout {
            return Ok(false);
        }
        tokio::time::sleep((waited / 32).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
        Ok(true)
    }
}

/// Returns false after the timeout, or at an interrupt.
pub(crate) async fn until(timeout: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let deadline = Deadline::after(timeout);
    while !holds() {
        if !deadline.pause().await.unwrap_or(false) {
            return false;
        }
    }
    true
}

pub(crate) fn ensure_not_interrupted() -> Result<()> {
    ensure!(!interrupt::requested(), "interrupted: nothing was verified");
    Ok(())
}
