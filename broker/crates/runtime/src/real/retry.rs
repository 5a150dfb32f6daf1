//! Repeats file operations that the kernel did not carry out.
//!
//! io_uring ends an operation with EAGAIN, EINTR or ECANCELED when it lacks memory or a worker thread, or a signal
//! comes. That says nothing about the disk. Two operations must never come here: a second fsync may succeed although
//! the first has lost data, and a second close may hit another file's descriptor.

use std::io;
use std::time::Duration;

use super::super::time::sleep;

/// Each further pause is twice as long: about a second in all.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const RETRIES_MAX: u32 = 10;

/// The first result of `operation` that is no transient error, or the last.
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
        sleep(FIRST_PAUSE * 2_u32.pow(retries)).await;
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

    /// Of an operation that fails with these codes and then succeeds: its error, its attempts and their time.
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
