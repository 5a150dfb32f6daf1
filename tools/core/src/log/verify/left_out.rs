//! Detects partitions that were once in a shard's checkpoint but are now in none. Startup marks
//! them suspect; see "Suspect partitions" in `broker/docs/journal.md`.

use std::path::Path;

use corelog_log::inspect::startup::predates_last_run_blocking;
use corelog_log::inspect::{BLOCK, PartitionPlace};
use corelog_protocol::Offset;

use super::finding::Finding;
use crate::log::place::PartitionDirectory;
use crate::log::small_file::{LARGEST_TEXT, leader_epochs, read_bounded};

/// Looks for traces that only a checkpoint leaves in the directory. `start` is the partition's
/// entry in the `start.checkpoint` of the data directory at `root`.
pub(super) fn finding(
    root: &Path,
    dir: &PartitionDirectory,
    start: Option<&PartitionPlace>,
) -> Option<Finding> {
    let sign = match start {
        Some(start) => segment_cut_behind(root, dir, start)?,
        None => epochs_beside_records(dir)?,
    };
    let what = format!("no shard's checkpoint names it, and one did once: {sign}");
    Some(Finding::damage(&dir.path, what))
}

/// A crash leaves whole blocks behind the known end, or a file that an earlier run did not truncate.
fn segment_cut_behind(
    root: &Path,
    dir: &PartitionDirectory,
    start: &PartitionPlace,
) -> Option<String> {
    let cut = dir.segments.iter().find(|segment| {
        let known = match segment.base_offset == start.segment_base {
            true => start.position,
            false => 0,
        };
        segment.base_offset >= start.segment_base
            && segment.bytes > known
            && !segment.bytes.is_multiple_of(BLOCK as u64)
            && !predates_last_run_blocking(root, &segment.path).unwrap_or(false)
    })?;
    let (base, bytes) = (cut.base_offset, cut.bytes);
    Some(format!("segment {base} was cut to its {bytes} bytes"))
}

fn epochs_beside_records(dir: &PartitionDirectory) -> Option<String> {
    let text = read_bounded(&dir.path.join("leader-epoch-checkpoint"), LARGEST_TEXT).ok()?;
    let has_epochs = leader_epochs(&text).is_ok_and(|epochs| !epochs.is_empty());
    let mut segments = dir.segments.iter();
    let is_begun = segments.any(|it| it.base_offset > Offset::ZERO || it.bytes > 0);
    (has_epochs && is_begun).then(|| "it has a leader-epoch-checkpoint".to_owned())
}
