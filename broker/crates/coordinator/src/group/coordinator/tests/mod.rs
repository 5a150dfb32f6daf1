#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod budget;
mod classic_client;
mod expiry;
mod fixture;
mod groups;
mod migration;
mod offsets;
mod pending;
mod pending_replays;
mod replays;
mod settings;
mod share;
