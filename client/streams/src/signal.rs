//! The signals with which a terminal or a supervisor ends a program.

use std::io;

/// Waits for Ctrl-C or, on Unix, for SIGTERM, which systemd, Docker and Kubernetes send.
///
/// From the first poll on, these signals no longer end the process: the program has to
/// [close](crate::Streams::close_and_leave) its instance and return.
///
/// # Errors
/// The operating system refuses a signal handler.
///
/// # Panics
/// Outside a tokio runtime with I/O enabled.
pub async fn shutdown_signal() -> io::Result<()> {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};

        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            _ = terminate.recv() => Ok(()),
            pressed = tokio::signal::ctrl_c() => pressed,
        }
    }
    #[cfg(not(unix))]
    tokio::signal::ctrl_c().await
}

#[cfg(all(test, unix))]
mod tests {
    use std::process::Command;

    use futures_util::FutureExt;
    use rustix::process::{Signal, getpid, kill_process};

    use super::*;

    /// Handlers stay for the life of a process, so the test runs again in one of its own.
    #[tokio::test]
    async fn sigterm_and_sigint_end_the_wait_and_not_the_process() -> anyhow::Result<()> {
        const IS_CHILD: &str = "CORELOG_TEST_RECEIVES_SIGNALS";
        if std::env::var_os(IS_CHILD).is_none() {
            let mut child = Command::new(std::env::current_exe()?);
            let output = child.arg("signal::tests").env(IS_CHILD, "1").output()?;
            assert!(
                String::from_utf8_lossy(&output.stdout).contains("1 passed"),
                "{output:?}"
            );
            return Ok(());
        }
        for signal in [Signal::TERM, Signal::INT] {
            let mut wait = std::pin::pin!(shutdown_signal());
            assert!(wait.as_mut().now_or_never().is_none());
            kill_process(getpid(), signal)?;
            wait.await?;
        }
        Ok(())
    }
}
