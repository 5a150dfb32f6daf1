//! Looking in a log for what a cut takes from the memory of its producers: all their remembered runs, or the
//! marker of a transaction, which is open again then.
//!
//! What the log keeps of them lies before the cut, usually not far: the segments are read backwards
//! from there, until each was found or the log begins. A cut is rare, and its cost is that of the
//! records read.

use std::collections::BTreeSet;

use corelog_protocol::{Offset, ProducerId};

use crate::log::ReadError;
use crate::log::partition::PartitionLog;
use crate::log::producers::{BeforeCut, Producers};
use crate::runtime::unix_millis;

type Ids = BTreeSet<ProducerId>;

impl PartitionLog {
    /// What the log would keep of the producers whom its memory cannot take back to `end`, where a batch
    /// begins.
    pub(super) async fn producers_before_cut(&self, end: Offset) -> Result<BeforeCut, ReadError> {
        let in_transactions = self.in_transactions_from(end).await?;
        let since = self.last_transactions_since(&in_transactions, end).await?;
        let mut found = self.producers_within(since, end, &in_transactions).await?;
        let emptied = self.state().producers().emptied_by_cut(end);
        let mut missing = &Ids::from_iter(emptied) - &in_transactions;
        // Of the others, the batches in the last segment that holds any.
        for segment in self.segments().iter().rev() {
            if missing.is_empty() {
                break;
            }
            let (from, until) = (segment.base_offset, segment.end_offset.min(end));
            let here = self.producers_within(from, until, &missing).await?;
            for producer in here.into_producers() {
                missing.remove(&producer.id());
                found.insert(producer);
            }
        }
        Ok(BeforeCut {
            found,
            in_transactions,
        })
    }

    /// Who has a batch or a marker of a transaction at `from` or behind it.
    async fn in_transactions_from(&self, from: Offset) -> Result<Ids, ReadError> {
        let until = self.state().transactions().end();
        let mut ids = Ids::new();
        let read = self.each_batch(from, until, |batch, _| {
            ids.extend(batch.producer_id().filter(|_| batch.is_transactional()));
        });
        read.await?;
        Ok(ids)
    }

    /// From where on the batches below `end` tell what these producers were there: each has a marker behind
    /// it, which whatever is open follows, and records, which its sequences go on from.
    async fn last_transactions_since(&self, ids: &Ids, end: Offset) -> Result<Offset, ReadError> {
        let (mut without_marker, mut without_records) = (ids.clone(), ids.clone());
        let mut since = end;
        for segment in self.segments().iter().rev() {
            if without_marker.is_empty() && without_records.is_empty() {
                break;
            }
            let until = segment.end_offset.min(end);
            since = segment.base_offset.min(end);
            let read = self.each_batch(since, until, |batch, _| {
                let without = match batch.is_control() {
                    true => &mut without_marker,
                    false => &mut without_records,
                };
                if let Some(id) = batch.producer_id() {
                    without.remove(&id);
                }
            });
            read.await?;
        }
        Ok(since)
    }

    async fn producers_within(
        &self,
        from: Offset,
        until: Offset,
        wanted: &Ids,
    ) -> Result<Producers, ReadError> {
        let now = unix_millis();
        let mut found = Producers::default();
        let read = self.each_batch(from, until, |batch, marker| {
            if batch.producer_id().is_some_and(|id| wanted.contains(&id)) {
                found.note_on_disk(batch.header(), marker, now);
            }
        });
        read.await?;
        Ok(found)
    }
}
