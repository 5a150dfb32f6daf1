//! The messages between a shard and the broker's other threads.

pub(crate) mod cluster;
pub(crate) mod connection_migration;
pub(crate) mod forwarder;
#[cfg(test)]
mod forwarder_tests;
pub(crate) mod forwarders;
pub(crate) mod mesh;
pub(crate) mod message;
pub(crate) mod serve;
