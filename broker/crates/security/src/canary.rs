//! Deliberate bugs that the tests of authorization must catch.

use corelog_runtime::canaries;

canaries! {
    /// An ACL that denies a prefix has no effect.
    PrefixedDenyIgnored,
}
