//! Sequence and epoch checks for idempotent producers (KIP-98, KIP-360).
//!
//! The rules are Kafka's. A batch must continue its producer's sequence in the partition. A higher
//! epoch starts at sequence 0 and fences all lower ones. An unknown producer, new or expired, may
//! start at any sequence.
//!
//! A batch that falls within the producer's last five runs of consecutive offsets is a duplicate,
//! and is acknowledged with its original offset. Through Kafka's protocol it must also pass
//! [`check_recent_batches`].
//!
//! This module only validates; the log updates the producer state on append. A produce is validated
//! as a whole before any of it is appended, each batch against the log and the preceding batches.
//!
//! A Kafka retry's keys and values are compared with the original's at sequence 0, and outside
//! transactions in every epoch above 0. Sarama before 1.46.3 sends new records under old sequences
//! in those cases. The sequences alone decide if the original is gone, compacted or unreadable, or
//! if the records exceed 4 MiB.
//!
//! In a promoted mirror, producers of two clusters may share an id, so every retry is compared. The
//! retry of a copied batch is acknowledged only if the comparison succeeds.

use std::pin::pin;

use corelog_log::{Producer, Producers, ReadError, SequenceRange};
use corelog_protocol::record::{BatchView, split_batches};
use corelog_protocol::{ErrorCode, ProducerEpoch, ProducerId, Sequence};
use corelog_runtime::{Elapsed, Instant, now, timeout};
use corelog_types::ApiError;

use super::PartitionInner;
use super::canary::{Canary, is_planted};
use super::log_validator::reject_batch;
use super::request::Produced;

/// Which batches of a produce are already in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Duplicates {
    /// No duplicates: append the whole produce.
    Nothing,
    /// The leading batches, from a partially appended attempt. New batches start at byte
    /// `rest_from`.
    Prefix {
        original: Produced,
        rest_from: usize,
    },
    /// All of them, at these offsets.
    All(Produced),
}

impl Duplicates {
    /// The duplicates among the `batches` that were checked, if there are any.
    pub(super) fn among(self, batches: &[u8]) -> Option<&[u8]> {
        match self {
            Duplicates::Nothing => None,
            Duplicates::Prefix { rest_from, .. } => Some(&batches[..rest_from]),
            Duplicates::All(_) => Some(batches),
        }
    }
}

/// Checks the sequences and epochs of validated batches, and identifies duplicates.
pub(crate) fn check_sequences(
    producers: &mut Producers,
    batches: &[u8],
) -> Result<Duplicates, ApiError> {
    let mut original: Option<Produced> = None;
    let mut rest_from = None;
    let mut preceding = PrecedingBatches::default();
    let mut rest = batches;
    while !rest.is_empty() {
        let at = batches.len() - rest.len();
        let (batch, after) = BatchView::parse(rest).map_err(reject_batch)?;
        rest = after;
        let known = match ProducerBatchInfo::of(&batch) {
            Some(batch_info) => {
                let known = match preceding.get(batch_info.id) {
                    Some(preceding) => {
                        batch_info.check_sequence(preceding.epoch, preceding.next_sequence())?;
                        None
                    }
                    None => batch_info.find_duplicate(producers.get(batch_info.id))?,
                };
                if known.is_none() && !rest.is_empty() {
                    preceding.set(batch_info);
                }
                known
            }
            None => None,
        };
        match known {
            Some(known) if rest_from.is_none() => original = Some(extended(original, &known)),
            Some(known) => return Err(duplicate_after_new_batch(&known)),
            None => rest_from = rest_from.or(Some(at)),
        }
    }
    Ok(match (original, rest_from) {
        (None, _) => Duplicates::Nothing,
        (Some(original), None) => Duplicates::All(original),
        (Some(original), Some(rest_from)) => Duplicates::Prefix {
            original,
            rest_from,
        },
    })
}

/// Checks that each duplicate repeats its original, which in Kafka's protocol must be one of its
/// producer's last five batches. Sarama before 1.46.3 sends new records under an old sequence, and
/// depends on their rejection.
pub(super) async fn check_recent_batches(
    inner: &PartitionInner,
    duplicates: &[u8],
    is_kafka: bool,
    deadline: Instant,
) -> Result<(), ApiError> {
    let role_generation = inner.replica.borrow().role_generation();
    for view in split_batches(duplicates).flatten() {
        let Some(batch) = ProducerBatchInfo::of(&view) else {
            continue;
        };
        let lookup = pin!(async {
            let log = &inner.log;
            let in_store = |offset| {
                inner
                    .remote_offset_delta_at(offset)
                    .map_err(LookupError::Store)
            };
            let is_recent = log.is_recent_batch(
                batch.id,
                batch.base_sequence,
                batch.last_offset_delta,
                in_store,
            );
            if is_kafka && !is_recent.await? {
                return Ok::<_, LookupError>(false);
            }
            if !batch.may_reuse_sequence() && inner.mirror.get().is_none() {
                return Ok(true);
            }
            let differs = log.differs_from_original(&view).await;
            Ok(!differs.unwrap_or_else(|| batch.repeats_copied_sequences(inner)))
        });
        let found = timeout(deadline.duration_since(now()), inner.unless_deposed(lookup)).await;
        inner
            .replica
            .borrow()
            .check_role_generation(role_generation)?;
        let found = found.map_err(|Elapsed| {
            let reason = "timed out reading the log to compare a retry with its original";
            ApiError::new(ErrorCode::RequestTimedOut, reason)
        })??;
        let is_retry = found.map_err(|error| match error {
            LookupError::Store(rejection) => rejection,
            // CORRUPT_MESSAGE would blame the producer's batch.
            LookupError::Log(error) => {
                let reason = format!("cannot compare a retry with its original: {error}");
                ApiError::new(ErrorCode::KafkaStorageError, reason)
            }
        })?;
        if !is_retry {
            return Err(batch.not_a_retry());
        }
    }
    Ok(())
}

