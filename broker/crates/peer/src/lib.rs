//! How the nodes of a cluster talk to each other: calls and their answers, over connections that begin with a greeting.
//!
//! Every thread that talks has [`Peers`] of its own, and a [`Seat`] at which others reach it. Whoever accepts a
//! connection reads its first frame and hands it through the [`Door`] to that seat, where [`serve`] greets it.
//!
//! A call is sent once at most. Nothing here repeats it, and one whose answer is missing may still be carried out,
//! at any later time and after calls that were made later: what must not happen late has to be fenced by its caller.
//! Nothing here knows what a call means, and nothing wakes up while there is no call.
//!
//! A connection to a shard may carry a [`Stream`] in place of calls.
//!
//! Formats: `protocol/docs/peers.md`. Who may speak: `broker/docs/security.md`.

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
