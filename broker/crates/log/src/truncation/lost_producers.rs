//! Looking in a log for what a cut takes from the memory of its producers: all their remembered runs, or the
//! marker of a transaction, which is open again then.
//!
//! What the log keeps of them lies before the cut, usually not far: the segments are read backwards
//! from there, until each was found or the log begins. A cut is rare, and its cost is that of the
//! records read.

use std::collections::BTreeSet;

use corelog_protocol::{Offset, ProducerId};
use corelog_runtime::unix_millis;

use crate::ReadError;
use crate::partition::PartitionLog;
use crate::producers::{BeforeCut, Producer, Producers};

type Ids = BTreeSet<ProducerId>;

impl PartitionLog {
    /// What the log would keep of the producers whom its memory cannot take back to `end`, where a batch
    /// begins.
    pub(super) async fn producers_before_cut(&self, end: Offset) -> Result<BeforeCut, ReadError> {
        let mut in_transactions = self.in_transactions_from(end).await?;
        let emptied = self.with_producers(|producers| {
            let emptied = Ids::from_iter(producers.emptied_by_cut(end));
            let had_any =
                |it: &&Producer| it.open_since().is_some() || it.coordinator_epoch().is_some();
            let had_any = producers.iter().filter(had_any).map(Producer::id);
            in_transactions.extend(had_any.filter(|id| emptied.contains(id)));
            emptied
        });
        let since = self.last_transactions_since(&in_transactions, end).await?;
        let (mut found, _) = self.producers_within(since, end, &in_transactions).await?;
        // Of the others, the batches in the last segment that holds any.
        let mut missing = &emptied - &in_transactions;
        for segment in self.segments().iter().rev() {
            if missing.is_empty() {
                break;
            }
            let (from, until) = (segment.base_offset, segment.end_offset.min(end));
            let (here, seen) = self.producers_within(from, until, &missing).await?;
            missing = &missing - &seen;
            here.into_producers().for_each(|it| found.insert(it));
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
                let without = match batch.base_sequence() {
                    _ if batch.is_control() => &mut without_marker,
                    Some(_) => &mut without_records,
                    None => return,
                };
                if let Some(id) = batch.producer_id() {
                    without.remove(&id);
                }
            });
            read.await?;
        }
        Ok(since)
    }

    /// What these batches tell of the wanted producers, and who has one among them: also one of whom its
    /// last marker leaves nothing.
    async fn producers_within(
        &self,
        from: Offset,
        until: Offset,
        wanted: &Ids,
    ) -> Result<(Producers, Ids), ReadError> {
        let now = unix_millis();
        let (mut found, mut seen) = (Producers::default(), Ids::new());
        let read = self.each_batch(from, until, |batch, marker| {
            if let Some(id) = batch.producer_id().filter(|id| wanted.contains(id)) {
                found.note_on_disk(batch.header(), marker, now);
                seen.insert(id);
            }
        });
        read.await?;
        Ok((found, seen))
    }
}
