//! Bugs that the tests of offsets in transactions must catch.

use corelog_runtime::canaries;

canaries! {
    /// An offset is read back while its transaction is open.
    PendingOffsetsShown,
}
