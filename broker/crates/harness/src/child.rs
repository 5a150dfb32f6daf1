//! Ends child processes of any program.

use std::fmt::Display;
use std::process::{Child, Command};

/// A child that does not outlive a failed test.
pub struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // Harmless if the child has ended.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Sends the signal that kill(1) calls `name`, such as `TERM`.
pub fn signal(name: &str, pid: impl Display) {
    let arguments = [format!("-{name}"), pid.to_string()];
    let sent = Command::new("kill").args(arguments).status();
    assert!(sent.unwrap().success());
}
