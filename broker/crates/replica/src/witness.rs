//! The events of a replica that the cluster simulation checks.

use std::rc::Rc;

use corelog_log::PartitionLog;
use corelog_protocol::Offset;

use crate::partition::Marks;

pub enum Sight {
    /// A replica's marks may have moved; nobody was answered by them yet. It `leads` once its epoch has begun.
    Marks {
        log: Rc<PartitionLog>,
        marks: Marks,
        /// Only a start up to this is told to readers.
        told_start: Offset,
        leads: bool,
    },
}

corelog_runtime::witness!(Sight);
