//! What a log gives and tells without waiting: for followers, whom no consumer may hold up.

use corelog_protocol::Offset;

use super::{Bounds, ReadBatches, read_tail, tail_position};
use crate::PartitionLog;

impl PartitionLog {
    /// The whole batches from `from` on that fit `max_bytes`, and at least one, if the tail holds them; none at the
    /// log end. They count among nobody's loans: the caller bounds how much it [holds](ReadBatches::held_bytes).
    #[doc(hidden)]
    pub fn read_at_hand(&self, from: Offset, max_bytes: usize) -> Option<ReadBatches> {
        let state = self.state();
        let mut read = ReadBatches {
            next_offset: from,
            ..ReadBatches::default()
        };
        if from == state.log_end() {
            return Some(read);
        }
        let bounds = Bounds {
            from,
            until: state.log_end(),
            max_bytes,
            is_first: true,
            may_wait: false,
        };
        let (slices, next_offset) =
            read_tail(&state, &bounds).filter(|_| from >= state.log_start())?;
        read.bytes = slices.iter().map(|slice| slice.len()).sum();
        (read.slices, read.next_offset) = (slices, next_offset);
        Some(read)
    }

    /// Bytes of the log from an offset on. Where the tail does not hold that, the records of its segment are taken to
    /// be of one size.
    #[doc(hidden)]
    pub fn bytes_from(&self, from: Offset) -> u64 {
        let state = self.state();
        if let Some(index) = tail_position(&state, from) {
            return state.tail().end() - state.tail().batches[index].start;
        }
        let (mut bytes, mut end) = (0, state.log_end());
        for (&base, segment) in state.segments().iter().rev() {
            if end <= from {
                break;
            }
            let part = end.distance_from(from.max(base)) as f64;
            let whole = end.distance_from(base).max(1) as f64;
            bytes += (segment.size() as f64 * part / whole).ceil() as u64;
            end = base;
        }
        bytes
    }
}
