//! Deliberate bugs that the tests of authorization must catch.

use corelog_runtime::canaries;

canaries! {
    /// A token without a signature is valid.
    UnsignedTokenAccepted,
    /// An ACL that denies a prefix has no effect.
    PrefixedDenyIgnored,
    /// Cached grants outlive a change of the ACLs.
    GrantsKeptAfterChange,
    /// An incremental fetch reads its session's partitions unchecked.
    FetchSessionUnchecked,
    /// Each shard has its own token bucket for a quota.
    QuotaForEachShard,
}
