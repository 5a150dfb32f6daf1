//! The load test against external targets, including one that loses records.

mod client_settings;
mod early_ends;
mod lossy_proxy;
mod lost_records;
mod openmessaging;
#[cfg(any(feature = "kafka", feature = "nats", feature = "redis"))]
mod other_brokers;
mod protocols;
mod side_by_side;
mod verdicts;

use std::process::{Command, Output};

/// Runs the tool to its end.
fn bench(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_corelog-bench"));
    command.args(arguments).output().unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// A directory on the file system of the repository, which supports direct I/O where `/tmp` may
/// not.
fn dir() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}
