//! `corelog-bench`, run as a process.
//!
//! One binary, so that the dependencies are linked once and not once per file.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod command_line;
mod layers;
#[path = "../../broker/tests/harness/prerequisites.rs"]
mod prerequisites;
mod targets;
