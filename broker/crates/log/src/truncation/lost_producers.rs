//! Rebuilds the state of producers that lose all their retained runs in a truncation, or lose a
//! marker, which reopens its transaction.
//!
//! Segments are scanned backwards from the truncation point until each producer is found or the log
//! start is reached. The distance is usually short, and truncations are rare.

use std::collections::BTreeSet;

use corelog_collections::InsertAll;
use corelog_protocol::{Offset, ProducerId};
use corelog_runtime::unix_millis;

use crate::ReadError;
use crate::partition::PartitionLog;
use crate::producers::{Producer, Producers, RebuiltProducers};

type Ids = BTreeSet<ProducerId>;

impl PartitionLog {
    /// Rebuilds the state at the batch boundary `end` for producers whose in-memory state cannot be
    /// rolled back to it.
    pub(super) async fn producers_after_truncation(
        &self,
        end: Offset,
    ) -> Result<RebuiltProducers, ReadError> {
        let mut in_transactions = self.in_transactions_from(end).await?;
        let emptied = self.with_producers(|producers| {
            let emptied = Ids::from_iter(producers.emptied_by_truncation(end));
            let had_any =
                |it: &&Producer| it.open_since().is_some() || it.coordinator_epoch().is_some();
            let had_any = producers.iter().filter(had_any).map(Producer::id);
            in_transactions.extend(had_any.filter(|id| emptied.contains(id)));
            emptied
        });
        let since = self.last_transactions_since(&in_transactions, end).await?;
        let (mut found, _) = self.producers_within(since, end, &in_transactions).await?;
        // For non-transactional producers, the last segment with one of their batches is enough.
        let mut missing: Ids = emptied.difference(&in_transactions).copied().insert_all();
        for segment in self.segments().iter().rev() {
            if missing.is_empty() {
                break;
            }
            let (from, until) = (segment.base_offset, segment.end_offset.min(end));
            let (here, seen) = self.producers_within(from, until, &missing).await?;
            missing = missing.difference(&seen).copied().insert_all();
            here.into_producers().for_each(|it| found.insert(it));
        }
        Ok(RebuiltProducers {
            found,
            in_transactions,
        })
    }

    /// The producers with a transactional batch or marker at or after `from`.
    async fn in_transactions_from(&self, from: Offset) -> Result<Ids, ReadError> {
        let until = self.state().transactions().end();
        let mut ids = Ids::new();
        let read = self.each_batch(from, until, |batch, _| {
            ids.extend(batch.producer_id().filter(|_| batch.is_transactional()));
        });
        read.await?;
        Ok(ids)
    }

    /// The offset from which to replay to get these producers' state at `end`. The range must
    /// include a marker of each, to find its open transaction, and a data batch, to find its
    /// sequence.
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

    /// Replays `from..until` for the `wanted` producers. Returns their state and all ids seen,
    /// including those that a final marker removed.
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
                found.replay_batch(batch.header(), marker, now);
                seen.insert(id);
            }
        });
        read.await?;
        Ok((found, seen))
    }
}
