//! Ending a log earlier than it ended.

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

/// The end of a log that is to be cut back.
pub(crate) struct Cut {
    pub(crate) segment: Rc<Segment>,
    pub(crate) position: u64,
    pub(crate) next_offset: Offset,
    pub(crate) place: CutPlace,
}

pub(crate) enum CutPlace {
    /// In the tail, which keeps what is before it: the segment may not hold that yet.
    InMemory { cursor: u64 },
    /// In the segment, which holds all that is before it; `begun` are the bytes between the last
    /// block boundary and the cut.
    InFile { begun: Vec<u8> },
}

impl LogState {
    /// Where the log is cut to end at `to`, if the tail holds that.
    pub(crate) fn find_cut(&self, to: Offset) -> Option<Cut> {
        self.tail.batch_from(to).filter(|it| it.follows() <= to)?;
        self.cut_before_tail_from(to)
    }

    /// The cut before the first batch of the tail that ends behind `to`.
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

    /// Ends the log at `cut`, in memory, and returns the segments behind it. Nothing of the log is on its
    /// way. `buffer` takes the block that this leaves begun; `aborted` is what is left of the list of the
    /// segment that it ends in.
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
            // The log may end in a gap now, and its next segment begin behind that.
            self.gaps.allow_anywhere(cut.next_offset);
        }
        self.cuts += 1;
        self.covering = None;
        self.revision += 1;
        self.counted_next = 0;
        self.marks
            .end_anew(self.tail.end(), cut.next_offset, &cut.segment);
        if cut.next_offset < self.log_start() {
            // It lay within a batch, which has gone as a whole.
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

    /// A log without batches has moved its end, and forgets what it knew of offsets behind that.
    pub(crate) fn forget_behind_end(&mut self) {
        let (end, active) = (self.log_end(), Rc::clone(self.active()));
        self.high_watermark = self.high_watermark.min(end);
        self.transactions.cut_back(end, end, active.path(), &[]);
        self.tail.batches.clear();
        self.forget_epochs_from(end);
        self.cuts += 1;
        self.revision += 1;
    }

    /// The log starts where it ends, and knows nothing of what came before. Nothing of it is on its way.
    pub(crate) fn forget_all(&mut self) {
        self.forget_behind_end();
        self.marks.start_anew(self.log_end());
        self.dropped_tombstones_end = Offset::ZERO;
        self.gaps = Gaps::default();
        self.epochs.clear();
        self.producers = Producers::default();
    }
}
