//! Encodes a coordinator's records as one batch, so that each state change is atomic across a
//! crash.

use bytes::Bytes;
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, Timestamp};
use corelog_runtime::unix_millis;
use corelog_types::ApiError;

use super::encode_error;

/// Initial buffer capacity, enough for a typical batch.
const USUAL_BYTES: usize = 4 << 10;
/// At this size no further command is added to the batch.
const FULL_BYTES: usize = 512 << 10;

pub(crate) struct Batch {
    builder: BatchBuilder,
    /// The timestamp of all its records: when the first was added.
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

    /// Adds a record, or a tombstone if `value` is `None`.
    pub(crate) fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ApiError> {
        if self.builder.is_empty() {
            self.timestamp = Timestamp::new(unix_millis());
        }
        let appended = self.builder.append(self.timestamp, Some(key), value, &[]);
        appended.map(drop).map_err(encode_error)
    }

    /// Finishes the batch and starts a new one. Returns `None` if it is empty.
    pub(crate) fn take(&mut self) -> Option<Bytes> {
        (!self.builder.is_empty()).then(|| self.builder.finish(None))
    }
}
