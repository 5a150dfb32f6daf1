//! Finds the transactions whose markers the source deleted before they were copied. No I/O.
//!
//! In such a gap, the target aborts the mirror's open transactions, whose records are deleted too.
//! Each marker takes an offset, so a short gap has no room for all. But the gap also held at most
//! one of the source's markers at each offset, so the other transactions end after it. The copier
//! reads ahead without appending, rules out each producer that it meets, and aborts the rest once
//! they fit.

use bytes::Bytes;
use corelog_client::{LeaderEpoch, Offset, ProducerId, Timestamp};
use corelog_protocol::record::{BatchView, EndMarker, patch_base_offset};
use corelog_protocol::{ProducerEpoch, TransactionOutcome};

use crate::mirror::problem::COPY_ANEW;

/// The producer of a transaction that is open in the mirror.
pub(super) type OpenTransaction = (ProducerId, ProducerEpoch);

pub(super) struct MarkerSearch {
    /// Where the source is read next.
    pub(super) offset: Offset,
    gap_start: Offset,
    pub(super) gap_end: Offset,
    candidates: Vec<OpenTransaction>,
}

impl MarkerSearch {
    pub(super) fn new(
        mirror_end: Offset,
        source_start: Offset,
        open: Vec<OpenTransaction>,
    ) -> Self {
        Self {
            offset: source_start,
            gap_start: mirror_end,
            gap_end: source_start,
            candidates: open,
        }
    }

    /// Takes the next batch's base offset. The source's log start may lie inside its first batch.
    pub(super) fn narrow(&mut self, base_offset: Offset) {
        self.gap_end = self.gap_end.min(base_offset).max(self.gap_start);
    }

    /// Whether the gap is empty, or has an offset for each candidate's marker.
    pub(super) fn is_done(&self) -> bool {
        let room = self.gap_end.distance_from(self.gap_start);
        room == 0 || room >= self.candidates.len() as i64
    }

    pub(super) fn pass(&mut self, batch: &BatchView<'_>) {
        self.offset = batch.next_offset();
        // Even if this is a later transaction, its marker also ends the one in the mirror.
        if batch.is_transactional() {
            self.candidates
                .retain(|it| Some(it.0) != batch.producer_id());
        }
    }

    /// The abort markers, which fill the gap once [`pass`](Self::pass) has ended the search.
    pub(super) fn markers(&self) -> Bytes {
        let mut batches = Vec::new();
        for (offset, &(producer_id, producer_epoch)) in
            (self.gap_start.get()..).zip(&self.candidates)
        {
            let marker = EndMarker {
                producer_id,
                producer_epoch,
                outcome: TransactionOutcome::Abort,
                coordinator_epoch: LeaderEpoch::to_sentinel(None),
            };
            let start = batches.len();
            batches.extend_from_slice(&marker.batch(Timestamp::NONE));
            patch_base_offset(
                &mut batches[start..],
                Offset::new(offset),
                LeaderEpoch::default(),
            );
        }
        batches.into()
    }

    /// Why nothing is copied although the search has reached the source's end.
    pub(super) fn obstacle(&self) -> String {
        format!(
            "the source deleted offsets that may have held a transaction's marker, so copying waits \
             for the transactions that were open at offset {}; if the source has none, copy the \
             topic anew: {COPY_ANEW}",
            self.gap_start
        )
    }
}
