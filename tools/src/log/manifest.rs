//! A partition's closed segments against the manifest of its checkpoint, by the rules of a start
//! (`broker/docs/journal.md`).

use std::fs;

use corelog_broker::log::inspect::SegmentManifest;
use corelog_protocol::Offset;

use super::place::{PartitionFolder, SegmentFile};

/// Offsets that no segment holds, up to the base offset of the next one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hole {
    pub(crate) from: Offset,
    pub(crate) to: Offset,
}

impl Hole {
    /// What is lost by the manifest; `None` if the manifest knows the hole. `before` is the segment before it.
    pub(crate) fn loss(
        self,
        manifest: &SegmentManifest,
        before: Option<&SegmentFile>,
    ) -> Option<String> {
        let mut listed = manifest.segments.iter();
        if let Some(before) = before
            && let Some((base, bytes)) =
                listed.clone().find(|(base, _)| *base == before.base_offset)
            && before.bytes < *bytes
            && self.to > manifest.segment_gaps_end
        {
            let (base, held) = (base.get(), before.bytes);
            return Some(format!(
                "{base:020}.log holds {held} of the {bytes} bytes that the checkpoint lists"
            ));
        }
        match listed.find(|(base, bytes)| *bytes > 0 && (self.from..self.to).contains(base)) {
            Some((base, _)) => Some(format!(
                "{:020}.log, which the checkpoint lists, is missing or empty",
                base.get()
            )),
            None => (self.to > manifest.segment_gaps_end)
                .then(|| "the checkpoint knows no gap there".to_owned()),
        }
    }
}

/// Whether the manifest lists the segment with this length.
pub(crate) fn lists(manifest: &SegmentManifest, segment: &SegmentFile) -> bool {
    manifest
        .segments
        .contains(&(segment.base_offset, segment.bytes))
}

/// Whether a repair has put something of this partition into the quarantine. Without a manifest, a start takes that
/// for the cause of a hole.
pub(crate) fn was_repaired(folder: &PartitionFolder) -> bool {
    let prefix = format!("{}-", folder.name());
    let kept = fs::read_dir(folder.path.join("../../quarantine"));
    let mut kept = kept.into_iter().flatten().flatten();
    kept.any(|entry| entry.file_name().to_string_lossy().starts_with(&prefix))
}
