//! Ends a run early, on Ctrl-C, SIGTERM or SIGHUP, or because it must not go on. It leaves no files
//! behind, and names the topics that it leaves.

use std::path::{Path, PathBuf};
use std::process;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use corelog_telemetry::printable::Printable;
use tokio::signal::unix::{SignalKind, signal};

use crate::leftovers;
use crate::machine::is_signal_ignored;

static REQUESTED: AtomicBool = AtomicBool::new(false);

/// Why the run was ended, unless a signal did that.
static FAILURE: OnceLock<String> = OnceLock::new();
const FAILURE_POLL: Duration = Duration::from_millis(100);

/// The directory that must not outlive this process.
static SCRATCH: OnceLock<PathBuf> = OnceLock::new();

/// Seconds that an interrupted run may take to end by itself.
static GRACE_S: AtomicU64 = AtomicU64::new(5);

/// The shell's conventional exit code for an interrupt.
pub const EXIT_CODE: u8 = 130;

/// Whether the run shall end. Every measuring loop polls this.
pub fn requested() -> bool {
    REQUESTED.load(Ordering::Relaxed)
}

/// Ends the run as a signal does, but as a failure.
pub fn fail(reason: String) {
    if !requested() {
        FAILURE.get_or_init(|| reason);
        REQUESTED.store(true, Ordering::Release);
    }
}

/// The reason that [`fail`] was given.
pub fn failure() -> Option<&'static str> {
    FAILURE.get().map(String::as_str)
}

/// Cancels `work` after [`fail`].
pub async fn unless_failed<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        biased;
        reason = failed() => Err(anyhow!(reason)),
        done = work => done,
    }
}

async fn failed() -> &'static str {
    loop {
        match failure() {
            Some(reason) => return reason,
            None => tokio::time::sleep(FAILURE_POLL).await,
        }
    }
}

/// The exit code of a run that was ended early.
pub fn exit_code() -> u8 {
    failure().map_or(EXIT_CODE, |_| 1)
}

/// Prints the topics that are left, and the failure.
pub fn report_at_exit() {
    leftovers::report();
    if let Some(reason) = failure() {
        eprintln!("corelog-bench: {}", Printable(reason));
    }
}

/// Gives an interrupted run this long to clean up.
pub fn extend_grace(grace: Duration) {
    GRACE_S.fetch_max(grace.as_secs(), Ordering::Relaxed);
}

/// Registers the directory to remove on a forced exit.
pub fn remove_at_exit(scratch: &Path) {
    // There is one run and one directory in a process.
    let _first = SCRATCH.set(scratch.to_owned());
}

/// Watches for signals on a thread of its own. The first one asks the run to end; a second one, or
/// a run that does not end in time, removes the run's directory and exits. To be called before that
/// directory is made.
pub fn watch() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the signal watcher")?;
    let guard = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot watch for SIGINT")?;
    let mut terminate = signal(SignalKind::terminate()).context("cannot watch for SIGTERM")?;
    // Under `nohup`, a closed terminal must not end the run.
    let hangup = (!is_signal_ignored(libc::SIGHUP)).then(|| signal(SignalKind::hangup()));
    let mut hangup = hangup.transpose().context("cannot watch for SIGHUP")?;
    drop(guard);
    let watcher = async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            Some(()) = async { hangup.as_mut()?.recv().await } => {}
            _ = failed() => {}
        }
        REQUESTED.store(true, Ordering::Relaxed);
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            () = tokio::time::sleep(Duration::from_secs(GRACE_S.load(Ordering::Relaxed))) => {}
        }
        if let Some(scratch) = SCRATCH.get()
            && let Err(error) = std::fs::remove_dir_all(scratch)
        {
            eprintln!("cannot remove {}: {error}", Printable(scratch.display()));
        }
        report_at_exit();
        process::exit(exit_code().into());
    };
    std::thread::Builder::new()
        .name("signals".into())
        .spawn(move || runtime.block_on(watcher))
        .context("cannot start the signal watcher")?;
    Ok(())
}
