//! Hides the empty batches that compaction leaves from consumers.
//!
//! Replicas need them for leader epochs and producer state. A consumer needs only one that ends what
//! it may read, to advance to that end. kafka-go panics at two in a row, and goes back to offset 1
//! after a response that has no other batch.

use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::record::BATCH_HEADER_BYTES;
use corelog_protocol::{IsolationLevel, Offset};
use corelog_runtime::{Instant, yield_now};

use super::{LogSlice, ReadBatches, ReadLimits};
use crate::ReadError;
use crate::partition::BatchPrefix;
use crate::partition::PartitionLog;

impl PartitionLog {
    /// Like [`PartitionLog::read_portion`] or [`PartitionLog::read_committed`], but omits empty
    /// batches, except one that ends at `until`. Returns nothing if it still waits for memory at
    /// `deadline`.
    #[doc(hidden)]
    pub async fn read_for_consumer(
        &self,
        limits: ReadLimits,
        mut from: Offset,
        until: Offset,
        isolation: IsolationLevel,
        deadline: Option<Instant>,
    ) -> Result<(ReadBatches, Vec<AbortedTransaction>), ReadError> {
        loop {
            let (mut read, mut aborted) = match isolation {
                IsolationLevel::ReadCommitted => {
                    self.read_committed_with_deadline(limits, from, until, deadline)
                        .await?
                }
                IsolationLevel::ReadUncommitted => {
                    let read = self.read_with_deadline(limits, from, until, deadline);
                    (read.await?, Vec::new())
                }
            };
            if !read.has_empty_batch {
                return Ok((read, aborted));
            }
            from = read.next_offset;
            read.remove_empty_batches(until);
            if !read.is_empty() {
                aborted.retain(|it| it.first_offset < read.next_offset);
                return Ok((read, aborted));
            }
            drop(read);
            yield_now().await;
        }
    }
}

impl ReadBatches {
    /// Splits the slices around the empty batches, without a copy.
    pub(super) fn remove_empty_batches(&mut self, until: Offset) {
        let slices = std::mem::take(&mut self.slices);
        let reaches_end = self.next_offset >= until;
        // What is left of the current batch, which may span slices.
        let (mut left, mut is_kept) = (0, true);
        let mut unvisited = self.bytes;
        for (index, slice) in slices.iter().enumerate() {
            let (mut kept_from, mut at) = (0, 0);
            while at < slice.len() {
                if left == 0 {
                    let batch = BatchPrefix::in_slices(&slices[index..], at);
                    let batch = batch.expect("a read returns whole, checked batches");
                    (left, unvisited) = (batch.size, unvisited - batch.size);
                    is_kept = batch.size > BATCH_HEADER_BYTES || (reaches_end && unvisited == 0);
                    match is_kept {
                        true => self.next_offset = Offset::new(batch.last_offset + 1),
                        false => self.bytes -= batch.size,
                    }
                }
                let here = left.min(slice.len() - at);
                if !is_kept {
                    self.slices.extend(part_of(slice, kept_from, at));
                    kept_from = at + here;
                }
                (at, left) = (at + here, left - here);
            }
            self.slices.extend(part_of(slice, kept_from, at));
        }
    }
}

fn part_of(slice: &LogSlice, start: usize, end: usize) -> Option<LogSlice> {
    (start < end).then(|| match slice {
        LogSlice::Memory(slice) => LogSlice::Memory(slice.slice(start..end)),
        LogSlice::Disk(buffer) => LogSlice::Disk(buffer.slice(start..end)),
    })
}
