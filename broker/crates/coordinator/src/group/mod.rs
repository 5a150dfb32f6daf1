//! The coordinators of groups: pure, synchronous state machines.
//!
//! A group belongs to the core that owns its partition of `__consumer_offsets`. Its machine takes
//! commands and the time, and returns records and a reply; the shard appends the records and
//! releases the reply once they are durable. The machine has one state, which is what it decided:
//! the same `apply` that rebuilds it from the log puts each of its own decisions into effect. What
//! is not in a record (deadlines, mostly) is soft and starts afresh after a move.
//!
//! Nothing here knows sockets, byte formats or logs.

pub mod classic;
pub mod consumer;
pub mod coordinator;
