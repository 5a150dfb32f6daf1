//! Bugs that the tests of groups in random runs must catch.

use corelog_runtime::canaries;

canaries! {
    /// A member gets a partition that another one has not given up.
    TwoOwners,
    /// What a fenced member held is not assigned to anybody else.
    LostPartition,
    /// A member that never gives up its partitions is waited for without end.
    StuckRebalance,
    /// A member with an old epoch is let in.
    ForgottenFence,
}
