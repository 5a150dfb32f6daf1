//! Record batches, frames and messages, tested through the public API.
//!
//! One binary, so that the dependencies are linked once and not once per file.
//! `counting_allocator` counts per thread, so tests that run in parallel do not disturb each other.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod batch_validation;
mod counting_allocator;
mod damage;
mod frames;
mod generated_code;
mod golden_fixtures;
mod hostile_batches;
mod hostile_frames;
mod hostile_group_records;
mod hot_paths;
mod kafka_oracle;
mod kafka_support;
mod native_messages;
mod record_batches;
mod round_trip_properties;
mod samples;
