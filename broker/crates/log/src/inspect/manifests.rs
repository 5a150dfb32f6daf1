//! A checkpoint's segment manifests, for offline tools.

use std::collections::BTreeMap;

use corelog_collections::InsertAll;
use corelog_protocol::Offset;
use corelog_types::TopicPartition;

use crate::checkpoint::format::Checkpoint;

/// The closed segments that a checkpoint lists for one partition.
///
/// Segments that end at or below the log start offset may have been deleted. Compaction may since
/// have merged adjacent ones into a segment with the name of the first and the end offset of the
/// last.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentManifest {
    /// The base offset and the bytes of each, oldest first.
    pub segments: Vec<(Offset, u64)>,
    /// All offset gaps end at or below this offset, except those from a later compaction.
    pub gaps_end: Offset,
    /// All offset gaps between segments end at or below this offset.
    pub segment_gaps_end: Offset,
    /// By base offset, the CRC of each segment's first batch, where that is known. The active
    /// segment is among them. The two differ if compaction was about to replace the segment, and
    /// the file may have either.
    pub first_crcs: BTreeMap<Offset, [u32; 2]>,
}

impl SegmentManifest {
    /// Decodes all manifests of a `.checkpoint` file. The error completes "the checkpoint is …".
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
                    .insert_all(),
            };
            Some((id, manifest))
        });
        Ok(manifests.insert_all())
    }

    /// Rewrites a checkpoint file of any version so that the next startup accepts a partition's
    /// closed segments as they are, gaps included. Any of them is assumed to have lost tombstones.
    /// The error completes "the checkpoint is …".
    pub fn reset(bytes: &[u8], id: TopicPartition) -> Result<Vec<u8>, String> {
        let mut checkpoint = Checkpoint::decode(bytes)?;
        if let Some(start) = checkpoint.partitions.get_mut(&id) {
            start.manifest = None;
            start.dropped_tombstones_end = start.dropped_tombstones_end.max(start.segment_base);
        }
        Ok(checkpoint.encode())
    }

    /// Like [`SegmentManifest::reset`], for a log that lists its lost offsets. It assumes nothing
    /// about tombstones, so that other replicas can fill the gaps.
    #[doc(hidden)]
    pub fn forget(bytes: &[u8], id: TopicPartition) -> Result<Vec<u8>, String> {
        let mut checkpoint = Checkpoint::decode(bytes)?;
        if let Some(start) = checkpoint.partitions.get_mut(&id) {
            start.manifest = None;
        }
        Ok(checkpoint.encode())
    }
}
