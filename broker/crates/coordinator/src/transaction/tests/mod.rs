#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bounds;
mod ends;
mod epochs;
mod fixture;
mod inits;
mod late_requests;
mod loads;
mod producer;
mod random_runs;
mod time;
