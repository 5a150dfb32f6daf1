//! Fixtures for the tests of this crate and of the crates above it.
//!
//! The functions that run a scenario are `#[inline]`, so that only the tests that call them compile it.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub mod model;
pub mod rig;
pub mod volume_faults;
pub mod workload;
