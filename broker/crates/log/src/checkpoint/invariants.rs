//! Asserts the rules of "Checkpoint" in `broker/docs/journal.md` before a checkpoint replaces the
//! previous one. After that the journal is recycled, and a mistake would lose records.

use corelog_protocol::Durability;

use super::format::Checkpoint;
use crate::partition::{LogState, PartitionStart};

/// Asserts that `start` may stand for `log` in a checkpoint that covers the groups up to `covered`.
pub(super) fn assert_covers(start: &PartitionStart, log: &LogState, covered: u64) {
    let last_group = log.journaled().group();
    assert!(
        start.applied_sequence <= last_group,
        "a checkpoint applies no future group"
    );
    assert!(
        last_group > covered || start.applied_sequence == last_group,
        "the segments hold the covered groups"
    );
    assert!(
        start.next_offset <= log.end_at(Durability::Sync),
        "a checkpoint names only records whose groups are fsynced"
    );
}

pub(super) fn assert_consistent(checkpoint: &Checkpoint) {
    assert!(
        checkpoint.covered_sequence <= checkpoint.flushed_sequence,
        "the covered groups are fsynced"
    );
    assert!(
        checkpoint.suspects.is_empty(),
        "only a startup lists suspects"
    );
    for start in checkpoint.partitions.values() {
        assert!(
            start.high_watermark <= start.next_offset,
            "the high watermark is within the log"
        );
    }
}
