//! Transaction verification (KIP-890): admits transactional batches and markers to a partition,
//! following the rules in [`transactions`](super::transactions).
//!
//! A partition never calls a coordinator itself. It pushes a [`Verification`] onto the shard's
//! [`VerificationQueue`]; the shard sends the request and reports the result. Meanwhile the producer's
//! batches are parked in the mailbox, and other producers proceed.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use corelog_log::Producer;
use corelog_protocol::record::{BatchView, split_batches};
use corelog_protocol::{Acks, ErrorCode, Offset, Sequence};
use corelog_runtime::{Notify, now, oneshot};
use corelog_types::{
    ApiError, Marker, ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalProducer,
};

use super::canary::{Canary, is_planted};
use super::mailbox::{Origin, ParkedFor};
use super::producers::{Duplicates, check_sequences};
use super::request::Outcome;
use super::{Partition, PartitionInner, stopping};

/// A caller that waits for verification without a produce in the mailbox, such as TxnOffsetCommit.
pub(super) type VerificationWaiter = oneshot::Sender<Result<(), ApiError>>;

/// Verifications that the shard's partitions have requested. Bounded by the number of pending
/// produces and offset commits, each of which adds at most one.
#[derive(Default)]
pub struct VerificationQueue {
    waiting: RefCell<Vec<Verification>>,
    not_empty: Notify,
}

impl VerificationQueue {
    /// Waits until the queue is non-empty, then drains it.
    pub async fn take(&self) -> Vec<Verification> {
        while self.waiting.borrow().is_empty() {
            self.not_empty.notified().await;
        }
        self.waiting.take()
    }
}

/// A request to the transaction coordinator to verify that a partition is in the producer's
/// transaction (V1), or to add it (V2).
pub struct Verification {
    pub topic_partition: TopicPartition,
    pub producer: ProducerIdAndEpoch,
    pub txn_producer: TransactionalProducer,
    request_id: u64,
    partition: Weak<PartitionInner>,
}

/// The sender of transactional batches, and the queue through which to verify them.
pub struct TransactionContext {
    pub txn_producer: TransactionalProducer,
    pub verification_queue: Rc<VerificationQueue>,
}

impl Verification {
    /// Delivers the coordinator's response, which resumes or rejects the parked produces.
    pub fn respond(self, response: &Result<(), ApiError>) {
        let Some(inner) = self.partition.upgrade() else {
            return;
        };
        let mut verifications = inner.verifications.borrow_mut();
        let Some(callers) =
            verifications.complete(self.producer, self.request_id, response.is_ok())
        else {
            return;
        };
        drop(verifications);
        for caller in callers {
            let _ = caller.send(response.clone());
        }
        match response {
            Ok(()) => inner.mailbox.unpark(ParkedFor::Verification(self.producer)),
            Err(rejection) => {
                // An unreachable coordinator may mean that this leader is the one cut off.
                let redirection = inner.check_lease().err();
                let rejection = redirection.unwrap_or_else(|| to_produce_error(rejection));
                let offsets = Some(inner.replica.borrow().offsets());
                for produce in inner
                    .mailbox
                    .take_parked(ParkedFor::Verification(self.producer))
                {
                    produce
                        .reply
                        .complete(Outcome::rejected(rejection.clone(), offsets));
                }
            }
        }
        inner.resume();
    }
}

impl Partition {
    /// Whether the producer's transaction is open in this partition, or is verified and may be
    /// opened.
    #[doc(hidden)]
    pub fn is_verified(&self, producer: ProducerIdAndEpoch) -> bool {
        self.inner.is_verified(producer) && self.inner.check_can_open_transaction(producer).is_ok()
    }

    /// The open transactions whose producers have not written since `before_ms`, each with its
    /// first offset. Empty on a follower, and in a mirror.
    #[doc(hidden)]
    pub fn transactions_idle_since(&self, before_ms: i64) -> Vec<(ProducerIdAndEpoch, Offset)> {
        let log = &self.inner.log;
        if log.first_unstable_offset().is_none()
            || self.epoch_if_leader().is_none()
            || self.inner.has_only_source_transactions()
        {
            return Vec::new();
        }
        log.with_producers(|producers| {
            let idle = producers
                .iter()
                .filter(|it| it.last_active_ms() < before_ms);
            idle.filter_map(open_transaction).collect()
        })
    }

