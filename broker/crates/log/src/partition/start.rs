//! The per-partition state that checkpoints store and recovery returns.

use bytes::Bytes;
use corelog_protocol::{LeaderEpoch, Offset};

use super::Manifest;
use crate::transactions::Checkpointed;

/// The state of a log, as far as its segments hold it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionStart {
    /// Entries of journal groups up to this one are in the segments.
    #[doc(hidden)]
    pub applied_sequence: u64,
    /// Base offset of the active segment.
    #[doc(hidden)]
    pub segment_base: Offset,
    /// Bytes of the active segment.
    #[doc(hidden)]
    pub position: u64,
    /// The log end offset.
    #[doc(hidden)]
    pub next_offset: Offset,
    #[doc(hidden)]
    pub log_start: Offset,
    /// All offsets below this one are committed.
    #[doc(hidden)]
    pub high_watermark: Offset,
    /// The offset after the last tombstone or marker that compaction dropped.
    #[doc(hidden)]
    pub dropped_tombstones_end: Offset,
    /// CRC-32C of the partial last block.
    #[doc(hidden)]
    pub block_crc: u32,
    #[doc(hidden)]
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The encoded producer state.
    #[doc(hidden)]
    pub producers: Bytes,
    #[doc(hidden)]
    pub transactions: Checkpointed,
    /// `None` in checkpoints before format 6, and after a repair.
    #[doc(hidden)]
    pub manifest: Option<Manifest>,
    /// Set by recovery, and in no checkpoint.
    #[doc(hidden)]
    pub redundancy: Redundancy,
}

/// Whether a log is opened although startup finds corrupt batches in it. All its replicas may have
/// some, and they can repair each other only while they are open.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Redundancy {
    /// Nothing can repair them, so the partition is suspect.
    #[default]
    None,
    Replicated,
    /// And recovery has continued this segment from a corrupt partial block.
    ReplayedOverCorruption(Offset),
}

impl PartitionStart {
    #[doc(hidden)]
    pub fn empty() -> PartitionStart {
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
            redundancy: Redundancy::None,
        }
    }

    /// The log end that recovery found.
    pub fn log_end_offset(&self) -> Offset {
        self.next_offset
    }
}
