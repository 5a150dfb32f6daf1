//! Tracks each producer's last batch, whose header compaction must retain.
//!
//! Rebuilding producer state from the log needs each producer's epoch and last sequence. Its last
//! data batch has both. If a marker bumped the epoch and no data followed, that marker is retained
//! instead. Nothing is retained for expired producers.

use std::collections::HashMap;

use corelog_protocol::record::BatchView;
use corelog_protocol::{Offset, ProducerEpoch, ProducerId};

/// For each known producer: its epoch, and the offset from which its batches of that epoch are
/// retained.
#[derive(Default)]
pub(super) struct LastBatches(HashMap<ProducerId, (ProducerEpoch, Offset)>);

impl LastBatches {
    /// Adds a producer with the offset of its last record in its epoch. A record at or after `end`
    /// may still be truncated, and is ignored.
    pub(super) fn remember(
        &mut self,
        (id, epoch): (ProducerId, ProducerEpoch),
        last_record: Option<Offset>,
        end: Offset,
    ) {
        let from = last_record.filter(|last| *last < end);
        self.0.insert(id, (epoch, from.unwrap_or(Offset::ZERO)));
    }

    /// Observes a batch of the dirty section, which supersedes its producer's earlier batches.
    pub(super) fn scan_batch(&mut self, batch: &BatchView<'_>) {
        if let Some((epoch, from)) = batch.producer_id().and_then(|id| self.0.get_mut(&id))
            && batch.producer_epoch() == Some(*epoch)
            && !batch.is_control()
        {
            *from = batch.last_offset().max(*from);
        }
    }

    /// Whether the header of this batch or marker must be retained.
    pub(super) fn includes(&self, batch: &BatchView<'_>) -> bool {
        let remembered = batch.producer_id().and_then(|id| self.0.get(&id));
        remembered.is_some_and(|&(epoch, from)| {
            batch.producer_epoch() == Some(epoch) && batch.last_offset() >= from
        })
    }
}
