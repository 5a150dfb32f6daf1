//! One binary, so that the dependencies are linked once and not once per file.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod running;
mod semantics;
