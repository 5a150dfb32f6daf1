//! The state changes of a truncation.

use std::rc::Rc;

use corelog_protocol::{LeaderEpoch, Offset};
use corelog_runtime::{AppendBuffer, BLOCK};

use super::LogState;
use crate::canary::{Canary, is_planted};
use crate::observer::{self, ObservedEvent};
use crate::partition::Gaps;
use crate::partition::tail::Chunk;
use crate::producers::{Producers, RebuiltProducers};
use crate::segments::Segment;
use crate::transactions::Aborted;

/// Where the log will end after a truncation.
pub(crate) struct TruncationPoint {
    pub(crate) segment: Rc<Segment>,
    pub(crate) position: u64,
    pub(crate) next_offset: Offset,
    pub(crate) place: TruncationLocation,
}

pub(crate) enum TruncationLocation {
    /// In the tail. The earlier bytes stay in memory, because the segment may not have them yet.
    /// `begun` is the new partial last block, in case the cache evicts it meanwhile.
    InMemory { cursor: u64, begun: Vec<u8> },
    /// In the segment file, which holds all earlier bytes. `begun` is the new partial last block.
    InFile { begun: Vec<u8> },
}

impl LogState {
    /// The truncation point for offset `to`, if the tail holds it.
    pub(crate) fn find_truncation_point(&self, to: Offset) -> Option<TruncationPoint> {
        self.tail
            .batch_from(to)
            .filter(|it| it.previous_end_offset() <= to)?;
        self.truncation_point_in_tail(to)
    }

    /// The truncation point before the tail's first batch that ends after `to`.
    pub(crate) fn truncation_point_in_tail(&self, to: Offset) -> Option<TruncationPoint> {
        let tail = &self.tail;
        let batch = tail.batch_from(to)?;
        let (segment, position) = tail.place_of(batch)?;
        let begun = tail.slices(batch.start - position % BLOCK as u64, batch.start);
        Some(TruncationPoint {
            segment: Rc::clone(segment),
            position,
            next_offset: batch.base_offset.min(to),
            place: TruncationLocation::InMemory {
                cursor: batch.start,
                begun: begun.flat_map(|bytes| bytes.to_vec()).collect(),
            },
        })
    }

    /// Truncates the in-memory state and returns the removed segments. No write may be in flight.
    /// `buffer` receives the new partial last block; `aborted` holds the remaining transaction
    /// index entries of the new active segment.
    pub(crate) fn truncate_to(
        &mut self,
        point: &TruncationPoint,
        buffer: AppendBuffer,
        producers: RebuiltProducers,
        aborted: &[Aborted],
    ) -> Vec<Rc<Segment>> {
        observer::emit(|| ObservedEvent::Truncated);
        if !is_planted(Canary::ProducersNotTruncated) {
            self.producers.truncate_to(point.next_offset, producers);
        }
        self.may_have_transactions = true;
        let base = point.segment.base_offset();
        self.transactions
            .truncate_to(point.next_offset, base, point.segment.path(), aborted);
        match &point.place {
            TruncationLocation::InMemory { cursor, .. }
                if self.tail.chunk_at(*cursor).is_some() =>
            {
                self.tail.truncate_to(*cursor, buffer);
                self.backed_up_from = self.backed_up_from.min(*cursor);
            }
            TruncationLocation::InMemory { begun, .. } | TruncationLocation::InFile { begun } => {
                let block = point.position - begun.len() as u64;
                let chunk = Chunk::new(buffer, point.segment.clone(), block, self.tail.end());
                self.tail.reset(chunk, begun);
                self.backed_up_from = self.tail.end();
            }
        }
        if point.next_offset <= self.gaps.end {
            // The log may now end in a gap, and the next segment may start after it.
            self.gaps.allow_anywhere(point.next_offset);
        }
        self.truncations += 1;
        self.covering = None;
        self.revision += 1;
        self.counted_next = 0;
        self.positions
            .reset_end(self.tail.end(), point.next_offset, &point.segment);
        if point.next_offset < self.log_start() {
            // The log start offset was inside a batch that was removed.
            self.positions.reset_start(point.next_offset);
        }
        if !is_planted(Canary::HighWatermarkNotTruncated) {
            self.high_watermark = self.high_watermark.min(point.next_offset);
        }
        self.truncate_epochs_from(point.next_offset);
        point.segment.reopen_at(point.position);
        self.unfinished
            .retain(|segment| segment.base_offset() < base);
        let after = self.segments.split_off(&Offset::new(base.get() + 1));
        self.activate_last_segment();
        after.into_values().collect()
    }

    /// Drops all state beyond the log end offset, after an empty log has moved it.
    pub(crate) fn clear_after_end(&mut self) {
        let (end, active) = (self.log_end(), Rc::clone(self.active()));
        self.high_watermark = self.high_watermark.min(end);
        self.transactions.truncate_to(end, end, active.path(), &[]);
        self.tail.evict_all();
        self.tail.forget_batches_while(|_| true);
        self.truncate_epochs_from(end);
        self.truncations += 1;
        self.revision += 1;
    }

    /// Resets the log to an empty one that starts at its end offset. No write may be in flight.
    pub(crate) fn forget_all(&mut self) {
        self.clear_after_end();
        self.positions.reset_start(self.log_end());
        self.dropped_tombstones_end = Offset::ZERO;
        self.gaps = Gaps::default();
        self.change_epochs(Vec::clear);
        self.producers = Producers::default();
    }

    /// Gives an empty log the epochs and the encoded producers of the records before it.
    pub(crate) fn inherit(&mut self, epochs: Vec<(LeaderEpoch, Offset)>, producers: &[u8]) {
        self.change_epochs(|all| *all = epochs);
        self.may_have_transactions = true;
        self.producers = Producers::decode(producers, i64::MIN);
    }
}
