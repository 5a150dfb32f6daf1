//! Behaviour of a real broker process, one file per behaviour.
//!
//! One binary, so that the broker is linked once and not once per file.
#![expect(clippy::disallowed_methods, reason = "these brokers run in real time")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod adding_partitions;
mod authentication;
mod authorization;
mod bad_input;
mod cluster;
mod command_line;
mod copied_directory;
mod damaged_directory;
mod damaged_journal;
mod damaged_requests;
mod deleting_records;
mod embedded_brokers;
mod examples;
mod failing_disk;
mod full_disk;
mod group_consumers;
mod groups;
mod harness;
mod hello;
mod idempotent_producers;
mod image_scripts;
mod import;
mod interop;
mod io_engine;
mod kafka;
mod keystores;
mod kill_loop;
mod large_produces;
mod many_connections;
mod metadata;
mod metrics;
mod mirrors;
mod open_files;
mod pipelining;
mod produce_and_fetch;
mod released_types;
mod restart_keeps_records;
mod retention;
mod routing_to_the_owning_core;
mod shard_moves;
mod slow_readers;
mod starting;
mod startup_failures;
mod stopping;
mod subscribe;
mod tiering;
mod timestamps;
mod tls;
mod traffic;
mod transaction_requests;
mod transactions;
