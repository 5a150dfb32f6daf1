//! What clients of Kafka's protocol see. Real clients are in `tools/conformance`.

mod administration;
mod authentication;
mod bad_input;
mod client;
mod cluster;
mod compressed_batches;
mod connection_limits;
mod consumer;
mod duplicates;
mod groups;
mod large_groups;
mod large_produces;
mod many_shards;
pub(crate) mod migration;
mod nodes;
mod offsets;
mod produce_and_fetch;
mod sessions;
mod sharded_fetches;
pub(crate) mod share_member;
mod share_requests;
mod transactions;
mod unusual_requests;

use client::stamped;
pub(crate) use client::{KafkaClient, fetch_of};
