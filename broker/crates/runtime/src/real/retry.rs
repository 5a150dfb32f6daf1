//! Retries file operations after transient io_uring errors.
//!
//! io_uring returns EAGAIN, EINTR or ECANCELED when it lacks memory or a worker thread, or on a
//! signal. These are not disk errors. Never retry fsync, which may succeed after the first attempt
//! lost data, or close, which may hit a reused descriptor.

use std::io;
use std::time::Duration;

use super::super::time::sleep;

/// Doubles on each retry, for about a second in total.
const INITIAL_BACKOFF: Duration = Duration::from_millis(1);
const RETRIES_MAX: u32 = 10;

/// Runs `operation`, with up to `RETRIES_MAX` retries on transient errors.
pub(super) async fn retry_transient<T, F>(mut operation: impl FnMut() -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    let mut retries = 0;
    loop {
        match operation().await {
            Err(error) if retries < RETRIES_MAX && is_transient(&error) => {}
            result => return result,
        }
        sleep(INITIAL_BACKOFF * 2_u32.pow(retries)).await;
        retries += 1;
    }
}

fn is_transient(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::EAGAIN | libc::EINTR | libc::ECANCELED)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Simulator, now};

    /// Runs an operation that fails with `codes` and then succeeds. Returns the final error, the
    /// attempts and the elapsed time.
    fn run(codes: &[i32]) -> (Option<i32>, usize, Duration) {
        Simulator::new(1).run(async {
            let began = now();
            let mut attempts = 0_usize;
            let operation = || {
                let error = codes
                    .get(attempts)
                    .copied()
                    .map(io::Error::from_raw_os_error);
                attempts += 1;
                std::future::ready(error.map_or(Ok(()), Err))
            };
            let error = retry_transient(operation).await.err();
            (
                error.and_then(|it| it.raw_os_error()),
                attempts,
                began.elapsed(),
            )
        })
    }

    #[test]
    fn transient_errors_are_retried() {
        let (error, attempts, _) = run(&[libc::EAGAIN, libc::EINTR, libc::ECANCELED]);
        assert_eq!((error, attempts), (None, 4));
    }

    #[test]
    fn errors_of_the_disk_are_not_retried() {
        for code in [libc::EIO, libc::ENOSPC] {
            let (error, attempts, _) = run(&[code]);
            assert_eq!((error, attempts), (Some(code), 1));
        }
    }

    #[test]
    fn retries_end_after_a_second() {
        let (error, attempts, took) = run(&[libc::EAGAIN; 20]);
        assert_eq!(
            (error, attempts, took.as_secs()),
            (Some(libc::EAGAIN), 11, 1)
        );
    }
}
