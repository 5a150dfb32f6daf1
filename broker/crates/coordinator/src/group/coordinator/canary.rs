//! Planted bugs that the transactional offset tests must catch.

use corelog_runtime::canaries;

canaries! {
    /// An offset is read back while its transaction is open.
    PendingOffsetsShown,
    /// An offset from a mirror's source replaces one that was committed here.
    MovedGroupOverwritten,
}
