//! Records, encoded as one batch, so that a crash takes all of a decision or nothing.

use bytes::Bytes;
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, Timestamp};
use corelog_runtime::unix_millis;
use corelog_types::Refusal;

use super::unwritable;

/// Bytes that a turn's batch mostly has.
const USUAL_BYTES: usize = 4 << 10;
/// A batch takes no further decision once it has so many bytes.
const FULL_BYTES: usize = 512 << 10;

pub(crate) struct Batch {
    builder: BatchBuilder,
    /// Of all its records: when the first was added.
    timestamp: Timestamp,
}

impl Batch {
    pub(crate) fn new() -> Self {
        Self {
            builder: BatchBuilder::new(Compression::None, USUAL_BYTES),
            timestamp: Timestamp::NONE,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.builder.size() >= FULL_BYTES
    }

    /// Adds a record; one without a value deletes what its key names.
    pub(crate) fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Refusal> {
        if self.builder.is_empty() {
            self.timestamp = Timestamp::new(unix_millis());
        }
        let appended = self.builder.append(self.timestamp, Some(key), value, &[]);
        appended.map(drop).map_err(unwritable)
    }

    /// The batch, unless there is nothing in it; then begins the next.
    pub(crate) fn take(&mut self) -> Option<Bytes> {
        (!self.builder.is_empty()).then(|| self.builder.finish(None))
    }
}
