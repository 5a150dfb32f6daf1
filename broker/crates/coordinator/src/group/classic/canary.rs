//! Planted bugs that the randomized classic group tests must catch.

use corelog_runtime::canaries;

canaries! {
    /// Assignments are accepted from any member and generation.
    AnyLeaderAssigns,
    /// A session timeout does not trigger a rebalance.
    DepartureUnnoticed,
    /// The join phase ignores the rebalance timeout.
    JoinDeadlineForgotten,
    /// A replaced static member is not fenced.
    FenceForgotten,
    /// A JoinGroup stays parked after its response.
    RespondedTwice,
}
