//! The reads of tiered storage: batches for an upload, and searches in downloaded ones.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use corelog_log_scheduler::IoClass;
use corelog_protocol::record::split_batches;
use corelog_protocol::{Offset, Timestamp};
use corelog_runtime::spawn;
use futures_util::future::LocalBoxFuture;

use super::LogSlice;
use super::timestamps::first_record_at;
use crate::ReadError;
use crate::partition::PartitionLog;
use crate::transactions::Aborted;

/// The size of one read, unless a single batch is larger.
const READ_BYTES: usize = 1 << 20;

#[doc(hidden)]
impl PartitionLog {
    /// Reads the first batches of `offsets`, at the pace of the disk scheduler. `backlog` shortens
    /// the wait, and at 1 there is none.
    pub fn read_for_upload(
        &self,
        offsets: Range<Offset>,
        backlog: f64,
    ) -> LocalBoxFuture<'_, Result<Bytes, ReadError>> {
        Box::pin(async move {
            let disk = &self.resources.disk;
            let step = disk.step(READ_BYTES);
            let end = self.end_of_upload(offsets.start, offsets.end);
            let read = self.read(offsets.start, end, step).await?;
            if end < offsets.end && read.is_empty() {
                return Err(self.withheld_at(end));
            }
            let is_from_disk = matches!(read.slices.first(), Some(LogSlice::Disk(_)));
            let bytes = read.to_bytes();
            drop(read);
            // An urgent read would otherwise queue behind the paced ones of other partitions.
            if is_from_disk && backlog < 1.0 {
                let is_over = || self.is_going_away();
                disk.admit(IoClass::Upload, bytes.len() as u64, backlog, is_over)
                    .await;
            }
            Ok(bytes)
        })
    }

    /// Changes when aborted transactions are forgotten, as by a compaction. Batches that were read
    /// before may then lack theirs.
    pub fn aborted_revision(&self) -> u64 {
        self.state().transactions().invalidations()
    }

    /// The aborted transactions that overlap `offsets`, wherever their markers lie. No transaction
    /// may be open there.
    pub fn aborted_for_upload(
        &self,
        offsets: Range<Offset>,
    ) -> LocalBoxFuture<'_, Result<Vec<Aborted>, ReadError>> {
        Box::pin(async move { self.aborted_within(offsets.start, offsets.end).await })
    }

    /// The first record from `from` on that has `timestamp` or a later one, in checked `batches`.
    pub fn find_timestamp_in<'a>(
        &'a self,
        batches: &'a Bytes,
        timestamp: Timestamp,
        from: Offset,
    ) -> LocalBoxFuture<'a, Option<(Timestamp, Offset)>> {
        Box::pin(async move {
            for batch in split_batches(batches).map_while(Result::ok) {
                if batch.next_offset() <= from || batch.max_timestamp() < timestamp {
                    continue;
                }
                let (resources, batch) =
                    (Rc::clone(&self.resources), batches.slice_ref(batch.bytes()));
                // A task, because produces wait for the scanner, and the caller may stop polling.
                let found = spawn(first_record_at(resources, batch, timestamp, from)).await;
                if found.is_some() {
                    return found;
                }
            }
            None
        })
    }
}
