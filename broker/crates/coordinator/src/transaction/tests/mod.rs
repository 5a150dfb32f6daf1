#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bounds;
mod ends;
mod epochs;
mod inits;
mod late_requests;
mod loads;
mod producer;
mod random_runs;
mod rig;
mod time;
