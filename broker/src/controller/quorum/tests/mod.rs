#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod alone;
mod cluster;
mod leaders;
mod membership;
mod model;
mod random;
