//! Handles Produce responses: completes, retries, splits or fails each batch.

use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::native::{ProducePartitionResponse, ProduceResponse};
use corelog_protocol::{Acks, ErrorCode};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::accumulator::{Accumulator, FailedBatches, Route};
use super::batch::SealedBatch;
use super::delivery::{BatchOutcome, Written};
use super::node::{CompletedRequest, InFlightBatches, NodeQueue};
use super::shared::Shared;
use crate::backoff::wait_after;
use crate::cluster::Node;
use crate::error::{ProduceError, RequestError, message_or_default};

/// A new leader is elected within milliseconds, so after a leader change the backoff starts this
/// many doublings below `retry.backoff.ms`.
const QUICK_RETRIES: u32 = 5;
/// Quick retries are disabled below this `retries` value, so that they do not exhaust it.
const MIN_RETRIES_FOR_QUICK_RETRY: u32 = 100;

/// One batch of a request.
struct Part {
    accumulator: Arc<Accumulator>,
    batch: SealedBatch,
    route: Route,
}

impl InFlightBatches {
    fn parts(self) -> impl Iterator<Item = Part> {
        let Self {
            accumulator,
            batches,
            route,
            ..
        } = self;
        batches.into_iter().map(move |batch| Part {
            accumulator: Arc::clone(&accumulator),
            batch,
            route: route.clone(),
        })
    }
}

/// Handles the result for every batch of a request.
pub(super) fn settle(reply: CompletedRequest, queue: &Arc<NodeQueue>, shared: &Arc<Shared>) {
    let CompletedRequest { sent, result } = reply;
    match result {
        Ok(response) if shared.settings.acks == Acks::None => {
            debug_assert!(response.partitions.is_empty(), "acks=0 has no response");
            for part in sent.into_iter().flat_map(InFlightBatches::parts) {
                let written = Written {
                    base_offset: None,
                    log_append_time: None,
                };
                acknowledge(part, written, shared);
            }
        }
        Ok(response) => settle_each(sent, response, queue, shared),
        // The request was never sent, and a retry would fail too: `collect` already respects the
        // broker's limits where it can.
        Err(RequestError::Connection(error)) if !error.is_retriable() => {
            for part in sent.into_iter().flat_map(InFlightBatches::parts) {
                fail_unsendable(part, error.to_string(), shared);
            }
        }
        Err(RequestError::Connection(error)) => {
            for part in sent.into_iter().flat_map(InFlightBatches::parts) {
                retry(part, error.to_string(), None, shared);
            }
            shared.want_metadata();
        }
        Err(RequestError::Broker { code, message, .. }) => {
            for sent in sent {
                handle_partition_error(sent, code, &message, queue, shared);
            }
        }
    }
}

fn settle_each(
    sent: Vec<InFlightBatches>,
    response: ProduceResponse,
    queue: &Arc<NodeQueue>,
    shared: &Arc<Shared>,
) {
    let mut responses: Vec<Option<ProducePartitionResponse>> =
        response.partitions.into_iter().map(Some).collect();
    for (position, sent) in sent.into_iter().enumerate() {
        let wanted = (sent.route.topic_id, sent.accumulator.partition().partition);
        let is_mine = |reply: &Option<ProducePartitionResponse>| {
            reply
                .as_ref()
                .is_some_and(|reply| (reply.topic_id, reply.partition) == wanted)
        };
        // Responses are normally in request order, but the protocol does not guarantee it.
        let place = if responses.get(position).is_some_and(is_mine) {
            Some(position)
        } else {
            responses.iter().position(is_mine)
        };
        let Some(reply) = place.and_then(|place| responses[place].take()) else {
            for part in sent.parts() {
                let failure = "the broker's response omits it".to_owned();
                retry(part, failure, None, shared);
            }
            continue;
        };
        if let Some(hint) = reply.hint {
            let node = Node {
                broker: hint.broker,
                shard: hint.shard,
            };
            shared.reroute(&sent.accumulator, node, &sent.route);
        }
        if reply.error == ErrorCode::None {
            acknowledge_all(sent, &reply, shared);
        } else {
            let message = message_or_default(reply.error, reply.error_message);
            handle_partition_error(sent, reply.error, &message, queue, shared);
        }
    }
}