enum LookupError {
    Log(ReadError),
    Store(ApiError),
}

impl From<ReadError> for LookupError {
    fn from(error: ReadError) -> Self {
        Self::Log(error)
    }
}

fn extended(original: Option<Produced>, by: &SequenceRange) -> Produced {
    match original {
        None => Produced {
            base_offset: by.base_offset,
            last_offset: by.last_offset(),
            log_append_time: by.append_time(),
        },
        Some(original) => Produced {
            last_offset: original.last_offset.max(by.last_offset()),
            ..original
        },
    }
}

/// The producer fields of a batch header.
#[derive(Clone, Copy, Debug)]
struct ProducerBatchInfo {
    id: ProducerId,
    epoch: ProducerEpoch,
    base_sequence: Sequence,
    last_offset_delta: i32,
    is_transactional: bool,
}

impl ProducerBatchInfo {
    fn of(batch: &BatchView<'_>) -> Option<ProducerBatchInfo> {
        Some(ProducerBatchInfo {
            id: batch.producer_id()?,
            epoch: batch.producer_epoch()?,
            base_sequence: batch.base_sequence()?,
            last_offset_delta: batch.last_offset_delta(),
            is_transactional: batch.is_transactional(),
        })
    }

    fn next_sequence(&self) -> Sequence {
        self.base_sequence
            .advance(self.last_offset_delta)
            .advance(1)
    }

    /// Returns the records that this batch duplicates, or `None` if it is new and may be appended.
    fn find_duplicate(&self, known: Option<&Producer>) -> Result<Option<SequenceRange>, ApiError> {
        let Some(known) = known else {
            return Ok(None);
        };
        if self.epoch == known.epoch() {
            let repeated = known.find(self.base_sequence, self.last_offset_delta);
            if repeated.is_some() {
                return Ok(repeated.filter(|_| !is_planted(Canary::DuplicateAppended)));
            }
        }
        self.check_sequence(known.epoch(), known.next_sequence())?;
        if !self.is_transactional && known.open_since().is_some() {
            return Err(ApiError::new(
                ErrorCode::InvalidTxnState,
                format!(
                    "producer {} has a transaction open in this partition, and the batch belongs \
                     to none: commit or abort first",
                    self.id
                ),
            ));
        }
        Ok(None)
    }

    /// Whether new records may have the exact bounds of a recent batch. Sarama sends records that it
    /// has not numbered at sequence 0. After it bumps its own epoch, it also sends records that it
    /// numbered in the last one.
    fn may_reuse_sequence(&self) -> bool {
        self.base_sequence == Sequence::ZERO
            || (self.epoch > ProducerEpoch::ZERO && !self.is_transactional)
    }

    /// Whether the original came from a mirror's source.
    fn repeats_copied_sequences(&self, inner: &PartitionInner) -> bool {
        let find = |all: &mut Producers| {
            all.get(self.id)?
                .find(self.base_sequence, self.last_offset_delta)
        };
        let found = inner.mirror.get().zip(inner.log.with_producers(find));
        found.is_some_and(|(mirror, original)| {
            original.base_offset < inner.with_leader_epochs(|it| it.copied_end(mirror))
        })
    }

    fn not_a_retry(&self) -> ApiError {
        ApiError::new(
            ErrorCode::OutOfOrderSequenceNumber,
            format!(
                "producer {} (epoch {}) has already used sequence {} in this partition, and the \
                 batch repeats none of its last five: send new records with the next sequence",
                self.id, self.epoch, self.base_sequence
            ),
        )
    }

    /// Checks the batch against the producer's current `epoch` and `next` expected sequence.
    fn check_sequence(&self, epoch: ProducerEpoch, next: Sequence) -> Result<(), ApiError> {
        if self.epoch < epoch {
            if is_planted(Canary::FenceForgotten) {
                return Ok(());
            }
            return Err(ApiError::new(
                ErrorCode::InvalidProducerEpoch,
                format!(
                    "epoch {} of producer {} is fenced: epoch {epoch} has taken its place in this \
                     partition",
                    self.epoch, self.id
                ),
            ));
        }
        let expected = if self.epoch == epoch {
            next
        } else {
            Sequence::ZERO
        };
        if self.base_sequence == expected || is_planted(Canary::SequenceGapAccepted) {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::OutOfOrderSequenceNumber,
            format!(
                "the batch of producer {} (epoch {}) begins at sequence {} and {expected} is to \
                 come next in this partition: records before it are missing, or it is older than \
                 what is remembered",
                self.id, self.epoch, self.base_sequence
            ),
        ))
    }
}

/// Each producer's latest new batch so far in a produce. The produce's final batch is not recorded,
/// so the usual single-batch produce does not allocate.
#[derive(Default)]
struct PrecedingBatches(Vec<ProducerBatchInfo>);

impl PrecedingBatches {
    fn get(&self, id: ProducerId) -> Option<&ProducerBatchInfo> {
        self.0.iter().find(|batch_info| batch_info.id == id)
    }

    fn set(&mut self, batch_info: ProducerBatchInfo) {
        match self.0.iter_mut().find(|it| it.id == batch_info.id) {
            Some(earlier) => *earlier = batch_info,
            None => self.0.push(batch_info),
        }
    }
}

/// A duplicate after a new batch is invalid: the response could not describe their offsets as one
/// range.
fn duplicate_after_new_batch(known: &SequenceRange) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidRecord,
        format!(
            "a duplicate of the batch at offset {} follows a new batch: send retries before new \
             batches",
            known.base_offset
        ),
    )
}

#[cfg(test)]
mod tests;
