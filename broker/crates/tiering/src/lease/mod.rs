//! The lease that keeps a copy of a cluster, such as a started backup, from changing the original's
//! objects. No id tells the two apart, so the controller keeps replacing one object, and a copy's
//! metadata soon lacks its value.
//!
//! Invariants:
//! - A value is in the metadata before it is put. So no crash, lost answer or late put makes a
//!   cluster take its own lease for another's.
//! - A node's image may be behind the store for any length of time. So a node takes a lease for
//!   another cluster's only if it has caught up with the metadata *after* reading that lease.
//! - A node writes only if it has just read the lease, and found a holder that was confirmed while
//!   this process was running.
//! - The lease never expires, and no wall clock is read. Only an operator takes it from a cluster
//!   whose last renewal the metadata lacks.

mod access;
mod hold;
mod keeper;
mod stored;
mod takeover;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use corelog_metadata::MetadataImage;
use futures_util::future::LocalBoxFuture;

pub(crate) use access::LeaseAccess;
pub use keeper::LeaseKeeper;

/// For how many of the holder's intervals a cluster that starts watches the lease.
const WATCHED_INTERVALS: u32 = 3;

/// Returns an image that has all records that were committed before the call.
type CatchUp<'a> = &'a dyn Fn() -> LocalBoxFuture<'a, Result<Arc<MetadataImage>, String>>;
