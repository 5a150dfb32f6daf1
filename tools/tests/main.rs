//! The `corelog` command, run against real brokers and data directories.
//!
//! One binary, so that the dependencies are linked once and not once per file.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod accounts;
mod broker_configs;
mod cluster;
mod cluster_recover;
mod commands;
mod console;
mod debug_bundle;
mod doctor;
mod groups;
mod harness;
mod lines_survive_a_kill;
mod log_copies;
mod log_directory;
mod log_dump;
mod log_repair;
mod log_transactions;
mod log_verify;
mod mirror;
mod records;
mod remote;
mod streams;
mod top;
mod transactions;
mod transactions_fixture;
mod troubles;
