//! The manifests of a checkpoint, for the operator's tools.

use std::collections::BTreeMap;

use corelog_protocol::Offset;
use corelog_types::TopicPartition;

use crate::checkpoint::format::Checkpoint;

/// The closed segments that a checkpoint lists for one partition.
///
/// Those that end at or below the log start may be gone. Compaction may have replaced neighbours since, by
/// one segment with the name of the first, whose last batch ends where the last one did.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentManifest {
    /// The base offset and the bytes of each, oldest first.
    pub segments: Vec<(Offset, u64)>,
    /// No gap in the log's offsets ends behind this one, unless compaction has made it since.
    pub gaps_end: Offset,
    /// No gap before the base offset of a segment ends behind this one.
    pub segment_gaps_end: Offset,
    /// By base offset, the CRC of each segment's first batch, where that is known. The active segment is among them.
    /// The two differ if compaction was about to replace the segment, and the file may have either.
    pub first_crcs: BTreeMap<Offset, [u32; 2]>,
}

impl SegmentManifest {
    /// Of each partition that has one in a whole `.checkpoint` file; the error completes "the checkpoint is …".
    pub fn decode(bytes: &[u8]) -> Result<BTreeMap<TopicPartition, SegmentManifest>, String> {
        let partitions = Checkpoint::decode(bytes)?.partitions.into_iter();
        let manifests = partitions.filter_map(|(id, start)| {
            let manifest = start.manifest?;
            let segments = manifest.segments.iter().map(|it| (it.base, it.bytes));
            let crcs = manifest.segments.iter().map(|it| (it.base, it.first_crc));
            let crcs = crcs.chain([(start.segment_base, manifest.active_first_crc)]);
            let manifest = SegmentManifest {
                segments: segments.collect(),
                gaps_end: manifest.gaps.end,
                segment_gaps_end: manifest.gaps.between_segments_end,
                first_crcs: crcs
                    .filter_map(|(base, crc)| Some((base, [crc?.written, crc?.cleaned])))
                    .collect(),
            };
            Some((id, manifest))
        });
        Ok(manifests.collect())
    }

    /// Has the next start take a partition's closed segments as it finds them, with their gaps. Any of them may
    /// have lost a tombstone then. Reads a whole file of any format and returns the new one; the error completes
    /// "the checkpoint is …".
    pub fn reset(bytes: &[u8], id: TopicPartition) -> Result<Vec<u8>, String> {
        let mut checkpoint = Checkpoint::decode(bytes)?;
        if let Some(start) = checkpoint.partitions.get_mut(&id) {
            start.manifest = None;
            start.dropped_tombstones_end = start.dropped_tombstones_end.max(start.segment_base);
        }
        Ok(checkpoint.encode())
    }
}
