//! Batches that a leader cannot store as they came: their topic names another codec, or their producer left
//! the largest timestamp out, by which records are found.

use corelog_protocol::record::{BatchView, patch_max_timestamp, recompress, split_batches};
use corelog_protocol::{Compression, ErrorCode, Timestamp, TimestampType};
use corelog_types::Refusal;

use super::append_rules::{AppendRules, refuse_batch};

/// What a topic's batches are compressed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Codec {
    pub(crate) compression: Compression,
    /// How hard it tries, in its own numbers.
    pub(crate) level: Option<i32>,
}

/// What batches need before they are stored, the dearest last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rewriting {
    /// They are stored as they came.
    None,
    /// The largest timestamp, from records that lie open.
    Quick,
    /// Compressing, decompressing or both.
    Slow,
}

impl AppendRules {
    pub(super) fn rewriting(&self, batch: &BatchView<'_>) -> Rewriting {
        let compression = batch.compression();
        let has_other_codec = self
            .codec
            .is_some_and(|codec| Some(codec.compression) != compression);
        match (has_other_codec, self.lacks_max_timestamp(batch)) {
            (false, false) => Rewriting::None,
            (false, true) if compression == Some(Compression::None) => Rewriting::Quick,
            _ => Rewriting::Slow,
        }
    }

    /// The time of the append takes its place, where that counts.
    fn lacks_max_timestamp(&self, batch: &BatchView<'_>) -> bool {
        self.timestamp_type == TimestampType::CreateTime && !batch.has_max_timestamp()
    }

    /// Appends the batch to `out` as it is stored. It was checked before.
    pub(super) fn rewrite(
        &self,
        batch: &BatchView<'_>,
        now: Timestamp,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        let refuse = |reason: String| Refusal::new(ErrorCode::InvalidRecord, reason);
        let limit = self.max_decompressed_bytes;
        let start = out.len();
        match self.codec {
            Some(codec) if Some(codec.compression) != batch.compression() => {
                recompress(batch, codec.compression, codec.level, limit, out)
                    .map_err(|error| refuse(error.to_string()))?;
                self.check_size(out.len() - start)?;
            }
            _ => out.extend_from_slice(batch.bytes()),
        }
        if self.lacks_max_timestamp(batch) {
            let mut decompressed = Vec::new();
            let records = batch.records(&mut decompressed, limit);
            let mut largest = batch.base_timestamp();
            for record in records.map_err(|error| refuse(error.to_string()))? {
                let record = record.map_err(|error| refuse(error.to_string()))?;
                largest = largest.max(record.timestamp);
            }
            self.check_timestamp(largest, now)?;
            patch_max_timestamp(&mut out[start..], largest);
        }
        Ok(())
    }
}

/// The batches of a produce as they are stored.
pub(super) fn rewritten(
    rules: &AppendRules,
    batches: &[u8],
    now: Timestamp,
    most: usize,
) -> Result<Vec<u8>, Refusal> {
    let mut out = Vec::with_capacity(batches.len());
    for batch in split_batches(batches) {
        rules.rewrite(&batch.map_err(refuse_batch)?, now, &mut out)?;
        if out.len() > most.max(batches.len()) {
            return Err(Refusal::new(
                ErrorCode::MessageTooLarge,
                format!(
                    "the produce's batches take more than {most} bytes as the topic's compression.type \
                     has them: send smaller ones"
                ),
            ));
        }
    }
    Ok(out)
}
