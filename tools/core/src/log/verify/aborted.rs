//! Findings about a segment's transaction index.

use corelog_log::inspect::{PartitionPlace, Summary};

use super::finding::Finding;
use crate::log::place::SegmentFile;
use crate::log::txn_index::{TxnIndexReport, path_of};

/// An index that contradicts the batches is corrupt. One that contradicts only the checkpoint was
/// changed by a later compaction or repair.
pub(super) fn finding(
    segment: &SegmentFile,
    verdict: TxnIndexReport,
    place: Option<&PartitionPlace>,
) -> Option<Finding> {
    if let Some(problem) = verdict.problem {
        return Some(Finding::damage(&path_of(segment), problem));
    }
    let named = place?.transactions().lists.get(&segment.base_offset);
    let named = named.copied().unwrap_or_default();
    let describe = |it: Summary| format!("{} entries with CRC {:#010x}", it.entries, it.crc);
    (named != verdict.summary).then(|| {
        let what = format!(
            "it holds {}, and the checkpoint says {}; the broker makes it anew from the batches",
            describe(verdict.summary),
            describe(named)
        );
        Finding::note(&path_of(segment), what)
    })
}
