#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod changing_over;
mod classic_client;
mod expiry;
mod groups;
mod offsets;
mod pending;
mod pending_replays;
mod replays;
mod rig;
mod settings;
