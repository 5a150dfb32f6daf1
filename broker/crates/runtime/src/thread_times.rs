//! Clocks that tell a thread's waits for a device from its waits for a CPU. Only the difference of
//! two readings on one thread has a meaning.

use std::cell::Cell;
use std::time::Duration;

use super::backend::{self, Backend};
use super::time::{now, thread_cpu_time};

thread_local! {
    static IDLE_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

#[cfg(not(feature = "glommio"))]
#[inline]
pub(crate) fn add_idle_time(time: Duration) {
    IDLE_TIME.set(IDLE_TIME.get() + time);
}

/// For how long this thread's executor has had no task to run. Simulated tasks take no time.
pub fn idle_time() -> Duration {
    let is_simulated = matches!(backend::current(), Some(Backend::Simulated(_)));
    match is_simulated || cfg!(feature = "glommio") {
        true => Duration::from_nanos(now().as_nanos()).saturating_sub(thread_cpu_time()),
        false => IDLE_TIME.get(),
    }
}

/// For how long this thread was ready while others had its CPU. It reads a file in `/proc`. `None`
/// in a simulation, or if the kernel does not tell.
pub fn run_queue_time() -> Option<Duration> {
    if matches!(backend::current(), Some(Backend::Simulated(_))) {
        return None;
    }
    let fields = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    let nanos = fields.split(' ').nth(1)?.parse().ok()?;
    Some(Duration::from_nanos(nanos))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::sleep;
    use crate::testing::launch_for_test;

    async fn compute_and_sleep() {
        const WORK: Duration = Duration::from_millis(20);
        let (began, idle, used) = (now(), idle_time(), thread_cpu_time());
        while thread_cpu_time() < used + 2 * WORK {}
        while idle_time() < idle + WORK {
            sleep(WORK).await;
        }
        assert!(idle_time() - idle + WORK <= began.elapsed());
    }

    #[test]
    fn sleeping_is_idle_time_and_computing_is_not() {
        launch_for_test(compute_and_sleep).join().unwrap();
    }
}
