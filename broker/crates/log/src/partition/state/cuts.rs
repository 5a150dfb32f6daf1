//! The state changes of a truncation.

use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::AppendBuffer;

use super::LogState;
use crate::canary::{Canary, is_planted};
use crate::partition::Gaps;
use crate::partition::tail::Chunk;
use crate::producers::{BeforeCut, Producers};
use crate::segments::Segment;
use crate::transactions::Aborted;
use crate::witness::{self, Sight};

/// Where the log will end after a truncation.
pub(crate) struct Cut {
    pub(crate) segment: Rc<Segment>,
    pub(crate) position: u64,
    pub(crate) next_offset: Offset,
    pub(crate) place: CutPlace,
}

pub(crate) enum CutPlace {
    /// In the tail. The earlier bytes stay in memory, because the segment may not have them yet.
    InMemory { cursor: u64 },
    /// In the segment file, which holds all earlier bytes. `begun` is the new partial last block.
    InFile { begun: Vec<u8> },
}

impl LogState {
    /// The truncation point for offset `to`, if the tail holds it.
    pub(crate) fn find_cut(&self, to: Offset) -> Option<Cut> {
        self.tail.batch_from(to).filter(|it| it.follows() <= to)?;
        self.cut_before_tail_from(to)
    }

    /// The truncation point before the tail's first batch that ends after `to`.
    pub(crate) fn cut_before_tail_from(&self, to: Offset) -> Option<Cut> {
        let tail = &self.tail;
        let batch = tail.batch_from(to)?;
        let (segment, position) = tail.place_of(batch)?;
        Some(Cut {
            segment: Rc::clone(segment),
            position,
            next_offset: batch.base_offset.min(to),
            place: CutPlace::InMemory {
                cursor: batch.start,
            },
        })
    }

    /// Truncates the in-memory state and returns the removed segments. No write may be in flight.
    /// `buffer` receives the new partial last block; `aborted` holds the remaining transaction
    /// index entries of the new active segment.
    pub(crate) fn cut_back(
        &mut self,
        cut: &Cut,
        buffer: AppendBuffer,
        producers: BeforeCut,
        aborted: &[Aborted],
    ) -> Vec<Rc<Segment>> {
        witness::show(|| Sight::Cut);
        if !is_planted(Canary::ProducersNotCut) {
            self.producers.cut_back(cut.next_offset, producers);
        }
        let base = cut.segment.base_offset();
        self.transactions
            .cut_back(cut.next_offset, base, cut.segment.path(), aborted);
        match &cut.place {
            CutPlace::InMemory { cursor } => {
                self.tail.cut_back(*cursor, buffer);
                self.covered_from = self.covered_from.min(*cursor);
            }
            CutPlace::InFile { begun } => {
                let block = cut.position - begun.len() as u64;
                let chunk = Chunk::new(buffer, cut.segment.clone(), block, self.tail.end());
                self.tail.begin_anew(chunk, begun);
                self.covered_from = self.tail.end();
            }
        }
        if cut.next_offset <= self.gaps.end {
            // The log may now end in a gap, and the next segment may start after it.
            self.gaps.allow_anywhere(cut.next_offset);
        }
        self.cuts += 1;
        self.covering = None;
        self.revision += 1;
        self.counted_next = 0;
        self.marks
            .end_anew(self.tail.end(), cut.next_offset, &cut.segment);
        if cut.next_offset < self.log_start() {
            // The log start offset was inside a batch that was removed.
            self.marks.start_anew(cut.next_offset);
        }
        if !is_planted(Canary::HighWatermarkNotCut) {
            self.high_watermark = self.high_watermark.min(cut.next_offset);
        }
        self.forget_epochs_from(cut.next_offset);
        cut.segment.reopen_at(cut.position);
        self.unfinished
            .retain(|segment| segment.base_offset() < base);
        let behind = self.segments.split_off(&Offset::new(base.get() + 1));
        behind.into_values().collect()
    }

    /// Drops all state beyond the log end offset, after an empty log has moved it.
    pub(crate) fn forget_behind_end(&mut self) {
        let (end, active) = (self.log_end(), Rc::clone(self.active()));
        self.high_watermark = self.high_watermark.min(end);
        self.transactions.cut_back(end, end, active.path(), &[]);
        self.tail.batches.clear();
        self.forget_epochs_from(end);
        self.cuts += 1;
        self.revision += 1;
    }

    /// Resets the log to an empty one that starts at its end offset. No write may be in flight.
    pub(crate) fn forget_all(&mut self) {
        self.forget_behind_end();
        self.marks.start_anew(self.log_end());
        self.dropped_tombstones_end = Offset::ZERO;
        self.gaps = Gaps::default();
        self.epochs.clear();
        self.producers = Producers::default();
    }
}
