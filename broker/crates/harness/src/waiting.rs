//! Waiting for a condition.

use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(90);
const LONGEST_PAUSE: Duration = Duration::from_millis(5);

/// Asks until `condition` holds. The pauses grow from nothing, so that a short wait ends at once and a
/// long one leaves the cores to the brokers.
#[track_caller]
pub fn until(mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        let waited = began.elapsed();
        assert!(waited < Duration::from_secs(60), "the condition never held");
        std::thread::sleep(LONGEST_PAUSE.min(waited / 16));
    }
}

/// Asks with longer pauses, for a condition that is expensive to check. The caller reports a timeout.
#[must_use]
pub fn holds_in_time(mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        if condition() {
            return true;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    false
}

/// Asks until `condition` holds, while the runtime's other tasks go on.
pub async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    found(what, async || condition().await.then_some(())).await;
}

/// Looks repeatedly until `look` finds something.
pub async fn found<T>(what: &str, look: impl AsyncFnMut() -> Option<T>) -> T {
    found_within(TIMEOUT, what, look).await
}

/// As [`found`], where the timeout is part of the test.
pub async fn found_within<T>(
    timeout: Duration,
    what: &str,
    mut look: impl AsyncFnMut() -> Option<T>,
) -> T {
    let deadline = Instant::now() + timeout;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(Instant::now() < deadline, "it did not come true: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
