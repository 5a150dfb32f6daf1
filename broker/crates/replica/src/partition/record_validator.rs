//! Validates the records inside produced batches, and corrects a batch's max timestamp by them, as
//! Kafka does. Retention and timestamp lookups rely on that field.

use corelog_log::ShardLog;
use corelog_protocol::record::scan::{
    ScanError, ScanRules, ScannedRecord, scan_uncompressed, summarize,
};
use corelog_protocol::record::{
    BATCH_HEADER_BYTES, BatchView, CompressionError, patch_max_timestamp, split_batches,
};
use corelog_protocol::{Compression, ErrorCode, Timestamp, TimestampType};
use corelog_runtime::crc32c_append;
use corelog_types::{ApiError, RecordRejection};

use super::log_validator::{AppendOrigin, LogValidator, reject_batch};
use super::rewriting::MAX_BUFFERED_BYTES;

/// Maximum number of per-record errors reported for a rejected batch.
const MAX_RECORD_ERRORS: usize = 100;

/// Checks the records of one batch.
struct RecordValidator<'a> {
    rules: &'a LogValidator,
    now: Timestamp,
    earliest: Timestamp,
    latest: Timestamp,
    /// Never below -1: as in Kafka, times before 1970 do not count.
    max_timestamp: Timestamp,
    rejected: Vec<RecordRejection>,
    code: ErrorCode,
}

impl LogValidator {
    /// Checks an uncompressed batch in one pass, including its CRC, and returns whether its max
    /// timestamp is wrong. `None` leaves the batch to the checks that can name an error.
    #[inline]
    pub(super) fn check_usual(&self, batch: &BatchView<'_>, now: Timestamp) -> Option<bool> {
        let records = summarize(batch, self.compacted, crc32c_append)?;
        let (earliest, latest) = self.timestamp_bounds(now);
        // Records without a timestamp are always valid.
        let is_valid = (records.min_timestamp >= earliest && records.max_timestamp <= latest
            || (records.min_timestamp, records.max_timestamp)
                == (Timestamp::NONE, Timestamp::NONE))
            && (records.all_have_keys || !self.compacted);
        is_valid.then(|| self.is_wrong_max(batch, records.max_timestamp.max(Timestamp::NONE)))
    }

    /// Timestamps within these bounds are valid.
    #[inline]
    fn timestamp_bounds(&self, now: Timestamp) -> (Timestamp, Timestamp) {
        let (before, after) = match self.timestamp_type {
            TimestampType::CreateTime => {
                (self.timestamp_before_max_ms, self.timestamp_after_max_ms)
            }
            TimestampType::LogAppendTime => (i64::MAX, i64::MAX),
        };
        (now.saturating_add(-before), now.saturating_add(after))
    }

    /// With `LogAppendTime`, the append overwrites the field anyway.
    #[inline]
    fn is_wrong_max(&self, batch: &BatchView<'_>, max_timestamp: Timestamp) -> bool {
        self.timestamp_type == TimestampType::CreateTime && batch.max_timestamp() != max_timestamp
    }

    /// Returns the right max timestamp if the batch has a wrong one.
    pub(super) fn check_uncompressed(
        &self,
        batch: &BatchView<'_>,
        now: Timestamp,
    ) -> Result<Option<Timestamp>, ApiError> {
        let mut validator = RecordValidator::new(self, now);
        scan_uncompressed(batch, self.compacted, |record| validator.check(record))
            .map_err(|error| self.reject_scan(&error))?;
        validator.finish(batch)
    }

