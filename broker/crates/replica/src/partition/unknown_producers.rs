//! Keeps the order of an idempotent producer's batches until the log knows that producer.
//!
//! The log accepts any first sequence: requiring zero would be fatal to producers whose state has
//! expired or whose topic was recreated. But if the first batch were refused and the second
//! appended, the first never could be (KAFKA-15591).

use std::ops::Deref;

use corelog_protocol::record::split_batches;
use corelog_protocol::{ErrorCode, Sequence};
use corelog_runtime::now;
use corelog_types::{ApiError, ProducerIdAndEpoch};

use super::PartitionInner;
use super::mailbox::{Origin, QueuedProduce};

/// The first batch of a produce that is idempotent and belongs to no transaction.
#[derive(Clone, Copy)]
pub(super) struct FirstBatch {
    producer: ProducerIdAndEpoch,
    sequence: Sequence,
}

impl FirstBatch {
    pub(super) fn of(batches: &[u8]) -> Option<Self> {
        let first = split_batches(batches).next()?.ok();
        let first = first.filter(|it| !it.is_transactional())?;
        Some(Self {
            producer: ProducerIdAndEpoch {
                id: first.producer_id()?,
                epoch: first.producer_epoch()?,
            },
            sequence: first.base_sequence()?,
        })
    }

    fn is_producer_known(self, inner: &PartitionInner) -> bool {
        let id = self.producer.id;
        inner.log.with_producers(|all| all.get(id).is_some())
    }
}

/// If the producer will send the refused batch again, its later batches must wait for it.
#[cold]
pub(super) fn record_refusal(inner: &PartitionInner, first: Option<FirstBatch>, code: ErrorCode) {
    if let Some(first) = first.filter(|it| code.is_retriable() && !it.is_producer_known(inner)) {
        let mut states = inner.verifications.borrow_mut();
        states.record_sequence(first.producer, first.sequence, now());
    }
}

/// Refuses a produce that has not reached the log.
#[cold]
pub(super) fn refuse<B: Deref<Target = [u8]>>(
    inner: &PartitionInner,
    produce: QueuedProduce<B>,
    rejection: ApiError,
) {
    if matches!(produce.origin, Origin::Client) {
        let first = FirstBatch::of(&produce.command.batches);
        record_refusal(inner, first, rejection.code);
    }
    inner.reject(produce.reply, rejection);
}

/// Follows an append that has waited. Later batches may have been refused meanwhile.
pub(super) fn forget_if_known(inner: &PartitionInner, first: Option<FirstBatch>) {
    if let Some(first) = first.filter(|it| it.is_producer_known(inner)) {
        let mut states = inner.verifications.borrow_mut();
        states.forget_unknown_producer(first.producer);
    }
}

/// Checks that no refused batch of an unknown producer precedes these.
///
/// A batch may have been refused before this replica became leader. So an unknown producer may start
/// above sequence zero only on a retry: producers retry in order.
pub(super) fn check_unknown_producer(
    inner: &PartitionInner,
    batches: &[u8],
) -> Result<(), ApiError> {
    let unknown = FirstBatch::of(batches).filter(|it| !it.is_producer_known(inner));
    let Some(FirstBatch { producer, sequence }) = unknown else {
        return Ok(());
    };
    let mut states = inner.verifications.borrow_mut();
    let checked = states.check_first_sequence(producer, sequence, now());
    checked.map_err(|lowest| {
        let reason = format!(
            "this partition does not know {producer}: send the batch at sequence {lowest} again, after any \
             earlier one that is not acknowledged"
        );
        // Clients retry this error without bumping their epoch.
        ApiError::new(ErrorCode::NotEnoughReplicas, reason)
    })
}
