//! Bugs that the simulation of whole brokers must catch.

use corelog_runtime::canaries;

canaries! {
    /// A partition is here only while this broker leads it, and its files go with the leadership.
    DeletedWhenNotLed,
    /// A start leads what its image says that the broker led before, in the same epoch.
    LeadsBeforeRegistration,
    /// A coordinator loads what is below the high watermark that its partition has when it takes over.
    GroupsLoadedShort,
}
