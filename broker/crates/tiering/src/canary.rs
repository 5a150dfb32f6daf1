//! Deliberate bugs that the tests of tiered storage must catch.

use corelog_runtime::canaries;

canaries! {
    /// An object lists only the aborted transactions whose markers it holds.
    OnlyAbortsWithinObject,
}
