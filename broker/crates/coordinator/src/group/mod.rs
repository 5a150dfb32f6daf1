//! The group coordinator: pure, synchronous state machines.
//!
//! A group lives on the shard that owns its partition of `__consumer_offsets`. Its state machine
//! takes commands and the time, and returns records and a response. The shard appends the records
//! and sends the response once they are durable. Live changes and log replay go through the same
//! `apply`. State that is not in a record (mostly deadlines) is reset on coordinator failover.
//!
//! Nothing here knows about sockets, byte formats or logs.

pub mod classic;
pub mod consumer;
pub mod coordinator;
pub mod share;
