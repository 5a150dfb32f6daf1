//! The load: producers and consumers of the client library, as an application
//! would use them, and the check that every record came back.

pub mod clients;
pub mod consume;
pub mod exchange;
pub mod group;
pub mod many_clients;
pub mod probe;
pub mod produce;
pub mod session;
pub mod start_barrier;
pub mod steady;
pub mod tail;
pub mod tracker;
