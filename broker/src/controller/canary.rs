//! Bugs that the simulations of a cluster must catch.

use crate::canary::canaries;

canaries! {
    /// An image is shown before its entries, and that they are committed, are flushed on this node.
    ImageBeforeFlush,
    /// A vote is answered before it is flushed.
    VoteNotFlushed,
    /// An entry is acknowledged before it is flushed.
    EntryNotFlushed,
}
