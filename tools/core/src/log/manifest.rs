//! Checks a partition's segments against the checkpoint's manifest, by the same rules as broker
//! startup (`broker/docs/journal.md`).

use std::fs::File;
use std::path::PathBuf;

use corelog_log::LOST_OFFSETS;
use corelog_log::inspect::SegmentManifest;
use corelog_log::inspect::startup::{QUARANTINE_DIR, Repairs};
use corelog_protocol::Offset;

use super::batch_stream::Batch;
use super::place::{PartitionDirectory, SegmentFile, list};

/// Offsets that no segment holds, up to the base offset of the next one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hole {
    pub(crate) from: Offset,
    pub(crate) to: Offset,
}

impl Hole {
    /// Describes the lost data, or returns `None` if the manifest records the hole. `before` is the
    /// preceding segment.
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

/// What is wrong with a [foreign](foreign_segments) segment, and the remedy.
pub(crate) const FOREIGN: &str = "it holds batches of another log: its first batch is intact, and not the one that \
    was written there. Put the right file back, or move this one out of the directory";

/// Those of `segments` that a read would reject for their first batch.
pub(crate) fn foreign_segments<'a>(
    manifest: &SegmentManifest,
    segments: &'a [SegmentFile],
) -> Vec<&'a SegmentFile> {
    let is_foreign = |segment: &&SegmentFile| {
        let Some(listed) = manifest.first_crcs.get(&segment.base_offset) else {
            return false;
        };
        let first =
            File::open(&segment.path).and_then(|it| Batch::intact_at(&it, 0..segment.bytes));
        matches!(first, Ok(Some(first)) if !listed.contains(&first.crc))
    };
    segments.iter().filter(is_foreign).collect()
}

/// Whether a repair has marked this partition, or quarantined its files. Without a manifest, startup
/// accepts that as the cause of a hole.
pub(crate) fn was_repaired(dir: &PartitionDirectory) -> bool {
    dir.path.join(LOST_OFFSETS).exists() || !quarantines_of(dir).is_empty()
}

/// The directories in which repairs have kept the files of a partition in a data directory.
pub(crate) fn quarantines_of(dir: &PartitionDirectory) -> Vec<PathBuf> {
    let mut kept = list(&dir.path.join("../..").join(QUARANTINE_DIR)).unwrap_or_default();
    kept.retain(|it| {
        let name = it.file_name().unwrap_or_default().to_string_lossy();
        Repairs::among(&[name.into_owned()]).include(&dir.path)
    });
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repair_of_a_topic_with_a_longer_name_explains_no_hole() -> anyhow::Result<()> {
        let root = tempfile::tempdir()?;
        for dir in ["data/a-0", "data/a-0-1", "quarantine/a-0-1-1700000000000"] {
            std::fs::create_dir_all(root.path().join(dir))?;
        }
        let read = |dir| PartitionDirectory::read(&root.path().join(dir));
        assert!(was_repaired(&read("data/a-0-1")?));
        assert!(!was_repaired(&read("data/a-0")?));
        Ok(())
    }
}
