//! Tests the client against a fake broker. The fake speaks the native protocol over a real socket,
//! keeps its log in memory, and injects scripted errors, disconnects and lost responses.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod admin;
mod allocations;
mod async_consumers;
mod async_producers;
mod committed_reads;
mod concurrent_processing;
mod connecting;
mod consuming;
mod coordinator;
mod counting_allocator;
mod fake;
mod group_admin;
mod group_members;
mod idempotence;
mod log;
mod logging_in;
mod offsets_in_transactions;
mod producing;
mod responses;
mod retrying;
mod small_requests;
mod struct_literals;
mod topics;
mod transaction_coordinator;
mod transactions;
mod transforming;
