//! Inter-broker RPCs and streams, over authenticated connections.
//!
//! Each thread has its own [`Peers`] client and its own [`Endpoint`]. The thread that accepts a
//! connection reads its first frame and routes it through the [`PeerAcceptor`] to that endpoint,
//! where [`serve`] performs the handshake.
//!
//! Requests are sent at most once and never retried here. A request without a response may still
//! execute at any later time, even after newer ones, so the caller must fence anything that must
//! not happen late. This module does not interpret requests, and sets no timer while idle.
//!
//! A connection to a shard may carry a [`Stream`] instead of RPCs.
//!
//! Wire format: `protocol/docs/peers.md`. Authentication: `broker/docs/security.md`.

mod addresses;
mod call;
mod dial;
mod door;
mod greeting;
mod link;
mod node;
mod peers;
mod serve;
mod stream;
#[cfg(test)]
mod tests;
mod waiting_room;
mod wire;

pub use call::{Call, IDENTIFY, LinkError, Reply, Request, Seat};
pub use door::{Arrivals, Door, accept, door};
pub use peers::Peers;
pub use serve::{serve, serve_with_streams};
pub use stream::{Stream, StreamReader, StreamWriter};
pub use waiting_room::WaitingRoom;
pub use wire::Broken;
