//! Group consumers against a real broker: assignment, commits and faults.

mod commits;
mod consumer_architecture;
mod faults;
pub(crate) mod fixture;
mod share_consumers;
mod sharing;
mod subscriptions;
mod unkind_application;
