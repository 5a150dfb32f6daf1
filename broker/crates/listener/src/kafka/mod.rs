//! The Kafka protocol listener.
//!
//! `server` holds a shard's connections and `connection` serves one. `context` decodes a request and
//! encodes its response, `request` dispatches to the API handlers, and `nodes` maps brokers and
//! shards to Kafka node ids. Handlers only translate to and from the router; they make no decisions
//! about partitions or groups.
//!
//! Messages are declared in `protocol/src/kafka/messages`. Behaviour follows Kafka's protocol guide
//! and the KIPs cited.

mod api_versions;
pub mod authorized_operations;
mod connection;
mod context;
mod deadlines;
pub mod features;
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
mod produce;
mod produce_scanner;
mod request;
mod responses;
mod sasl;
mod server;
mod shard_affinity;
mod share;
mod stalled_offsets;
mod topic_list;
mod transactions;

pub use context::{RequestContext, Response};
pub use deadlines::Deadlines;
pub use groups::by_topic;
pub use nodes::{NodeMap, Nodes};
pub use server::KafkaListener;
pub use transactions::{partition, producer_id_and_epoch};
