#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod examples;
mod model;
mod random_runs;

use std::ops::Range;
use std::time::Duration;

use corelog_protocol::Offset;

use super::{DeliveryLimits, StoredState};

const LIMITS: DeliveryLimits = DeliveryLimits {
    lock_duration: Duration::from_secs(30),
    deliveries: 5,
    locks: 2000,
    allows_renewals: true,
    has_dead_letter_topic: true,
};

fn offsets(range: Range<i64>) -> Range<Offset> {
    Offset::new(range.start)..Offset::new(range.end)
}

fn stored(start_offset: i64, runs: &str) -> StoredState {
    StoredState {
        start_offset: Offset::new(start_offset),
        runs: runs.to_owned(),
    }
}
