//! Reads that never wait: for tailing consumers, and for replication, which consumers must not be
//! able to delay.

use corelog_protocol::{IsolationLevel, Offset};

use super::{Bounds, ReadBatches, ReadCursor, ReadLimits, read_tail};
use crate::partition::{LogState, PartitionLog};
use crate::resources::FetchPermit;

impl PartitionLog {
    /// What [`PartitionLog::read_portion`] returns, if the tail holds `from` and fetch memory is
    /// free. Also returns `None` if the batches include an empty one or, at `read_committed`, may
    /// include aborted ones.
    #[doc(hidden)]
    pub fn try_read(
        &self,
        limits: ReadLimits,
        from: Offset,
        until: Offset,
        isolation: IsolationLevel,
        cursor: &mut ReadCursor,
    ) -> Option<ReadBatches> {
        let state = self.state();
        let bounds = Bounds {
            from,
            until,
            max_bytes: limits.max_bytes,
            max_held: self.free_fetch_memory(from),
            is_first: limits.may_exceed,
            may_wait: false,
            memory_deadline: None,
        };
        let mut read = read_batches(&state, &bounds, cursor).filter(|it| !it.has_empty_batch)?;
        if isolation == IsolationLevel::ReadCommitted
            && let Some(transactions) = state.any_transactions()
        {
            let indexes = transactions.txn_indexes_for(from, read.next_offset);
            if !indexes.is_empty() {
                return None;
            }
        }
        let memory = &self.resources.fetch_memory;
        read.fetch_permit = memory.try_resize(FetchPermit::default(), read.size())?;
        self.resources
            .count(|stats| stats.cached_read_bytes += read.bytes as u64);
        Some(read)
    }

    /// Reads whole batches from the tail, up to `max_bytes` but at least one. The result is empty
    /// at the log end, and `None` if the tail does not hold `from`. Takes no fetch permit: the
    /// caller limits how much it [holds](ReadBatches::held_bytes).
    #[doc(hidden)]
    pub fn read_from_tail(
        &self,
        from: Offset,
        max_bytes: usize,
        cursor: &mut ReadCursor,
    ) -> Option<ReadBatches> {
        let state = self.state();
        if from == state.log_end() {
            return Some(ReadBatches {
                next_offset: from,
                ..ReadBatches::default()
            });
        }
        let bounds = Bounds {
            from,
            until: state.log_end(),
            max_bytes,
            max_held: usize::MAX,
            is_first: true,
            may_wait: false,
            memory_deadline: None,
        };
        read_batches(&state, &bounds, cursor)
    }

    /// The log's size from offset `from` on. Outside the tail this is an estimate that assumes
    /// equally sized records within a segment.
    #[doc(hidden)]
    pub fn bytes_from(&self, from: Offset) -> u64 {
        let state = self.state();
        if let Some(index) = state.tail().batch_at(from) {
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

fn read_batches(state: &LogState, bounds: &Bounds, cursor: &mut ReadCursor) -> Option<ReadBatches> {
    if bounds.from < state.log_start() {
        return None;
    }
    let mut read = ReadBatches::recycled();
    read_tail(state.tail(), bounds, cursor, &mut read)?;
    Some(read)
}
