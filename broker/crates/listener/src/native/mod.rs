//! The native protocol listener.
//!
//! `server` holds a shard's connections and `connection` serves one. `receiver` admits its requests,
//! and `responses` encodes their responses. `request` dispatches to the API handlers, which only translate to and from the
//! router.
//!
//! The wire format is in `protocol/docs/native_wire_format.md`.

mod acceptor;
mod admin;
mod api_versions;
mod authenticate;
mod connection;
mod fetch;
mod framing;
mod groups;
mod hello;
mod init_producer_id;
mod large_produce;
mod list_offsets;
pub mod metadata;
mod mirror_append;
mod outbox;
mod produce;
mod receiver;
mod reply_order;
mod request;
mod responses;
mod server;
mod share;
mod subscribe;
#[cfg(test)]
pub(crate) mod tests;
mod throttling;
mod transactions;

pub use acceptor::Acceptor;
pub use admin::{AdminConnection, AdminRequest, AdminResponse, Handling};
pub use groups::by_topic;
pub use server::NativeListener;
