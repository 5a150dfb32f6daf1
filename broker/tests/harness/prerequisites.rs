//! For tests that need more of the machine than Rust. `bench/tests` includes this file too.

use std::ffi::OsStr;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::{env, fs, thread};

/// Says that the calling test cannot run. Fails it under `CI=true` as root, who can install
/// whatever is missing.
#[track_caller]
pub(crate) fn skip(reason: &str) {
    let is_ci = env::var_os("CI").is_some_and(|it| it == "true");
    let is_root = fs::metadata("/proc/self").is_ok_and(|it| it.uid() == 0);
    assert!(
        !(is_ci && is_root),
        "under CI=true, root skips no test: {reason}"
    );
    let test = thread::current();
    let line = format!("SKIPPED {}: {reason}\n", test.name().unwrap_or("a test"));
    // libtest would hide a passing test's `eprintln!`.
    io::stderr().write_all(line.as_bytes()).unwrap();
}

/// Runs a command that the test depends on. `None`, after [`skip`], if it fails.
pub(crate) fn run_or_skip(command: &mut Command) -> Option<()> {
    let error = match command.output() {
        Ok(output) if output.status.success() => return Some(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
        Err(error) => error.to_string(),
    };
    let program = command.get_program().display();
    skip(&format!("{program} failed: {}", error.trim()));
    None
}

/// `program` under a seccomp filter that forbids io_uring. `None`, after [`skip`], without Python.
pub(crate) fn without_io_uring(program: impl AsRef<OsStr>) -> Option<Command> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/without_io_uring.py");
    run_or_skip(Command::new("python3").args([script, "true"]))?;
    let mut command = Command::new("python3");
    command.arg(script).arg(program);
    Some(command)
}
