//! Iterates over a log's batches, to rebuild producer and transaction state.

use corelog_protocol::Offset;
use corelog_protocol::record::{BatchView, EndMarker, split_batches};

use super::{MemoryWait, ReadLimits, ReadPurpose};
use crate::ReadError;
use crate::partition::PartitionLog;

/// The limits of one read.
const PORTION: ReadLimits = ReadLimits {
    room: MemoryWait::Awaited,
    min_bytes: 0,
    max_bytes: 1 << 20,
    may_exceed: true,
};

impl PartitionLog {
    /// Calls `look` with each batch in `from..until` and its marker, if any. Takes no fetch permit,
    /// because a reader that holds one may be waiting for this scan.
    pub(crate) async fn each_batch(
        &self,
        from: Offset,
        until: Offset,
        mut look: impl FnMut(&BatchView<'_>, Option<&EndMarker>),
    ) -> Result<(), ReadError> {
        let mut at = from;
        loop {
            at = at.max(self.log_start_offset());
            if at >= until.min(self.log_end_offset()) {
                return Ok(());
            }
            let bytes = match self
                .read_pieces(at, until, &PORTION, usize::MAX, None, ReadPurpose::Broker)
                .await
            {
                Err(ReadError::OutOfRange { .. }) => continue,
                read => read?.to_bytes(),
            };
            if bytes.is_empty() {
                return Ok(()); // compaction left a gap up to the end
            }
            for batch in split_batches(&bytes) {
                let batch = batch.map_err(|error| ReadError::Corrupt {
                    path: self.dir().to_owned(),
                    position: 0,
                    reason: format!("at offset {at}: {error}"),
                })?;
                at = batch.next_offset();
                look(&batch, EndMarker::of(&batch).as_ref());
            }
        }
    }
}