    /// Completes [`LogValidator::check`]. Returns a copy of `payload` if it needed a correction.
    pub(super) async fn scan(
        &self,
        log: &ShardLog,
        origin: AppendOrigin,
        payload: &[u8],
        now: Timestamp,
    ) -> Result<Option<Vec<u8>>, ApiError> {
        let (mut corrected, mut start) = (None, 0);
        for batch in split_batches(payload) {
            let batch = batch.map_err(reject_batch)?;
            let correction = if batch.compression() == Some(Compression::None) {
                self.check_uncompressed(&batch, now)?
            } else if self.decompresses(origin, &batch) {
                let mut validator = RecordValidator::new(self, now);
                let rules = self.scan_rules(log, origin, &batch);
                let scan = log.scan_compressed(&batch, rules, |record| {
                    validator.check(record);
                    validator.rejected.len() < MAX_RECORD_ERRORS
                });
                scan.await.map_err(|error| self.reject_scan(&error))?;
                validator.finish(&batch)?
            } else {
                None
            };
            let end = start + batch.size_in_bytes();
            if let Some(max_timestamp) = correction {
                let copy = corrected.get_or_insert_with(|| payload.to_vec());
                patch_max_timestamp(&mut copy[start..end], max_timestamp);
            }
            start = end;
        }
        Ok(corrected)
    }

    fn scan_rules(&self, log: &ShardLog, origin: AppendOrigin, batch: &BatchView<'_>) -> ScanRules {
        let mut rules = ScanRules {
            max_record_bytes: self.max_record_bytes,
            strict_framing: origin.validates_compressed(),
            ..ScanRules::default()
        };
        if self.compacted {
            // Otherwise compaction could not read the batch.
            let limit = self.max_compactable_bytes(log, batch);
            rules.max_bytes = MAX_BUFFERED_BYTES.min(limit.saturating_sub(BATCH_HEADER_BYTES));
            rules.utf8_header_keys = true;
        }
        rules
    }

    /// The CRC was right, so a retry cannot help.
    #[cold]
    fn reject_scan(&self, error: &ScanError) -> ApiError {
        let message = match error {
            ScanError::Record(error) => {
                let record = RecordRejection {
                    index: error.index.cast_signed(),
                    reason: format!("it cannot be read: {}", error.problem),
                };
                return ApiError::of_records(ErrorCode::InvalidRecord, vec![record]);
            }
            ScanError::RecordTooLarge { .. } => format!(
                "{error}, more than max.decompressed.message.bytes={}",
                self.max_record_bytes
            ),
            ScanError::WindowTooLarge { .. } => {
                format!("{error}: send smaller batches, or lower the compression level")
            }
            ScanError::Compression(CompressionError::TooLarge { .. }) => {
                format!("the batch cannot be decompressed: {error}; send smaller batches")
            }
            _ => format!("the batch cannot be decompressed: {error}"),
        };
        ApiError::new(ErrorCode::InvalidRecord, message)
    }
}

impl<'a> RecordValidator<'a> {
    fn new(rules: &'a LogValidator, now: Timestamp) -> Self {
        let (earliest, latest) = rules.timestamp_bounds(now);
        Self {
            rules,
            now,
            earliest,
            latest,
            max_timestamp: Timestamp::NONE,
            rejected: Vec::new(),
            code: ErrorCode::InvalidRecord,
        }
    }

    #[inline]
    fn check(&mut self, record: ScannedRecord) {
        let time = record.timestamp;
        self.max_timestamp = self.max_timestamp.max(time);
        if time < self.earliest || time > self.latest || (self.rules.compacted && !record.has_key) {
            self.check_unusual(record);
        }
    }

    #[cold]
    fn check_unusual(&mut self, record: ScannedRecord) {
        if self.rejected.len() == MAX_RECORD_ERRORS {
            return;
        }
        let reason = if self.rules.compacted && !record.has_key {
            "it has no key, and the topic is compacted".to_owned()
        } else if let Err(rejection) = self.rules.check_timestamp(record.timestamp, self.now) {
            self.code = rejection.code;
            rejection.message.into_owned()
        } else {
            return;
        };
        let index = record.index.cast_signed();
        self.rejected.push(RecordRejection { index, reason });
    }

    fn finish(self, batch: &BatchView<'_>) -> Result<Option<Timestamp>, ApiError> {
        if !self.rejected.is_empty() {
            return Err(ApiError::of_records(self.code, self.rejected));
        }
        let is_wrong = self.rules.is_wrong_max(batch, self.max_timestamp);
        Ok(is_wrong.then_some(self.max_timestamp))
    }
}
