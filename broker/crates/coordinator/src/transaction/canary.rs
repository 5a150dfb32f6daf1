//! Planted bugs that the randomized transaction tests must catch.

use corelog_runtime::canaries;

canaries! {
    /// Markers are sent before the Prepare record is durable.
    MarkersBeforePrepareIsDurable,
    /// A V1 EndTxn is accepted from a stale connection.
    StaleEndTxnAccepted,
    /// Markers from another broker are written even if their round is stale.
    LateMarkerTaken,
    /// Fencing and a V2 EndTxn do not bump the epoch.
    EpochNotRaised,
}
