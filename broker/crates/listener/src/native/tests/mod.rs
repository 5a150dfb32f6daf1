//! The real listener, router, partitions and log on a simulated machine with a bad network.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod acceptor;
mod admission;
mod bad_network;
pub(crate) mod client;
mod fetch_sessions;
pub(crate) mod fixture;
mod local_user;
mod model;
mod slow_readers;
mod tickets;
