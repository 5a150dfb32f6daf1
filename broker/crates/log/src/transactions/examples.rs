//! Example state for tests, also for those of the checkpoint format.

use corelog_collections::InsertAll;
use corelog_protocol::{Offset, ProducerId};

use super::{Aborted, Checkpointed, Summary};

/// The checkpointed state of a log with one transaction index.
pub(crate) fn example_transactions() -> Checkpointed {
    let mut summary = Summary::default();
    summary.push(&aborted(7, 90, 110, 105));
    summary.push(&aborted(9, 105, 140, 141));
    Checkpointed {
        end: Offset::new(141),
        lists: std::iter::once((Offset::new(100), summary)).insert_all(),
    }
}

pub(super) fn aborted(producer: i64, first: i64, last: i64, stable: i64) -> Aborted {
    Aborted {
        producer_id: ProducerId::new(producer),
        first_offset: Offset::new(first),
        last_offset: Offset::new(last),
        last_stable_offset: Offset::new(stable),
    }
}