/// Assigns consecutive offsets from `base_offset`. This is valid because possible duplicates are
/// always sent alone.
fn acknowledge_all(
    sent: InFlightBatches,
    response: &ProducePartitionResponse,
    shared: &Arc<Shared>,
) {
    let mut base_offset = response.base_offset.checked_add(sent.expired_records);
    for part in sent.parts() {
        let records = i64::from(part.batch.records);
        let written = Written {
            base_offset,
            log_append_time: response.log_append_time,
        };
        acknowledge(part, written, shared);
        base_offset = base_offset.and_then(|offset| offset.checked_add(records));
    }
}

fn acknowledge(part: Part, written: Written, shared: &Arc<Shared>) {
    shared.metrics.batches.add(1);
    shared.metrics.records.add(u64::from(part.batch.records));
    shared.metrics.bytes.add(part.batch.finished().len() as u64);
    shared.cluster.stalls().served(part.accumulator.partition());
    let latency = part.batch.opened.elapsed();
    shared
        .metrics
        .latencies
        .record(latency, u64::from(part.batch.records));
    part.accumulator
        .acknowledged(&part.batch, part.route.topic_id);
    part.batch.settle(Ok(written));
    shared.list(&part.accumulator);
}

/// Handles an error that covers all of a partition's batches. Any one of them may have caused it,
/// so each is retried alone before an error counts as fatal.
fn handle_partition_error(
    sent: InFlightBatches,
    code: ErrorCode,
    message: &str,
    queue: &Arc<NodeQueue>,
    shared: &Arc<Shared>,
) {
    let were_together = sent.batches.len() > 1 || sent.expired_records > 0;
    let is_final = !code.is_retriable() && !is_sequence_error(code);
    for mut part in sent.parts() {
        part.batch.is_suspect |= were_together;
        if were_together && is_final {
            part.batch.may_be_written |= !was_not_appended(code);
            part.batch.attempts -= 1;
            shared.metrics.retries.add(1);
            let outcome = Arc::clone(part.batch.completion.outcome());
            put_back(&part.accumulator, &outcome, vec![part.batch], shared);
        } else {
            handle_batch_error(part, code, message.to_owned(), queue, shared);
        }
    }
}

/// Retries, splits or fails a batch, depending on the error code.
fn handle_batch_error(
    part: Part,
    code: ErrorCode,
    message: String,
    queue: &Arc<NodeQueue>,
    shared: &Arc<Shared>,
) {
    if needs_metadata_refresh(code) {
        part.accumulator.forget_route(queue);
        shared.want_metadata();
    }
    if code == ErrorCode::MessageTooLarge && part.batch.records > 1 {
        part.accumulator
            .lower_batch_limit(part.batch.finished().len());
        if may_be_split(&part.batch) {
            split(part, shared);
            return;
        }
    }
    if part.batch.stamp.is_some() {
        match code {
            // The batch is in the log, but too old for the broker to know its offset.
            ErrorCode::DuplicateSequenceNumber => {
                let written = Written {
                    base_offset: None,
                    log_append_time: None,
                };
                acknowledge(part, written, shared);
                return;
            }
            code if is_sequence_error(code) => {
                let is_unrecoverable = part.accumulator.out_of_order(&part.batch);
                // A transaction cannot continue after an epoch bump.
                let is_final = shared.transactions.is_some()
                    && (is_unrecoverable || code != ErrorCode::OutOfOrderSequenceNumber);
                if !is_final {
                    retry(part, format!("{code}: {message}"), Some(code), shared);
                    return;
                }
            }
            _ => {}
        }
    }
    if code.is_retriable() {
        let why = format!("{code}: {message}");
        let stalls = shared.cluster.stalls();
        stalls.record_rejection(part.accumulator.partition(), &why);
        retry(part, why, Some(code), shared);
        return;
    }
    warn!(partition = %part.accumulator.partition(), %code, message, "a batch was refused");
    let error = ProduceError::Broker {
        partition: part.accumulator.partition().clone(),
        code,
        message,
    };
    give_up(part.accumulator, part.batch, error, shared);
}

