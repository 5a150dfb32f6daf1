//! Validates produced batches against the topic's configuration, like Kafka's `LogValidator`.
//!
//! [`LogValidator::check`] does all that needs no waiting: headers and uncompressed records.
//! Compressed records are left to [`LogValidator::scan`].

use corelog_log::ShardLog;
use corelog_protocol::record::{BatchError, BatchView, split_batches};
use corelog_protocol::{Compression, ErrorCode, Timestamp, TimestampType};
use corelog_runtime::wall_clock::uncertainty_millis;
use corelog_types::ApiError;

use super::rewriting::Codec;

/// The rules of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogValidator {
    /// `max.message.bytes`: the largest batch, in bytes.
    pub(crate) max_batch_bytes: usize,
    /// `message.timestamp.type`.
    pub(crate) timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how far behind the broker's clock a record may be.
    pub(crate) timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far ahead of the broker's clock a record may be.
    pub(crate) timestamp_after_max_ms: i64,
    /// `cleanup.policy` holds `compact`: every record needs a key.
    pub(crate) compacted: bool,
    /// `compression.type`, unless it is `producer`.
    pub(crate) codec: Option<Codec>,
    /// `max.decompressed.message.bytes`: the largest record of a compressed batch.
    pub(crate) max_record_bytes: usize,
}

/// Summary of batches that passed validation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CheckedBatches {
    pub(crate) records: u64,
    /// Some batches come from idempotent producers, so their sequence numbers need checking.
    pub(crate) has_sequences: bool,
    /// Some batches are transactional, so the transaction must be verified with its coordinator.
    pub(crate) has_transactional: bool,
    /// The timestamp to set on each batch, if the topic uses `LogAppendTime`.
    pub(crate) append_time: Option<Timestamp>,
    /// Some batches have compressed records to validate, or a wrong max timestamp.
    pub(crate) needs_scan: bool,
    /// Some batches are not in the topic's codec.
    pub(crate) needs_recompression: bool,
}

/// The source of an append, which determines how it is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendOrigin {
    /// A client of the native protocol.
    Client,
    KafkaClient {
        validates_compressed: bool,
    },
    /// The group coordinator. Its transactional batches carry no sequence numbers.
    Coordinator,
}

impl AppendOrigin {
    pub(super) fn validates_compressed(self) -> bool {
        matches!(self, Self::KafkaClient { validates_compressed } if validates_compressed)
    }

    /// Like [`reject_batch`], with Kafka's error codes for Kafka's clients.
    fn reject(self, error: BatchError) -> ApiError {
        let code = match (self, error) {
            (Self::KafkaClient { .. }, BatchError::Truncated { .. }) => ErrorCode::InvalidRecord,
            (Self::KafkaClient { .. }, BatchError::LogAppendTime) => ErrorCode::InvalidTimestamp,
            _ => return reject_batch(error),
        };
        ApiError::new(code, error.to_string())
    }
}

impl LogValidator {
    /// Validates every batch of `payload`. One invalid batch rejects the whole produce.
    pub(crate) fn check(
        &self,
        origin: AppendOrigin,
        payload: &[u8],
        now: Timestamp,
    ) -> Result<CheckedBatches, ApiError> {
        reject_old_formats(payload)?;
        let mut records = 0;
        let mut has_sequences = false;
        let mut has_transactional = false;
        let (mut needs_scan, mut needs_recompression) = (false, false);
        for batch in split_batches(payload) {
            let batch = batch.map_err(|error| origin.reject(error))?;
            needs_scan |= self.check_batch(origin, &batch, now)?;
            needs_recompression |= self.other_codec(&batch).is_some();
            records += u64::from(batch.record_count());
            has_sequences |= batch.producer_id().is_some();
            has_transactional |= batch.is_transactional();
        }
        if records == 0 {
            return Err(ApiError::new(
                ErrorCode::InvalidRecord,
                "the produce request holds no record batch",
            ));
        }
        Ok(CheckedBatches {
            records,
            has_sequences,
            has_transactional,
            append_time: (self.timestamp_type == TimestampType::LogAppendTime).then_some(now),
            needs_scan,
            needs_recompression,
        })
    }

