//! The Kafka protocol listener.
//!
//! `server` holds a shard's connections and `connection` serves one. `context` decodes a request and
//! encodes its response, `request` dispatches to the API handlers, and `nodes` maps brokers and
//! shards to Kafka node ids. Handlers only translate to and from the router; they make no decisions
//! about partitions or groups.
//!
//! Messages are declared in `protocol/src/kafka/messages`. Behaviour follows Kafka's protocol guide
//! and the KIPs cited.

mod admin;
mod api_versions;
mod connection;
mod context;
mod deadlines;
mod features;
mod fetch;
mod fetch_partitions;
mod fetch_reply;
mod fetch_session;
mod framing;
mod groups;
mod large_produce;
mod list_offsets;
mod metadata;
mod migration;
mod new_leaders;
mod nodes;
mod offset_for_leader_epoch;
mod operations;
mod produce;
mod produce_scanner;
mod request;
mod response_budget;
mod responses;
mod sasl;
mod server;
mod shard_affinity;
mod stalled_offsets;
mod topic_list;
mod transactions;

pub use nodes::Nodes;
pub use server::KafkaListener;
