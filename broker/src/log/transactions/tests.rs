#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_protocol::{Offset, ProducerId};

use super::{Aborted, Checkpointed, Summary};

/// What a checkpoint says of a log with one list.
pub(crate) fn example_transactions() -> Checkpointed {
    let mut summary = Summary::default();
    summary.push(&aborted(7, 90, 110, 105));
    summary.push(&aborted(9, 105, 140, 141));
    Checkpointed {
        end: Offset::new(141),
        lists: [(Offset::new(100), summary)].into(),
    }
}

fn aborted(producer: i64, first: i64, last: i64, stable: i64) -> Aborted {
    Aborted {
        producer_id: ProducerId::new(producer),
        first_offset: Offset::new(first),
        last_offset: Offset::new(last),
        last_stable_offset: Offset::new(stable),
    }
}
