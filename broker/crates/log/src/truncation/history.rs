//! What a log knows of records that it no longer has. A replica that begins in the middle of a
//! tiered partition gets it from its leader: without it, it would append a late retry twice.

use bytes::Bytes;
use corelog_protocol::{LeaderEpoch, Offset};

use crate::partition::PartitionLog;
use crate::producers::is_coherent;

/// The leader epochs and the producers' runs below an offset.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogHistory {
    /// In order, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// Encoded as in a checkpoint.
    pub producers: Bytes,
}

impl LogHistory {
    /// Whether it is well-formed, and its epochs begin below `offset`.
    pub fn precedes(&self, offset: Offset) -> bool {
        self.epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1)
            && self.epochs.last().is_none_or(|(_, first)| *first < offset)
            && is_coherent(&self.producers)
    }
}

impl PartitionLog {
    /// The history below `offset`. Of more than `max_producers`, the longest idle are left out.
    #[doc(hidden)]
    pub fn history_below(&self, offset: Offset, max_producers: usize) -> LogHistory {
        let state = self.state();
        let epochs = state.epochs().iter().copied();
        LogHistory {
            epochs: epochs.take_while(|(_, first)| *first < offset).collect(),
            producers: state.producers().encode_below(offset, max_producers),
        }
    }
}
