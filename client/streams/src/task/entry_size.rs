//! Keeps a store's entries within `max.request.size`, since each becomes a changelog record. A topic
//! that is read as a table may have [larger rows](crate::topology::StoreSpec::max_entry_bytes).
//!
//! A key, or a value that is stored as it arrives, is checked then, so that a handler can skip it.
//! An aggregate changes in place and cannot be taken back: one that has outgrown the limit fails the
//! commit.

use corelog_client::ProducerRecord;

use super::context::Environment;
use super::{Context, Flow, Output};
use crate::codec::escaped_length;
use crate::topology::Layout;
use crate::working_set::WorkingSet;
use crate::{BoxError, Key, StateError, TaskErrorKind};

/// At least what a batch and the expiry header add to a stored key and value.
const BATCH_OVERHEAD: usize = 128;
/// At least what a store adds to a key and a value, with room for a count.
const ENTRY_OVERHEAD: usize = 64;
/// Measuring takes an encoding, which is spared where the input is this many times below the limit.
const UNMEASURED_RATIO: usize = 64;
const SHOWN_KEY_BYTES: usize = 100;

impl Context<'_> {
    /// Whether a record is too large for a changelog, and the handler has dropped it.
    #[inline]
    pub(crate) fn drops_oversized(
        &mut self,
        key: &impl Key,
        value_bytes: impl FnOnce() -> Result<usize, StateError>,
    ) -> Flow<bool> {
        self.drops_above(self.environment.settings.max_record_bytes, key, value_bytes)
    }

    /// The same for a store with a limit of its own.
    #[inline]
    pub(crate) fn drops_above(
        &mut self,
        limit: usize,
        key: &impl Key,
        value_bytes: impl FnOnce() -> Result<usize, StateError>,
    ) -> Flow<bool> {
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let input_bytes = self.input.map(|it| length(it.key) + length(it.value));
        if input_bytes.is_some_and(|it| it < limit / UNMEASURED_RATIO) {
            return Ok(false);
        }
        let buffer = &mut self.environment.buffer;
        buffer.clear();
        // The store reports a key that cannot be encoded.
        let key_bytes = key.encode(buffer).map_or(0, |()| escaped_length(buffer));
        let bytes = BATCH_OVERHEAD + ENTRY_OVERHEAD + key_bytes + value_bytes()?;
        if bytes > limit {
            let cause = format!(
                "its changelog record needs {bytes} bytes, and the limit is {limit}; raise max.request.size"
            );
            self.reject(TaskErrorKind::Encode, cause.into())?;
        }
        Ok(bytes > limit)
    }
}

impl Environment {
    /// Hands a store's changes to `output`. Fails if one is too large for its changelog.
    pub(super) fn write_changes(
        &self,
        store: usize,
        set: &mut dyn WorkingSet,
        output: &mut dyn Output,
    ) -> Result<(), StateError> {
        let spec = &self.topology.stores()[store];
        let limit = spec.max_entry_bytes(self.settings.max_record_bytes);
        let mut measured = MeasuredOutput {
            output,
            limit,
            oversized: None,
        };
        set.write_changes(&mut measured)?;
        let Some((key, bytes)) = measured.oversized else {
            return Ok(());
        };
        let cause = format!(
            "the entry of key {} in partition {} needs {bytes} bytes, and max.request.size is \
             {limit}; raise that setting, or keep less for each key",
            shown_key(spec.layout, &key),
            self.partition,
        );
        Err(StateError {
            store: spec.name.as_str().into(),
            cause: BoxError::from(cause).into(),
        })
    }
}

struct MeasuredOutput<'a> {
    output: &'a mut dyn Output,
    limit: usize,
    /// The stored key and the size of an entry above the limit.
    oversized: Option<(Vec<u8>, usize)>,
}

impl Output for MeasuredOutput<'_> {
    fn send(&mut self, record: &ProducerRecord<'_>) {
        self.output.send(record);
    }

    fn is_full(&self) -> bool {
        self.output.is_full()
    }

    fn change(&mut self, store: usize, key: &[u8], value: Option<&[u8]>) {
        match BATCH_OVERHEAD + key.len() + value.map_or(0, <[u8]>::len) {
            bytes if bytes > self.limit => self.oversized = Some((key.to_vec(), bytes)),
            _ => self.output.change(store, key, value),
        }
    }
}

fn shown_key(layout: Layout, stored: &[u8]) -> String {
    let key = layout.key_of(stored).unwrap_or(stored.into());
    let (shown, rest) = key.split_at(key.len().min(SHOWN_KEY_BYTES));
    let ellipsis = if rest.is_empty() { "" } else { "..." };
    format!("\"{}{ellipsis}\"", shown.escape_ascii())
}
