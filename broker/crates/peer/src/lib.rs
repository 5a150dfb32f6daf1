//! Inter-broker RPCs and streams, over authenticated connections.
//!
//! Each thread has its own [`Peers`] client and its own [`Endpoint`]. The thread that accepts a
//! connection reads its first frame and routes it through the [`PeerAcceptor`] to that endpoint,
//! where [`serve`] performs the handshake.
//!
//! Requests are sent at most once and never retried here. A request without a response may still
//! execute at any later time, even after newer ones, so the caller must fence anything that must
//! not happen late. This crate does not interpret requests, and sets no timer while idle.
//!
//! A connection to a shard may carry a [`Stream`] instead of RPCs.
//!
//! Wire format: `protocol/docs/peers.md`. Authentication: `broker/docs/security.md`.

mod addresses;
mod call;
mod decoder;
mod dial;
mod handshake;
mod link;
mod node;
mod peer_acceptor;
mod peers;
mod pending_connections;
mod resolver;
mod serve;
mod stream;
#[cfg(test)]
mod tests;
mod wire;

pub use call::{Call, Endpoint, IDENTIFY, LinkError, Reply, Request};
pub use decoder::{DecodeError, decode};
pub use peer_acceptor::{IncomingConnections, PeerAcceptor, accept, peer_acceptor};
pub use peers::Peers;
pub use pending_connections::PendingConnections;
pub use serve::{serve, serve_with_streams};
pub use stream::{Stream, StreamReader, StreamWriter};
pub use wire::ConnectionError;
