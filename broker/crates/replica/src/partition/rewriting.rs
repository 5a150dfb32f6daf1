//! Rewrites batches that cannot be stored as received: the topic's `compression.type` differs, or
//! the producer omitted the max timestamp, which timestamp lookups need.

use corelog_protocol::record::{BatchView, patch_max_timestamp, recompress, split_batches};
use corelog_protocol::{Compression, ErrorCode, Timestamp, TimestampType};
use corelog_types::ApiError;

use super::log_validator::{LogValidator, reject_batch};

/// A topic's compression settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Codec {
    pub(crate) compression: Compression,
    /// The codec-specific compression level.
    pub(crate) level: Option<i32>,
}

/// The rewrite that batches need, in order of cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rewriting {
    /// Stored as received.
    None,
    /// Computing the max timestamp from uncompressed records.
    SetMaxTimestamp,
    /// Compressing, decompressing or both.
    Recompress,
}

impl LogValidator {
    pub(super) fn rewriting(&self, batch: &BatchView<'_>) -> Rewriting {
        let compression = batch.compression();
        let has_other_codec = self
            .codec
            .is_some_and(|codec| Some(codec.compression) != compression);
        match (has_other_codec, self.lacks_max_timestamp(batch)) {
            (false, false) => Rewriting::None,
            (false, true) if compression == Some(Compression::None) => Rewriting::SetMaxTimestamp,
            _ => Rewriting::Recompress,
        }
    }

    /// False for `LogAppendTime`, where the append overwrites the max timestamp anyway.
    fn lacks_max_timestamp(&self, batch: &BatchView<'_>) -> bool {
        self.timestamp_type == TimestampType::CreateTime && !batch.has_max_timestamp()
    }

    /// Appends the stored form of a validated batch to `out`.
    pub(super) fn rewrite(
        &self,
        batch: &BatchView<'_>,
        now: Timestamp,
        out: &mut Vec<u8>,
    ) -> Result<(), ApiError> {
        let reject = |reason: String| ApiError::new(ErrorCode::InvalidRecord, reason);
        let limit = self.max_decompressed_bytes;
        let start = out.len();
        match self.codec {
            Some(codec) if Some(codec.compression) != batch.compression() => {
                recompress(batch, codec.compression, codec.level, limit, out)
                    .map_err(|error| reject(error.to_string()))?;
                self.check_size(out.len() - start)?;
            }
            _ => out.extend_from_slice(batch.bytes()),
        }
        if self.lacks_max_timestamp(batch) {
            let mut decompressed = Vec::new();
            let records = batch.records(&mut decompressed, limit);
            let mut largest = batch.base_timestamp();
            for record in records.map_err(|error| reject(error.to_string()))? {
                let record = record.map_err(|error| reject(error.to_string()))?;
                largest = largest.max(record.timestamp);
            }
            self.check_timestamp(largest, now)?;
            patch_max_timestamp(&mut out[start..], largest);
        }
        Ok(())
    }
}

/// Returns the stored form of all batches of a produce.
pub(super) fn rewritten(
    rules: &LogValidator,
    batches: &[u8],
    now: Timestamp,
    most: usize,
) -> Result<Vec<u8>, ApiError> {
    let mut out = Vec::with_capacity(batches.len());
    for batch in split_batches(batches) {
        rules.rewrite(&batch.map_err(reject_batch)?, now, &mut out)?;
        if out.len() > most.max(batches.len()) {
            return Err(ApiError::new(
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
