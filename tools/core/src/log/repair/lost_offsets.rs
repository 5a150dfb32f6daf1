//! Marks a repaired log as incomplete, so that its broker asks the other replicas for what the repair
//! gave up. See "lost-offsets" in `broker/docs/on_disk_format.md`.

use std::io;
use std::ops::Range;
use std::path::Path;

use anyhow::Context;
use corelog_log::{LOST_OFFSETS, OffsetRanges};
use corelog_protocol::{LeaderEpoch, Offset};

use super::disk::Disk;
use crate::log::place::SegmentFile;
use crate::log::small_file::{LARGEST_TEXT, read_bounded};
use crate::log::survey::LogScan;

/// Those of `offsets` that lie outside the parts that a repair keeps. The gaps that compaction has
/// left lie within them.
pub(super) fn find(
    offsets: Range<Offset>,
    segments: &[SegmentFile],
    log: &LogScan,
) -> OffsetRanges {
    let mut lost = OffsetRanges::default();
    lost.insert(offsets);
    let ends = segments
        .iter()
        .skip(1)
        .map(|it| it.base_offset)
        .chain([Offset::MAX]);
    for ((segment, end), found) in segments.iter().zip(ends).zip(&log.segments) {
        match found.unreadable {
            Some(_) => lost.remove(segment.base_offset..end),
            None => found.offsets.iter().for_each(|it| lost.remove(it.clone())),
        }
    }
    lost
}

/// Durably adds to the lost offsets of the log in `dir`. A corrupt file stays, because it has the
/// broker search the whole log.
pub(super) fn add(
    disk: Disk<'_>,
    dir: &Path,
    offsets: impl IntoIterator<Item = Range<Offset>>,
) -> anyhow::Result<()> {
    let path = dir.join(LOST_OFFSETS);
    let lost = match read_bounded(&path, LARGEST_TEXT) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Some(OffsetRanges::default()),
        read => {
            OffsetRanges::decode(&read.with_context(|| format!("cannot read {}", path.display()))?)
        }
    };
    let Some(mut lost) = lost else {
        return Ok(());
    };
    lost.extend(offsets);
    disk.replace(&path, lost.encode().as_bytes())
}

pub(super) fn exists(dir: &Path) -> bool {
    dir.join(LOST_OFFSETS).exists()
}

/// The epochs `found` in the batches, and the `checkpointed` ones that began in lost offsets or
/// before the first batch. By those the broker recognises the lost batches on another replica.
pub(super) fn epochs(
    found: &[(LeaderEpoch, Offset)],
    checkpointed: &[(LeaderEpoch, Offset)],
    lost: &OffsetRanges,
) -> Vec<(LeaderEpoch, Offset)> {
    let mut epochs = found.to_vec();
    for &(epoch, start) in checkpointed.iter().rev() {
        let at = epochs.partition_point(|(other, _)| *other < epoch);
        let Some(&(next_epoch, end)) = epochs.get(at).filter(|(_, end)| start < *end) else {
            continue;
        };
        let hole = lost.first_within(start..end);
        if hole.is_some_and(|it| it.end == end && (it.start == start || at == 0)) {
            match next_epoch == epoch {
                true => epochs[at].1 = start,
                false => epochs.insert(at, (epoch, start)),
            }
        }
    }
    epochs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_that_began_in_lost_offsets_are_kept() {
        let list = |pairs: &[(i32, i64)]| {
            let entry = |&(epoch, start)| (LeaderEpoch::new(epoch), Offset::new(start));
            Vec::from_iter(pairs.iter().map(entry))
        };
        let mut lost = OffsetRanges::default();
        lost.extend([(5, 20), (40, 60)].map(|(start, end)| Offset::new(start)..Offset::new(end)));
        let found = list(&[(1, 20), (3, 60), (4, 80)]);
        let checkpointed = list(&[(0, 0), (1, 10), (2, 45), (3, 50), (4, 70), (5, 90)]);
        assert_eq!(
            epochs(&found, &checkpointed, &lost),
            list(&[(0, 0), (1, 10), (2, 45), (3, 50), (4, 80)])
        );
    }
}
