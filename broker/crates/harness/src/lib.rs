//! Starts, stops, kills, pauses and restarts real brokers, for tests and benches. Failures panic.
//!
//! Brokers are processes of `corelog-broker`. This crate links none of Corelog's, so that the
//! client's tests compile without waiting for the broker.
#![expect(clippy::disallowed_methods, reason = "these brokers run in real time")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod addresses;
mod azure_server;
mod binary;
mod broker_process;
mod child;
mod cluster;
mod folders;
mod http;
mod s3_server;
mod server_script;
mod standalone_broker;
mod waiting;

pub use addresses::{own_host, unused_address};
pub use azure_server::AzureServer;
pub use binary::broker_binary;
pub use broker_process::{BrokerProcess, StartupFailure};
pub use child::{KillOnDrop, signal};
pub use cluster::Cluster;
pub use folders::copy_folder;
pub use http::{Health, Metrics};
pub use s3_server::S3Server;
pub use standalone_broker::StandaloneBroker;
pub use waiting::{eventually, found, found_within, holds_in_time, until};
