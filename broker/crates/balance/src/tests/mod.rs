#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod fixture;
mod forecast;
mod goals;
mod large;
mod pacing;
mod random;
mod rules;
mod shards;
mod shifting_load;
mod space;
mod zones;

use corelog_protocol::BrokerId;

fn id(broker: i32) -> BrokerId {
    BrokerId::new(broker)
}

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(id).collect()
}
