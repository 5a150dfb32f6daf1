//! The events of a replica that the cluster simulation checks.

use std::rc::Rc;

use corelog_log::PartitionLog;
use corelog_protocol::Offset;

use crate::partition::PartitionOffsets;

pub enum ObservedEvent {
    /// A replica's marks may have moved; nobody was answered by them yet. It `leads` once its epoch has begun.
    PartitionOffsets {
        log: Rc<PartitionLog>,
        marks: PartitionOffsets,
        /// Only a start up to this is told to readers.
        told_start: Offset,
        leads: bool,
    },
}

corelog_runtime::observer!(ObservedEvent);
