//! `read_committed` reads: batches plus the aborted transactions that overlap them.

use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_protocol::native::AbortedTransaction;
use corelog_runtime::Instant;

use super::{ReadBatches, ReadLimits};
use crate::ReadError;
use crate::partition::PartitionLog;
use crate::transactions::{Aborted, TransactionIndex};

impl PartitionLog {
    /// Like [`PartitionLog::read_portion`], and also returns the overlapping aborted transactions
    /// in marker order. No transaction may be open below `until`.
    ///
    /// Retries if a transaction index is dropped concurrently, so that batches of a segment that
    /// compaction replaced are never returned without their aborted transactions.
    pub async fn read_committed(
        &self,
        portion: ReadLimits,
        from: Offset,
        until: Offset,
    ) -> Result<(ReadBatches, Vec<AbortedTransaction>), ReadError> {
        self.read_committed_with_deadline(portion, from, until, None)
            .await
    }

    /// See [`PartitionLog::read_with_deadline`].
    pub(super) async fn read_committed_with_deadline(
        &self,
        portion: ReadLimits,
        from: Offset,
        until: Offset,
        deadline: Option<Instant>,
    ) -> Result<(ReadBatches, Vec<AbortedTransaction>), ReadError> {
        loop {
            let invalidations = self.state().transactions().invalidations();
            let read = self
                .read_with_deadline(portion, from, until, deadline)
                .await?;
            let aborted = match read.is_empty() {
                true => Vec::new(),
                false => self.aborted_within(from, read.next_offset).await?,
            };
            if self.state().transactions().invalidations() == invalidations {
                let to_response = |it: &Aborted| AbortedTransaction {
                    producer_id: it.producer_id,
                    first_offset: it.first_offset,
                };
                return Ok((read, aborted.iter().map(to_response).collect()));
            }
        }
    }

    /// The aborted transactions that start below `until` and have their marker at or after `from`,
    /// in marker order.
    ///
    /// # Errors
    /// A transaction index is invalid and cannot be rebuilt.
    pub(crate) async fn aborted_within(
        &self,
        from: Offset,
        until: Offset,
    ) -> Result<Vec<Aborted>, ReadError> {
        loop {
            let (invalidations, lists) = {
                let state = self.state();
                let transactions = state.transactions();
                (
                    transactions.invalidations(),
                    transactions.txn_indexes_for(from, until),
                )
            };
            let mut aborted = Vec::new();
            for list in &lists {
                self.collect(list, from, until, &mut aborted).await?;
            }
            if self.state().transactions().invalidations() == invalidations {
                return Ok(aborted);
            }
        }
    }

    async fn collect(
        &self,
        list: &Rc<TransactionIndex>,
        from: Offset,
        until: Offset,
        into: &mut Vec<Aborted>,
    ) -> Result<(), ReadError> {
        if list.evicted_from(from).is_some() {
            self.load_txn_index(list).await?;
        }
        list.collect(from, until, into);
        self.shard_segments.indexes.touch_txn_index(list);
        Ok(())
    }
}
