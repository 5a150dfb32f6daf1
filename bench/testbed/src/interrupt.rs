//! Ctrl-C, SIGTERM and SIGHUP: end the run early, but never leave files behind.

use std::path::{Path, PathBuf};
use std::process;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_telemetry::printable::Printable;
use tokio::signal::unix::{SignalKind, signal};

use crate::machine::is_signal_ignored;

static REQUESTED: AtomicBool = AtomicBool::new(false);

/// The directory that must not outlive this process.
static SCRATCH: OnceLock<PathBuf> = OnceLock::new();

/// Seconds that an interrupted run may take to end by itself.
static GRACE_S: AtomicU64 = AtomicU64::new(5);

/// The shell's conventional exit code for an interrupt.
pub const EXIT_CODE: u8 = 130;

/// Whether a signal arrived. Every measuring loop polls this.
pub fn requested() -> bool {
    REQUESTED.load(Ordering::Relaxed)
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
        process::exit(EXIT_CODE.into());
    };
    std::thread::Builder::new()
        .name("signals".into())
        .spawn(move || runtime.block_on(watcher))
        .context("cannot start the signal watcher")?;
    Ok(())
}
