//! The parts of a node's wiring whose speed matters: the startup steps that run over all partitions,
//! what passes between the controller and the shards, and the controller's work in the object store.
//!
//! `corelog-server` calls them and is not optimised. So no entry point is generic, and each future
//! is boxed.

mod health_probes;
mod import;
mod load_reports;
mod remote_logs;
mod shard_requests;
mod shard_updates;
mod startup_metadata;

pub use import::Import;
pub use remote_logs::keep_remote_logs;
pub use shard_requests::serve_shard_requests;
pub use shard_updates::{publish_images, start_heartbeats};
pub use startup_metadata::{StartupMetadata, known_topics};
