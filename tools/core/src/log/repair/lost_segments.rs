//! Closed segments that are missing or shortened. Their records were acknowledged, so only
//! `--accept` gives them up.

use corelog_log::inspect::startup::FIRST_DIRTY;
use corelog_protocol::Offset;

use crate::log::headers;
use crate::log::manifest::{self, Hole};
use crate::log::place::{PartitionDirectory, SegmentFile};
use crate::log::survey::SegmentScan;
use crate::log::verify::journal::DurableState;

/// Describes the first loss that would keep the partition offline at startup. `found` has a scan of
/// each segment.
pub(super) fn first_loss(
    dir: &PartitionDirectory,
    known: DurableState<'_>,
    segments: &[SegmentFile],
    found: &[SegmentScan],
) -> Option<String> {
    let (closed_end, log_start) = (known.place?.segment_base, known.log_start()?);
    if known.may_begin_later() {
        return None;
    }
    let base_of = |number: usize| {
        let segment: Option<&SegmentFile> = segments.get(number);
        segment.map_or(closed_end, |it| it.base_offset.min(closed_end))
    };
    let loss = |from: Offset, to: Offset, before: Option<(&SegmentFile, &SegmentScan)>| {
        if from >= to || to <= log_start {
            return None;
        }
        let why = match (known.manifest, before) {
            // Damaged batches at a segment's end leave a hole too, and a repair takes those out by
            // itself.
            (Some(listed), Some((segment, _))) if manifest::lists(listed, segment) => {
                let from = Offset::new(from.get().max(segment.base_offset.get() + 1));
                let mut others = listed.segments.iter();
                others.find(|(base, bytes)| *bytes > 0 && (from..to).contains(base))?;
                Hole { from, to }.loss(listed, None)?
            }
            (Some(listed), _) => Hole { from, to }.loss(listed, before.map(|it| it.0))?,
            (None, _) => {
                let is_as_written = |(segment, found): (&SegmentFile, &SegmentScan)| {
                    found.is_whole(segment.bytes) && headers::path_of(&segment.path).exists()
                };
                let is_explained =
                    dir.path.join(FIRST_DIRTY).exists() || manifest::was_repaired(dir);
                (before.is_none_or(is_as_written) && !is_explained)
                    .then(|| "a segment is not there".to_owned())?
            }
        };
        Some(format!(
            "the offsets from {from} up to {to} are missing: {why}"
        ))
    };
    let mut each = segments.iter().zip(found).enumerate();
    loss(log_start, base_of(0), None).or_else(|| {
        each.find_map(|(number, (segment, found))| {
            let end = found.next_offset.max(segment.base_offset);
            loss(end, base_of(number + 1), Some((segment, found)))
        })
    })
}
