//! Reading for those who must not see aborted records: the bytes, and which transactions among them were
//! aborted.

use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_protocol::native::AbortedTransaction;

use super::{Portion, ReadBatches};
use crate::ReadError;
use crate::partition::PartitionLog;
use crate::transactions::{Aborted, AbortedList};

impl PartitionLog {
    /// As [`PartitionLog::read_portion`], with the aborted transactions that have something in what was
    /// read, in the order of their markers. No transaction may be open below `until`.
    ///
    /// Both are of one state of the log: a segment that replaces another has no list, and bytes of the old
    /// one must not go out without theirs.
    pub async fn read_committed(
        &self,
        portion: Portion,
        from: Offset,
        until: Offset,
    ) -> Result<(ReadBatches, Vec<AbortedTransaction>), ReadError> {
        loop {
            let losses = self.state().transactions().losses();
            let read = self.read_portion(portion, from, until).await?;
            let aborted = match read.is_empty() {
                true => Vec::new(),
                false => self.aborted_within(from, read.next_offset).await?,
            };
            if self.state().transactions().losses() == losses {
                let told = |it: &Aborted| AbortedTransaction {
                    producer_id: it.producer_id,
                    first_offset: it.first_offset,
                };
                return Ok((read, aborted.iter().map(told).collect()));
            }
        }
    }

    /// The aborted transactions that begin below `until` and whose markers lie at `from` or behind it,
    /// however far, in the order of the markers.
    ///
    /// # Errors
    /// A list is wrong, and the batches that it is made of cannot be read.
    pub(crate) async fn aborted_within(
        &self,
        from: Offset,
        until: Offset,
    ) -> Result<Vec<Aborted>, ReadError> {
        loop {
            let (losses, lists) = {
                let state = self.state();
                let transactions = state.transactions();
                (transactions.losses(), transactions.lists_for(from, until))
            };
            let mut aborted = Vec::new();
            for list in &lists {
                self.collect(list, from, until, &mut aborted).await?;
            }
            if self.state().transactions().losses() == losses {
                return Ok(aborted);
            }
        }
    }

    async fn collect(
        &self,
        list: &Rc<AbortedList>,
        from: Offset,
        until: Offset,
        into: &mut Vec<Aborted>,
    ) -> Result<(), ReadError> {
        if list.forgotten_from(from).is_some() {
            // Seldom, and every committed read would carry its size around.
            Box::pin(self.load_list(list)).await?;
        }
        list.collect(from, until, into);
        self.shard_segments.indexes.note_list(list);
        Ok(())
    }
}