/// Splits a batch that exceeds the broker's frame limit, or fails it if it cannot be split.
pub(super) fn handle_oversized(sent: InFlightBatches, max_payload: usize, shared: &Arc<Shared>) {
    for part in sent.parts() {
        let size = part.batch.finished().len();
        if part.batch.records > 1 {
            part.accumulator.lower_batch_limit(size);
        }
        if may_be_split(&part.batch) {
            split(part, shared);
            continue;
        }
        let reason =
            format!("it takes {size} bytes, the broker accepts {max_payload} in a request");
        fail_unsendable(part, reason, shared);
    }
}

fn fail_unsendable(part: Part, reason: String, shared: &Arc<Shared>) {
    warn!(partition = %part.accumulator.partition(), reason, "a batch cannot be sent");
    let error = ProduceError::Unsendable {
        partition: part.accumulator.partition().clone(),
        reason,
    };
    give_up(part.accumulator, part.batch, error, shared);
}

/// The broker deduplicates whole batches, so splitting a possibly written batch would duplicate its
/// records.
fn may_be_split(batch: &SealedBatch) -> bool {
    let would_double = batch.may_be_written && batch.stamp.is_some();
    batch.records > 1 && !would_double
}

/// Splits a batch that exceeds the topic's or the frame's limit, and requeues the halves.
fn split(part: Part, shared: &Arc<Shared>) {
    let Part {
        accumulator, batch, ..
    } = part;
    debug!(
        partition = %accumulator.partition(),
        bytes = batch.finished().len(),
        records = batch.records,
        "a batch is too large and is split"
    );
    shared.metrics.retries.add(1);
    let outcome = Arc::clone(batch.completion.outcome());
    put_back(&accumulator, &outcome, batch.split(), shared);
}

/// Requeues `batches` without backoff, in place of the batch with this `outcome`.
fn put_back(
    accumulator: &Arc<Accumulator>,
    outcome: &Arc<BatchOutcome>,
    batches: Vec<SealedBatch>,
    shared: &Arc<Shared>,
) {
    match accumulator.requeue_parts(outcome, batches) {
        Ok(()) => shared.list(accumulator),
        Err(gone) => fail_batches(gone, shared),
    }
}

/// Whether the error concerns the sequence number or the producer's id and epoch.
fn is_sequence_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::OutOfOrderSequenceNumber
            | ErrorCode::UnknownProducerId
            | ErrorCode::InvalidProducerEpoch
    )
}

fn leader_has_moved(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
    )
}

fn needs_metadata_refresh(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::KafkaStorageError
    )
}

/// Puts a batch back for another attempt, as long as `retries` and `delivery.timeout.ms` allow.
fn retry(mut part: Part, failure: String, code: Option<ErrorCode>, shared: &Arc<Shared>) {
    let settings = &shared.settings;
    let age = part.batch.opened.elapsed();
    part.batch.may_be_written |= !code.is_some_and(was_not_appended);
    if part.batch.attempts > settings.retries || age >= settings.delivery_timeout {
        let error = match code {
            Some(code) if part.batch.attempts > settings.retries => ProduceError::Broker {
                partition: part.accumulator.partition().clone(),
                code,
                message: failure,
            },
            _ => timeout(&part.accumulator, &part.batch, Some(failure)),
        };
        give_up(part.accumulator, part.batch, error, shared);
        return;
    }
    debug!(
        partition = %part.accumulator.partition(),
        attempts = part.batch.attempts,
        failure,
        "retrying a batch"
    );
    shared.metrics.retries.add(1);
    let mut backoff = settings.connection.retry_backoff;
    if settings.retries >= MIN_RETRIES_FOR_QUICK_RETRY
        && code.is_none_or(leader_has_moved)
        && shared
            .cluster
            .image()
            .has_other_brokers(part.route.queue.node.broker)
    {
        backoff.first /= 1 << QUICK_RETRIES;
    }
    let wait = wait_after(backoff, part.batch.attempts.saturating_sub(1));
    part.batch.last_failure = Some(failure);
    let Part {
        accumulator, batch, ..
    } = part;
    match accumulator.requeue(batch, wait) {
        Ok(()) => list_later(accumulator, wait, shared),
        Err(gone) => fail_batches(gone, shared),
    }
}

