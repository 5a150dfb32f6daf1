//! The printed remedies that can remove data. Each test provokes a message on three brokers, does
//! what it says, and finds every record that doing nothing would have kept.
//!
//! They take minutes, so only `.ci/nightly remedies` and `cargo test --test remedies` run them.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod all_damaged;
mod broker_backups;
mod damaged_logs;
mod deletions;
mod failed_restores;
mod groups;
#[expect(dead_code, reason = "the other tests use the rest")]
#[path = "../harness/mod.rs"]
mod harness;
mod imports;
mod lost_brokers;
mod metadata;
mod mirrors;
mod objects;
mod old_metadata;
#[expect(dead_code, reason = "the broker's tests use the rest")]
#[path = "../../../broker/tests/harness/prerequisites.rs"]
mod prerequisites;
mod restores;
mod site;
#[expect(dead_code, reason = "the broker's tests use the rest")]
#[path = "../../../broker/tests/harness/small_disk.rs"]
mod small_disk;
mod transactions;
