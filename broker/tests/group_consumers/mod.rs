//! Group consumers against a real broker: assignment, commits and faults.
//!
//! The tests run on several threads, so that members send heartbeats while a test waits for the
//! disk.

mod commits;
mod consumer_architecture;
mod faults;
pub(crate) mod fixture;
mod sharing;
mod subscriptions;