    /// Waits until the partition is part of the producer's transaction, or returns the
    /// coordinator's error.
    #[doc(hidden)]
    pub async fn add_to_transaction(
        &self,
        producer: ProducerIdAndEpoch,
        context: &TransactionContext,
    ) -> Result<(), ApiError> {
        let inner = &self.inner;
        let role_generation = inner.replica.borrow().role_generation();
        inner.replica.borrow().check_leads()?;
        while !inner.is_verified(producer) {
            inner.check_accepts_produces()?;
            let (caller, response) = oneshot::channel();
            request_verification(inner, producer, context, Some(caller));
            // The sender is dropped when a marker or a role change invalidates the verification.
            response.await.unwrap_or(Ok(()))?;
            inner
                .replica
                .borrow()
                .check_role_generation(role_generation)?;
        }
        inner.check_can_open_transaction(producer)
    }
}

impl PartitionInner {
    /// The id and epoch of this producer id's open transaction in the log, if any.
    fn open_transaction(&self, producer: ProducerIdAndEpoch) -> Option<ProducerIdAndEpoch> {
        let open = self
            .log
            .with_producers(|all| open_transaction(all.get(producer.id)?));
        open.map(|(open, _)| open)
    }

    fn is_verified(&self, producer: ProducerIdAndEpoch) -> bool {
        self.open_transaction(producer) == Some(producer)
            || self.verifications.borrow().is_verified(producer)
    }

    /// Checks that a verified producer can open or continue its transaction.
    fn check_can_open_transaction(&self, producer: ProducerIdAndEpoch) -> Result<(), ApiError> {
        match self.open_transaction(producer) {
            Some(open) if open == producer => Ok(()),
            // The coordinator has ended every earlier transaction it knows of, so this one is
            // hanging. The next marker would end its records together with the new ones.
            Some(open) => Err(ApiError::new(
                ErrorCode::InvalidTxnState,
                format!(
                    "a transaction of {open} is hanging in the partition: end it with `corelog \
                     transaction abort`"
                ),
            )),
            None if self.log.may_open_transaction(producer.id) => Ok(()),
            None => Err(ApiError::new(
                ErrorCode::NotEnoughReplicas,
                "the partition's shard has reached shard.producers.max, and no producer can be \
                 evicted: try again, or raise that setting",
            )),
        }
    }

    /// Called when a marker reaches the head of the mailbox. Returns true if it may end a
    /// transaction and must be appended.
    pub(super) fn on_marker(&self, marker: &Marker) -> bool {
        let invalidated = self.verifications.borrow_mut().on_marker(marker.producer);
        for producer in invalidated {
            self.mailbox.unpark(ParkedFor::Verification(producer));
        }
        if let Some(open) = self.open_transaction(marker.producer) {
            return open == marker.producer;
        }
        // Other replicas may hold an open transaction that this one lacks, if its log was recopied
        // or it has been deposed. Only replicating the marker settles that.
        let is_past = |known: &Producer| known.epoch() > marker.producer.epoch;
        let has_newer_epoch = || {
            self.log
                .with_producers(|all| all.get(marker.producer.id).is_some_and(is_past))
        };
        !self.replica.borrow().is_single_replica() && !has_newer_epoch()
    }
}

/// Admits validated transactional batches. Returns the producer whose verification they must wait for,
/// or `None` if they can be appended now or are duplicates.
pub(super) fn unverified_producer(
    inner: &Rc<PartitionInner>,
    origin: &Origin,
    acks: Acks,
    batches: &[u8],
) -> Result<Option<ProducerIdAndEpoch>, ApiError> {
    match origin {
        Origin::Transaction(context) => maybe_start_verification(inner, acks, batches, context),
        Origin::Coordinator => check_all_verified(inner, batches).map(|()| None),
        Origin::Client
        | Origin::Forwarded
        | Origin::CoordinatorLog
        | Origin::Marker(_)
        | Origin::Mirror(_) => Err(ApiError::new(
            ErrorCode::InvalidTxnState,
            "the batch belongs to a transaction, and its request names no transactional id",
        )),
    }
}

