//! Non-blocking reads for replication, which consumers must not be able to delay.

use corelog_protocol::Offset;

use super::{Bounds, ReadBatches, read_tail, tail_position};
use crate::PartitionLog;

impl PartitionLog {
    /// Reads whole batches from the tail, up to `max_bytes` but at least one. The result is empty
    /// at the log end, and `None` if the tail does not hold `from`. Takes no fetch permit: the
    /// caller limits how much it [holds](ReadBatches::held_bytes).
    #[doc(hidden)]
    pub fn read_from_tail(&self, from: Offset, max_bytes: usize) -> Option<ReadBatches> {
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
            memory_deadline: None,
        };
        let (slices, next_offset) =
            read_tail(&state, &bounds).filter(|_| from >= state.log_start())?;
        read.bytes = slices.iter().map(|slice| slice.len()).sum();
        (read.slices, read.next_offset) = (slices, next_offset);
        Some(read)
    }

    /// The log's size from offset `from` on. Outside the tail this is an estimate that assumes
    /// equally sized records within a segment.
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
