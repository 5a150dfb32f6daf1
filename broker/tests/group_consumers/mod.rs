//! Consumers in groups, over a real broker: who reads what, what is committed, and what goes wrong.
//!
//! The tests run on several threads, so that members send heartbeats while a test waits for the
//! disk.

mod commits;
mod consumer_architecture;
mod faults;
pub(crate) mod fixture;
mod sharing;
mod subscriptions;
