//! The events of a replica that the cluster simulation checks.

use std::rc::Rc;

use corelog_log::PartitionLog;
use corelog_protocol::Offset;

use crate::partition::PartitionOffsets;

pub enum ObservedEvent {
    /// A replica's offsets may have changed. Emitted before any response reflects them. `leads` is
    /// set once its leader epoch has begun.
    PartitionOffsets {
        log: Rc<PartitionLog>,
        marks: PartitionOffsets,
        /// The highest log start offset that may be reported to consumers.
        reported_start: Offset,
        leads: bool,
    },
}

corelog_runtime::observer!(ObservedEvent);
