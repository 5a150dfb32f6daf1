//! Bugs that the tests of transactions in random runs must catch.

use corelog_runtime::canaries;

canaries! {
    /// Markers leave while the record of their decision is still on its way to the disk.
    MarkersBeforePrepareIsDurable,
    /// An End of the first protocol counts, whatever connection brought it.
    LateEndTaken,
    /// Markers from another broker are written, whatever their round.
    LateMarkerTaken,
    /// A fence, or an End of the second protocol, leaves the epoch as it is.
    EpochNotRaised,
}
