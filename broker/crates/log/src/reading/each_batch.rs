//! Going over a log's batches for what they say of producers and transactions.

use corelog_protocol::Offset;
use corelog_protocol::record::{BatchView, EndMarker, split_batches};

use super::{Portion, Room};
use crate::ReadError;
use crate::partition::PartitionLog;

/// One read.
const PORTION: Portion = Portion {
    room: Room::Awaited,
    min_bytes: 0,
    max_bytes: 1 << 20,
    may_exceed: true,
};

impl PartitionLog {
    /// Looks at what the log has of the batches from `from` up to `until`, each with the marker that it
    /// holds. It borrows nothing of what is lent to readers: one who holds much of that may be waiting for
    /// this.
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
            let bytes = match self.read_pieces(at, until, &PORTION).await {
                Err(ReadError::OutOfRange { .. }) => continue,
                read => read?.to_bytes(),
            };
            if bytes.is_empty() {
                return Ok(()); // compaction left a gap up to the end
            }
            for batch in split_batches(&bytes) {
                let batch = batch.map_err(|error| ReadError::Corrupt {
                    path: self.folder().to_owned(),
                    position: 0,
                    reason: format!("at offset {at}: {error}"),
                })?;
                at = batch.next_offset();
                look(&batch, EndMarker::of(&batch).as_ref());
            }
        }
    }
}