/// Fails the batches of an unanswered request that were opened at or before `opened`.
pub(super) fn expire_in_flight(
    sent: &mut [InFlightBatches],
    opened: Instant,
    shared: &Arc<Shared>,
) {
    for part in sent {
        let expired = part
            .batches
            .iter()
            .take_while(|it| it.opened <= opened)
            .count();
        for mut batch in part.batches.drain(..expired) {
            part.expired_records += i64::from(batch.records);
            batch.may_be_written = true;
            let reason = batch.last_failure.take().unwrap_or_else(|| {
                "the broker has not responded, or a quota delays its response".to_owned()
            });
            let error = timeout(&part.accumulator, &batch, Some(reason));
            give_up(Arc::clone(&part.accumulator), batch, error, shared);
        }
    }
}

/// Fails the batches of a deleted partition or an aborted transaction.
pub(super) fn fail_batches(gone: FailedBatches, shared: &Arc<Shared>) {
    for (batch, error) in gone.each() {
        fail(batch, error, shared);
    }
}

/// Fails a partition's queued batches, which would otherwise wait for `delivery.timeout.ms`.
pub(super) fn deny_queued(accumulator: &Accumulator, cause: &impl ToString, shared: &Arc<Shared>) {
    for batch in accumulator.take_expired(Instant::now()) {
        fail(batch, ProduceError::access_denied(cause), shared);
    }
}

/// Fails an in-flight batch, and reschedules its partition.
fn give_up(
    accumulator: Arc<Accumulator>,
    batch: SealedBatch,
    error: ProduceError,
    shared: &Arc<Shared>,
) {
    accumulator.given_up(&batch);
    fail(batch, error, shared);
    shared.list(&accumulator);
}

/// Fails a batch that was removed from its accumulator, and its transaction.
pub(super) fn fail(batch: SealedBatch, error: ProduceError, shared: &Arc<Shared>) {
    shared.metrics.errors.add(u64::from(batch.records));
    // Do this first: once the batch is settled, its transaction can end and the next one begin.
    if let Some(transactions) = &shared.transactions {
        transactions.fail(error.clone().into(), shared);
    }
    batch.settle(Err(error));
}

/// Whether the error guarantees that the batch is not in the log.
fn was_not_appended(code: ErrorCode) -> bool {
    match code {
        ErrorCode::UnknownServerError | ErrorCode::DuplicateSequenceNumber => false,
        ErrorCode::CorruptMessage
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch
        | ErrorCode::UnknownTopicId
        | ErrorCode::ThrottlingQuotaExceeded => true,
        // Non-retriable errors are raised before the append.
        _ => !code.is_retriable(),
    }
}

/// The error for an expired batch.
pub(super) fn timeout(
    accumulator: &Accumulator,
    batch: &SealedBatch,
    failure: Option<String>,
) -> ProduceError {
    ProduceError::DeliveryTimeout {
        partition: accumulator.partition().clone(),
        attempts: batch.attempts,
        waited: batch.opened.elapsed(),
        reason: failure
            .or_else(|| batch.last_failure.clone())
            .unwrap_or_else(|| {
                let reason = if accumulator.has_route() {
                    "it was never sent"
                } else {
                    "no leader of the partition is known"
                };
                reason.to_owned()
            }),
    }
}

/// Reschedules a partition after its backoff.
fn list_later(accumulator: Arc<Accumulator>, wait: Duration, shared: &Arc<Shared>) {
    let later = Arc::downgrade(shared);
    let at = Instant::now() + wait;
    shared.spawn(async move {
        tokio::time::sleep_until(at).await;
        if let Some(shared) = later.upgrade() {
            shared.list(&accumulator);
        }
    });
}
