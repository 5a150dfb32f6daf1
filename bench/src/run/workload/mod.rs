//! The load: producers and consumers of the client library, as an application
//! would use them, and the check that every record came back.

pub(crate) mod clients;
pub(crate) mod consume;
pub(crate) mod end_to_end;
pub(crate) mod group;
pub(crate) mod many_clients;
pub(crate) mod produce;
pub(crate) mod session;
pub(crate) mod start_barrier;
pub(crate) mod tracker;
