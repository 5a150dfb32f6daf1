//! Where a partition's log begins its life in this run of the broker.

use bytes::Bytes;
use corelog_protocol::{LeaderEpoch, Offset};

use super::Manifest;
use crate::transactions::Checkpointed;

/// Where a partition's log stands, as its segments hold it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionStart {
    /// Entries of journal groups up to this one are in the segments.
    pub(crate) applied_sequence: u64,
    /// Base offset of the active segment.
    pub(crate) segment_base: Offset,
    /// Bytes of the active segment.
    pub(crate) position: u64,
    /// The log end.
    pub(crate) next_offset: Offset,
    pub(crate) log_start: Offset,
    /// Everything below is committed.
    pub(crate) high_watermark: Offset,
    /// The offset behind the last tombstone or marker that compaction dropped.
    pub(crate) dropped_tombstones_end: Offset,
    /// CRC-32C of the bytes of the last, begun block.
    pub(crate) block_crc: u32,
    pub(crate) epochs: Vec<(LeaderEpoch, Offset)>,
    /// What the log holds of idempotent producers, as a checkpoint says it.
    pub(crate) producers: Bytes,
    pub(crate) transactions: Checkpointed,
    /// `None` in checkpoints before format 6, and after a repair.
    pub(crate) manifest: Option<Manifest>,
}

impl PartitionStart {
    pub(crate) fn empty() -> PartitionStart {
        PartitionStart {
            applied_sequence: 0,
            segment_base: Offset::ZERO,
            position: 0,
            next_offset: Offset::ZERO,
            log_start: Offset::ZERO,
            high_watermark: Offset::ZERO,
            dropped_tombstones_end: Offset::ZERO,
            block_crc: 0,
            epochs: Vec::new(),
            producers: Bytes::new(),
            transactions: Checkpointed::default(),
            manifest: Some(Manifest::default()),
        }
    }

    /// The log end that recovery found.
    pub fn log_end_offset(&self) -> Offset {
        self.next_offset
    }
}