/// Returns the producer whose verification this produce must wait for, if any, and starts that
/// verification.
fn maybe_start_verification(
    inner: &Rc<PartitionInner>,
    acks: Acks,
    batches: &[u8],
    context: &TransactionContext,
) -> Result<Option<ProducerIdAndEpoch>, ApiError> {
    if acks == Acks::None {
        return Err(ApiError::new(
            ErrorCode::InvalidRequiredAcks,
            "transactional records must be acknowledged: set acks=all",
        ));
    }
    let (producer, sequence) = only_producer(batches)?;
    if inner.verifications.borrow().is_in_flight(producer) {
        return Ok(Some(producer));
    }
    if inner.open_transaction(producer) == Some(producer) {
        return Ok(None);
    }
    let (duplicates, is_known) = inner.log.with_producers(|producers| {
        let is_known = producers.get(producer.id).is_some();
        (check_sequences(producers, batches), is_known)
    });
    if let Duplicates::All(_) = duplicates? {
        return Ok(None);
    }
    let first = match context.txn_producer.transaction_version {
        _ if is_known => sequence,
        TransactionVersion::V1 => {
            inner
                .verifications
                .borrow_mut()
                .record_sequence(producer, sequence, now())
        }
        TransactionVersion::V2 => Sequence::ZERO,
    };
    if inner.is_verified(producer) || is_planted(Canary::VerificationSkipped) {
        // Checked after verification, so that a fenced producer whose state has expired gets the
        // fencing error instead.
        if sequence != first {
            return Err(ApiError::new(
                ErrorCode::OutOfOrderSequenceNumber,
                format!(
                    "the first batch of {producer} in this partition must begin at sequence \
                     {first}, not {sequence}: send that one first"
                ),
            ));
        }
        return inner.check_can_open_transaction(producer).map(|()| None);
    }
    if inner.closing.get() {
        return Err(stopping());
    }
    request_verification(inner, producer, context, None);
    Ok(Some(producer))
}

fn request_verification(
    inner: &Rc<PartitionInner>,
    producer: ProducerIdAndEpoch,
    context: &TransactionContext,
    caller: Option<VerificationWaiter>,
) {
    let Some(request_id) = inner
        .verifications
        .borrow_mut()
        .request_verification(producer, caller)
    else {
        return;
    };
    context
        .verification_queue
        .waiting
        .borrow_mut()
        .push(Verification {
            topic_partition: inner.log.id(),
            producer,
            txn_producer: context.txn_producer.clone(),
            request_id,
            partition: Rc::downgrade(inner),
        });
    context.verification_queue.not_empty.notify_waiters();
}

pub(super) fn open_transaction(producer: &Producer) -> Option<(ProducerIdAndEpoch, Offset)> {
    let (id, epoch) = (producer.id(), producer.epoch());
    Some((ProducerIdAndEpoch { id, epoch }, producer.open_since()?))
}

/// The producer of a transactional batch.
fn transactional_producer(batch: &BatchView<'_>) -> Option<ProducerIdAndEpoch> {
    let id = batch.producer_id().filter(|_| batch.is_transactional())?;
    let epoch = batch.producer_epoch()?;
    Some(ProducerIdAndEpoch { id, epoch })
}

/// Returns the producer that all the batches must share, and the first batch's sequence.
fn only_producer(batches: &[u8]) -> Result<(ProducerIdAndEpoch, Sequence), ApiError> {
    let mut batches = split_batches(batches).flatten();
    let first = batches.next();
    let first =
        first.and_then(|batch| Some((transactional_producer(&batch)?, batch.base_sequence()?)));
    let is_only_producer =
        |(producer, _): &_| batches.all(|batch| transactional_producer(&batch) == Some(*producer));
    first.filter(is_only_producer).ok_or_else(|| {
        ApiError::new(
            ErrorCode::InvalidRecord,
            "transactional batches are mixed with other batches: send them in a separate request",
        )
    })
}

fn check_all_verified(inner: &PartitionInner, batches: &[u8]) -> Result<(), ApiError> {
    for producer in split_batches(batches).filter_map(|batch| transactional_producer(&batch.ok()?))
    {
        if !inner.is_verified(producer) {
            return Err(ApiError::new(
                ErrorCode::InvalidTxnState,
                format!("the transaction of {producer} has ended, so the batch was not appended"),
            ));
        }
        inner.check_can_open_transaction(producer)?;
    }
    Ok(())
}

/// Maps a coordinator error to a code that clients expect in a produce response.
fn to_produce_error(rejection: &ApiError) -> ApiError {
    let code = match rejection.code {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        // Clients retry this error without refreshing their metadata.
        code if code.is_retriable() => ErrorCode::NotEnoughReplicas,
        code => code,
    };
    ApiError::new(code, rejection.message.clone())
}
