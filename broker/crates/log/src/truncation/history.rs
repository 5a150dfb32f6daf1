//! The state, such as its producers' sequences, that a log keeps about records that it no longer
//! has. A replica that begins in the middle of a tiered partition gets it from its leader: without
//! it, it would append a late retry twice.

use std::ops::Range;

use bytes::Bytes;
use corelog_protocol::record::{EndMarker, split_batches};
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_runtime::unix_millis;

use crate::partition::PartitionLog;
use crate::producers::{Producers, is_coherent};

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

/// Brings the producers of a [`LogHistory`] up to a later offset.
#[derive(Debug)]
pub struct ProducerReplay(Producers);

impl ProducerReplay {
    /// `None` if `producers` are malformed.
    pub fn new(producers: &[u8]) -> Option<Self> {
        is_coherent(producers).then(|| Self(Producers::decode(producers, i64::MIN)))
    }

    /// Applies those of the checked `batches` that begin within `offsets`.
    pub fn apply(&mut self, batches: &[u8], offsets: Range<Offset>) {
        let (batches, now_ms) = (split_batches(batches).map_while(Result::ok), unix_millis());
        for batch in batches.filter(|it| offsets.contains(&it.base_offset())) {
            let marker = EndMarker::of(&batch);
            self.0.replay_batch(batch.header(), marker.as_ref(), now_ms);
        }
    }

    /// The history below `offset`, without leader epochs.
    pub fn history_below(&self, offset: Offset) -> LogHistory {
        LogHistory {
            epochs: Vec::new(),
            producers: self.0.encode_below(offset, usize::MAX),
        }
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