    /// Rejects a batch larger than `max.message.bytes`.
    pub(super) fn check_size(&self, bytes: usize) -> Result<(), ApiError> {
        if bytes <= self.max_batch_bytes {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::MessageTooLarge,
            format!(
                "a batch of {bytes} bytes is larger than max.message.bytes={}",
                self.max_batch_bytes
            ),
        ))
    }

    /// Rejects a batch of a compacted topic that compaction could not read. [`LogValidator::scan`]
    /// limits what a compressed batch decompresses to.
    #[inline]
    pub(super) fn check_compactable(&self, log: &ShardLog, payload: &[u8]) -> Result<(), ApiError> {
        if !self.compacted {
            return Ok(());
        }
        for batch in split_batches(payload).flatten() {
            let bytes = batch.size_in_bytes();
            let limit = self.max_compactable_bytes(log, &batch);
            if bytes > limit {
                let message = format!(
                    "a batch of {bytes} bytes is larger than the {limit} that compaction can read: \
                     send smaller batches, or raise shard.memory.bytes"
                );
                return Err(ApiError::new(ErrorCode::MessageTooLarge, message));
            }
        }
        Ok(())
    }

    /// The limit for this batch, both as it is and decompressed.
    pub(super) fn max_compactable_bytes(&self, log: &ShardLog, batch: &BatchView<'_>) -> usize {
        /// A delete horizon replaces the base timestamp, which lengthens each record's two varints.
        const GROWTH_PER_RECORD: usize = 10;
        let stored_as = self.codec.map(|it| it.compression).or(batch.compression());
        let limit = match stored_as {
            Some(Compression::None) => log.max_compacted_batch_bytes(),
            _ => log.max_compacted_decompressed_bytes(),
        };
        limit.saturating_sub(GROWTH_PER_RECORD.saturating_mul(batch.record_count() as usize))
    }

    /// Returns whether the batch needs a scan.
    fn check_batch(
        &self,
        origin: AppendOrigin,
        batch: &BatchView<'_>,
        now: Timestamp,
    ) -> Result<bool, ApiError> {
        // Check the size first: the CRC of an oversized batch is expensive.
        self.check_size(batch.size_in_bytes())?;
        if let Some(needs_correction) = self.check_usual(batch, now) {
            return Ok(needs_correction);
        }
        match batch.validate() {
            // `validate` checks the producer fields last, so everything else has passed.
            Err(BatchError::Producer { sequence: -1, .. })
                if origin == AppendOrigin::Coordinator => {}
            validated => validated.map_err(|error| origin.reject(error))?,
        }
        if batch.compression() == Some(Compression::None) {
            return Ok(self.check_uncompressed(batch, now)?.is_some());
        }
        if self.decompresses(origin, batch) {
            return Ok(true);
        }
        self.check_timestamp(batch.max_timestamp(), now)?;
        Ok(false)
    }

    /// Whether the records of a compressed batch are validated.
    pub(super) fn decompresses(&self, origin: AppendOrigin, batch: &BatchView<'_>) -> bool {
        // A header lacks the smallest timestamp. `i64::MAX` means no limit.
        let needs_times = self.timestamp_before_max_ms != i64::MAX
            || !batch.has_max_timestamp()
            || batch.max_timestamp() < Timestamp::NONE;
        origin.validates_compressed()
            || self.compacted
            || self.other_codec(batch).is_some()
            || (needs_times && self.timestamp_type == TimestampType::CreateTime)
    }

    /// Records without a timestamp pass, as in Kafka.
    pub(super) fn check_timestamp(
        &self,
        timestamp: Timestamp,
        now: Timestamp,
    ) -> Result<(), ApiError> {
        if timestamp == Timestamp::NONE || self.timestamp_type == TimestampType::LogAppendTime {
            return Ok(());
        }
        let age = now.get().saturating_sub(timestamp.get());
        let (side, max, uncertainty) = if age > self.timestamp_before_max_ms {
            (
                "before",
                self.timestamp_before_max_ms,
                uncertainty_millis().0,
            )
        } else if age.saturating_neg() > self.timestamp_after_max_ms {
            ("after", self.timestamp_after_max_ms, uncertainty_millis().1)
        } else {
            return Ok(());
        };
        // Producers do not retry this error, so it must hold by every clock that may be right.
        if age.saturating_abs() <= max.saturating_add(uncertainty) {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::InvalidTimestamp,
            format!(
                "timestamp {timestamp} is more than message.timestamp.{side}.max.ms={max} {side} \
                 the broker's {now}"
            ),
        ))
    }
}

/// Rejects message formats 0 and 1 (before Kafka 0.11), whose magic byte is at the same position as
/// a batch's. They get INVALID_RECORD rather than CORRUPT_MESSAGE, since a retry cannot help.
pub(super) fn reject_old_formats(payload: &[u8]) -> Result<(), ApiError> {
    const MAGIC: usize = 16;
    match payload.get(MAGIC) {
        Some(magic @ (0 | 1)) => Err(ApiError::new(
            ErrorCode::InvalidRecord,
            format!(
                "messages of format {magic} are not supported: use a client that writes record batches \
                 (format 2, Kafka 0.11 and newer)"
            ),
        )),
        _ => Ok(()),
    }
}

/// Kafka clients retry CORRUPT_MESSAGE, so it is used only for possible corruption in transit. A
/// batch that the producer built wrongly gets a non-retriable error.
#[warn(clippy::wildcard_enum_match_arm)]
pub(super) fn reject_batch(error: BatchError) -> ApiError {
    let code = match error {
        BatchError::Truncated { .. }
        | BatchError::Length { .. }
        | BatchError::Magic { .. }
        | BatchError::OffsetRange { .. }
        | BatchError::Crc { .. } => ErrorCode::CorruptMessage,
        BatchError::UnknownCodec { .. } => ErrorCode::UnsupportedCompressionType,
        BatchError::Timestamps { .. } => ErrorCode::InvalidTimestamp,
        BatchError::Count { .. }
        | BatchError::Empty
        | BatchError::CountBeyondBytes { .. }
        | BatchError::Control
        | BatchError::LogAppendTime
        | BatchError::DeleteHorizon
        | BatchError::Producer { .. } => ErrorCode::InvalidRecord,
        _ => ErrorCode::UnknownServerError,
    };
    ApiError::new(code, error.to_string())
}

#[cfg(test)]
pub(super) mod tests;
