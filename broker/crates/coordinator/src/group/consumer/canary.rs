//! Planted bugs that the randomized consumer group tests must catch.

use corelog_runtime::canaries;

canaries! {
    /// A member gets a partition that another has not revoked.
    TwoOwners,
    /// A fenced member's partitions are not reassigned.
    LostPartition,
    /// The rebalance timeout is not enforced on revocation.
    StuckRebalance,
    /// A stale member epoch is accepted.
    ForgottenFence,
}
