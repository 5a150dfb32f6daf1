//! Which batches say where their producer stands, so that their headers stay.
//!
//! Whoever builds a log's producers from its batches needs the epoch and the last sequence of each.
//! The last batch of records says both. In an epoch without records, which a marker began, that
//! marker says all there is. Of a producer that the log has forgotten nothing needs to stay.

use std::collections::HashMap;

use corelog_protocol::record::BatchView;
use corelog_protocol::{Offset, ProducerEpoch, ProducerId};

/// For each producer that the log remembers: its epoch, and the offset from which its batches of that
/// epoch stay.
#[derive(Default)]
pub(super) struct LastBatches(HashMap<ProducerId, (ProducerEpoch, Offset)>);

impl LastBatches {
    /// Takes a remembered producer, with the offset of its last record in its epoch. A record at
    /// `end` or behind may still be cut off, and does not count.
    pub(super) fn remember(
        &mut self,
        (id, epoch): (ProducerId, ProducerEpoch),
        last_record: Option<Offset>,
        end: Offset,
    ) {
        let from = last_record.filter(|last| *last < end);
        self.0.insert(id, (epoch, from.unwrap_or(Offset::ZERO)));
    }

    /// A batch of the dirty section goes by: the earlier ones of its producer are not the last.
    pub(super) fn note(&mut self, batch: &BatchView<'_>) {
        if let Some((epoch, from)) = batch.producer_id().and_then(|id| self.0.get_mut(&id))
            && batch.producer_epoch() == Some(*epoch)
            && !batch.is_control()
        {
            *from = batch.last_offset().max(*from);
        }
    }

    /// Whether the header of this batch or marker has to stay.
    pub(super) fn includes(&self, batch: &BatchView<'_>) -> bool {
        let remembered = batch.producer_id().and_then(|id| self.0.get(&id));
        remembered.is_some_and(|&(epoch, from)| {
            batch.producer_epoch() == Some(epoch) && batch.last_offset() >= from
        })
    }
}
