//! Injectable bugs that the cluster simulation must detect.

use corelog_runtime::canaries;

canaries! {
    /// A partition's files are deleted when the broker loses its leadership.
    DeletedWhenNotLed,
    /// After a restart, the broker resumes leading in the old epoch before it has registered.
    LeadsBeforeRegistration,
    /// A coordinator loads only up to the high watermark at the time it takes over.
    GroupsLoadedShort,
    /// A request is received without waiting for its memory.
    RequestsNotCharged,
    /// A shard sometimes fails to report a partition's change to the shard where a fetch waits.
    LostFetchWakeUp,
    /// A broker drops the acks=0 produces for a partition that another broker leads.
    AcksZeroNotForwarded,
    /// A partition moves to another shard while earlier produces are on their way to the old one.
    ProducesNotHeld,
    /// A replica joins the ISR and leads without the records that a repair gave up.
    LostOffsetsIgnored,
}
