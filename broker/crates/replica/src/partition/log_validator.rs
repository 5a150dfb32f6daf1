//! Validates produced batches against the topic's configuration, like Kafka's `LogValidator`.
//!
//! Normally only batch headers and the lengths of uncompressed records are read. Records are
//! decoded in two cases: on compacted topics, where each needs a key, and when
//! `message.timestamp.before.max.ms` is set, because a header holds the first and the largest
//! timestamp but not the smallest. The bytes stay unchanged unless [`rewriting`](super::rewriting)
//! applies.

use corelog_protocol::record::{BatchError, BatchView, RecordError, split_batches};
use corelog_protocol::{Compression, ErrorCode, Timestamp, TimestampType};
use corelog_types::{ApiError, RecordRejection};

use super::rewriting::{Codec, Rewriting};

/// Maximum number of per-record errors reported for a rejected batch.
const MAX_RECORD_ERRORS: usize = 100;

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
    /// Limit on the decompressed size of a batch whose records have to be decoded.
    pub(crate) max_decompressed_bytes: usize,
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
    /// See [`LogValidator::rewrite`].
    pub(crate) rewriting: Rewriting,
}

/// The source of an append, which determines how it is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendOrigin {
    Client,
    /// The group coordinator. Its transactional batches carry no sequence numbers.
    Coordinator,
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
        let mut rewriting = Rewriting::None;
        for batch in split_batches(payload) {
            let batch = batch.map_err(reject_batch)?;
            self.check_batch(origin, &batch, now)?;
            rewriting = rewriting.max(self.rewriting(&batch));
            records += u64::from(batch.record_count());
            has_sequences |= batch.producer_id().is_some();
            has_transactional |= batch.is_transactional();
        }
        if records == 0 {
            return Err(ApiError::new(
                ErrorCode::InvalidRecord,
                "the produce holds no record batch",
            ));
        }
        Ok(CheckedBatches {
            records,
            has_sequences,
            has_transactional,
            append_time: (self.timestamp_type == TimestampType::LogAppendTime).then_some(now),
            rewriting,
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

    fn check_batch(
        &self,
        origin: AppendOrigin,
        batch: &BatchView<'_>,
        now: Timestamp,
    ) -> Result<(), ApiError> {
        // Check the size first: the CRC of an oversized batch is expensive.
        self.check_size(batch.size_in_bytes())?;
        match batch.validate() {
            // `validate` checks the producer fields last, so everything else has passed.
            Err(BatchError::Producer { sequence: -1, .. })
                if origin == AppendOrigin::Coordinator => {}
            validated => validated.map_err(reject_batch)?,
        }
        let checks_times = self.timestamp_type == TimestampType::CreateTime;
        if checks_times {
            self.check_timestamp(batch.base_timestamp(), now)?;
            self.check_timestamp(batch.max_timestamp(), now)?;
        }
        // `i64::MAX` means no limit.
        let checks_each_time = checks_times && self.timestamp_before_max_ms != i64::MAX;
        if self.compacted || checks_each_time {
            self.check_records(batch, checks_each_time.then_some(now))
        } else if batch.compression() == Some(Compression::None) {
            // A record with a wrong length would block consumers at this offset forever. Compressed
            // records are not checked: decompression costs more than the rest of the append.
            batch.check_lengths().map_err(|error| reject_record(&error))
        } else {
            Ok(())
        }
    }

    /// Records without a timestamp pass, as in Kafka.
    pub(super) fn check_timestamp(
        &self,
        timestamp: Timestamp,
        now: Timestamp,
    ) -> Result<(), ApiError> {
        if timestamp == Timestamp::NONE {
            return Ok(());
        }
        let age = now.get().saturating_sub(timestamp.get());
        let (side, max) = if age > self.timestamp_before_max_ms {
            ("before", self.timestamp_before_max_ms)
        } else if age.saturating_neg() > self.timestamp_after_max_ms {
            ("after", self.timestamp_after_max_ms)
        } else {
            return Ok(());
        };
        Err(ApiError::new(
            ErrorCode::InvalidTimestamp,
            format!(
                "timestamp {timestamp} is more than message.timestamp.{side}.max.ms={max} {side} \
                 the broker's {now}"
            ),
        ))
    }

    /// Checks each record's key on a compacted topic, and its timestamp if `now` is given.
    fn check_records(&self, batch: &BatchView<'_>, now: Option<Timestamp>) -> Result<(), ApiError> {
        let mut decompressed = Vec::new();
        let records = batch
            .records(&mut decompressed, self.max_decompressed_bytes)
            .map_err(|error| ApiError::new(ErrorCode::InvalidRecord, error.to_string()))?;
        let mut rejected: Vec<RecordRejection> = Vec::new();
        let mut code = ErrorCode::InvalidRecord;
        for (index, record) in (0..).zip(records) {
            let record = record.map_err(|error| reject_record(&error))?;
            let reason = if self.compacted && record.key.is_none() {
                "it has no key, and the topic is compacted".to_owned()
            } else if let Some(now) = now
                && let Err(rejection) = self.check_timestamp(record.timestamp, now)
            {
                code = rejection.code;
                rejection.message.into_owned()
            } else {
                continue;
            };
            rejected.push(RecordRejection { index, reason });
            if rejected.len() == MAX_RECORD_ERRORS {
                break;
            }
        }
        match rejected.is_empty() {
            true => Ok(()),
            false => Err(ApiError::of_records(code, rejected)),
        }
    }
}

fn reject_record(error: &RecordError) -> ApiError {
    let record = RecordRejection {
        index: error.index.cast_signed(),
        reason: format!("it cannot be read: {}", error.problem),
    };
    ApiError::of_records(ErrorCode::InvalidRecord, vec![record])
}

/// Rejects message formats 0 and 1 (before Kafka 0.11), whose magic byte is at the same position as
/// a batch's. They get INVALID_RECORD rather than CORRUPT_MESSAGE, since a retry cannot help.
fn reject_old_formats(payload: &[u8]) -> Result<(), ApiError> {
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
