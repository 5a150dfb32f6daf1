//! The leader's append path: validates one produce or transaction marker, deduplicates it, and
//! appends it to the log.
//!
//! [`append`] is a plain function. If an admitted produce needs a scan, a roll, disk space or memory,
//! the partition's writer continues it with [`finish_append`], before any other.

use std::pin::pin;
use std::rc::Rc;

use corelog_log::{AppendError, Producers, RevocableBatches};
use corelog_protocol::{Acks, ErrorCode, LeaderEpoch, Offset, Timestamp};
use corelog_runtime::{Instant, now, timeout, turn_time, unix_millis};
use corelog_types::{ApiError, Marker, ProducerIdAndEpoch};
use futures_util::FutureExt;

use super::batches::{Batches, BatchesRef};
use super::log_validator::{AppendOrigin, CheckedBatches};
use super::mailbox::{Origin, ParkedFor, ProduceProtocol, QueuedProduce};
use super::preparation::Preparation;
use super::producers::{Duplicates, check_recent_batches, check_sequences};
use super::replica::{Appended, DuplicateProduce, RoleGeneration};
use super::reply::ProduceTicket;
use super::request::{ProduceCommand, Produced};
use super::task::with_completions;
use super::unknown_producers::{
    FirstBatch, check_unknown_producer, forget_if_known, record_refusal,
};
use super::verification::unverified_producer;
use super::{
    PartitionCompletions, PartitionInner, SLOW_IO_INTERVAL, reject_failed, send_completions,
};

/// A produce that has passed all checks that need no waiting.
struct Admitted {
    checked: CheckedBatches,
    duplicates: Duplicates,
    origin: AppendOrigin,
    time: Timestamp,
    leader_epoch: LeaderEpoch,
    role_generation: RoleGeneration,
}

enum NotAdmitted {
    Invalid(ApiError),
    /// Because of its producer's state, which a newer leader may know better.
    OutOfOrder(ApiError),
    Unverified(ProducerIdAndEpoch),
}

/// An admitted produce that has not changed the log yet.
pub(super) struct WaitingAppend {
    command: ProduceCommand<Batches>,
    reply: ProduceTicket,
    admitted: Admitted,
}

impl WaitingAppend {
    pub(super) fn acks(&self) -> Acks {
        self.command.acks
    }

    pub(super) fn bytes(&self) -> usize {
        self.command.batches.len()
    }
}

/// What the log was asked to append.
struct Attempt {
    base_offset: Offset,
    bytes: u64,
    /// The leading batches, which an earlier attempt has appended.
    duplicate_prefix: Option<Produced>,
    acks: Acks,
    deadline: Instant,
}

/// Appends, rejects or parks a produce, or returns it if it has to wait. Below acks=all, the caller has
/// checked the lease.
#[inline]
pub(super) fn append(
    inner: &Rc<PartitionInner>,
    produce: QueuedProduce<BatchesRef<'_>>,
) -> Option<WaitingAppend> {
    let admitted = match admit(inner, &produce) {
        Ok(admitted) => admitted,
        Err(not_admitted) => {
            reject_or_park(inner, produce, not_admitted);
            return None;
        }
    };
    let (command, checked) = (&produce.command, &admitted.checked);
    let is_ready = admitted.duplicates == Duplicates::Nothing
        && !checked.needs_scan
        && !checked.needs_recompression
        && !matches!(command.batches, BatchesRef::Owned(Batches::Reserved(_)));
    if is_ready {
        let attempt = Attempt {
            base_offset: inner.log.log_end_offset(),
            bytes: command.batches.len() as u64,
            duplicate_prefix: None,
            acks: command.acks,
            deadline: command.deadline,
        };
        let (epoch, now_ms) = (admitted.leader_epoch, admitted.time.get());
        let appended = inner
            .log
            .try_append(&command.batches, epoch, checked.append_time, now_ms);
        if let Err(error) = &appended {
            let first = FirstBatch::of(&command.batches);
            record_refusal(inner, first, reject_append(error).code);
        }
        if !matches!(appended, Ok(false)) {
            record_append(
                inner,
                &attempt,
                checked,
                appended.map(drop),
                Some(produce.reply),
            );
            return None;
        }
    }
    Some(WaitingAppend {
        command: produce.command.map(BatchesRef::into_owned),
        reply: produce.reply,
        admitted,
    })
}

#[inline]
fn admit(
    inner: &Rc<PartitionInner>,
    produce: &QueuedProduce<BatchesRef<'_>>,
) -> Result<Admitted, NotAdmitted> {
    use NotAdmitted::{Invalid, OutOfOrder, Unverified};
    let (command, batches) = (&produce.command, &*produce.command.batches);
    let origin = match (&produce.origin, produce.protocol) {
        (Origin::Coordinator, _) => AppendOrigin::Coordinator,
        (_, ProduceProtocol::Native) => AppendOrigin::Client,
        (
            _,
            ProduceProtocol::Kafka {
                validates_compressed,
            },
        ) => AppendOrigin::KafkaClient {
            validates_compressed,
        },
    };
    if command.deadline <= turn_time() {
        return Err(Invalid(not_appended_in_time()));
    }
    if let Some(failure) = inner.shard_log.failure() {
        return Err(Invalid(reject_failed(&failure)));
    }
    // acks=all fails here only if the lease has expired and the metadata is outdated too.
    inner.check_not_deposed().map_err(Invalid)?;
    let time = Timestamp::new(unix_millis());
    let (epoch, acks) = (command.leader_epoch, command.acks);
    let replica = inner.replica.borrow();
    let checked = replica.check_append(epoch, origin, acks, batches, time);
    let checked = checked.map_err(Invalid)?;
    // A coordinator has its own limits. After a rejection it would reload its log, and try again.
    if !matches!(produce.origin, Origin::Coordinator | Origin::CoordinatorLog) {
        let compactable = replica.rules().check_compactable(&inner.shard_log, batches);
        compactable.map_err(Invalid)?;
    }
    drop(replica);
    if checked.has_transactional {
        let unverified = unverified_producer(inner, &produce.origin, acks, batches);
        if let Some(producer) = unverified.map_err(OutOfOrder)? {
            return Err(Unverified(producer));
        }
    } else if checked.has_sequences {
        check_unknown_producer(inner, batches).map_err(OutOfOrder)?;
    }
    let check_sequences = |producers: &mut Producers| check_sequences(producers, batches);
    let duplicates = match checked.has_sequences {
        true => inner
            .log
            .with_producers(check_sequences)
            .map_err(OutOfOrder)?,
        false => Duplicates::Nothing,
    };
    let (leader_epoch, role_generation) = inner.leadership();
    Ok(Admitted {
        checked,
        duplicates,
        origin,
        time,
        leader_epoch,
        role_generation,
    })
}

#[cold]
fn reject_or_park(
    inner: &Rc<PartitionInner>,
    produce: QueuedProduce<BatchesRef<'_>>,
    why: NotAdmitted,
) {
    match why {
        NotAdmitted::Invalid(rejection) => {
            let first = FirstBatch::of(&produce.command.batches);
            record_refusal(inner, first, rejection.code);
            reject_invalid(inner, produce.reply, rejection);
        }
        NotAdmitted::OutOfOrder(rejection) => {
            let is_kafka = matches!(produce.protocol, ProduceProtocol::Kafka { .. });
            match inner.last_refusal.explain(&rejection).filter(|_| is_kafka) {
                // Not through `reject`, which would record it as a new refusal.
                Some(retriable) => produce.reply.complete(inner.rejected(retriable)),
                None => inner.reject_with_proof(produce.reply, rejection),
            }
        }
        NotAdmitted::Unverified(producer) => inner
            .mailbox
            .park(ParkedFor::Verification(producer), produce.into_owned()),
    }
}

pub(super) async fn finish_append(inner: &Rc<PartitionInner>, waiting: WaitingAppend) {
    let WaitingAppend {
        command,
        reply,
        admitted,
    } = waiting;
    let Admitted {
        checked,
        duplicates,
        origin,
        time,
        leader_epoch,
        role_generation,
    } = admitted;
    let is_transactional = checked.has_transactional;
    // The writer may have started after a role change, or after the topic's deletion.
    let closed = inner.replica.borrow().closed().cloned();
    if let Some(rejection) = closed.or_else(|| inner.deposed_since(role_generation)) {
        return inner.reject(reply, rejection);
    }
    let is_kafka = matches!(origin, AppendOrigin::KafkaClient { .. });
    if let Some(duplicates) = duplicates.among(&command.batches)
        && (is_kafka || inner.mirror.get().is_some())
    {
        // Boxed, so that this rare path does not enlarge the future.
        let check = Box::pin(check_recent_batches(
            inner,
            duplicates,
            is_kafka,
            command.deadline,
        ));
        if let Err(rejection) = check.await {
            return inner.reject_with_proof(reply, rejection);
        }
    }
    let (mut batches, duplicate_prefix) = match duplicates {
        Duplicates::Nothing => (command.batches, None),
        Duplicates::Prefix {
            original,
            rest_from,
        } => {
            let rest = command.batches.into_bytes().slice(rest_from..);
            (rest.into(), Some(original))
        }
        Duplicates::All(original) => {
            return respond_to_retry(inner, &command, original, is_transactional, reply);
        }
    };
    let first = FirstBatch::of(&batches);
    let _rewriting;
    if checked.needs_scan || checked.needs_recompression {
        let preparation = Preparation {
            inner,
            origin,
            role_generation,
            time,
            acks: command.acks,
            deadline: command.deadline,
        };
        // Boxed, so that this path does not enlarge the future.
        (_rewriting, batches) = match Box::pin(preparation.run(&checked, batches)).await {
            Ok(prepared) => prepared,
            Err(rejection) => {
                record_refusal(inner, first, rejection.code);
                return reject_invalid(inner, reply, rejection);
            }
        };
    }
    let base_offset = inner.log.log_end_offset();
    let attempt = Attempt {
        base_offset,
        bytes: batches.len() as u64,
        duplicate_prefix,
        acks: command.acks,
        deadline: command.deadline,
    };
    let received = RevocableBatches::default();
    let mut appending = pin!(async {
        let log = &inner.log;
        match (batches, checked.append_time) {
            (Batches::Reserved(reservation), None) => {
                log.append_reservation(reservation, leader_epoch).await
            }
            (Batches::Reserved(reservation), time) => {
                let append = log.append(&reservation, base_offset, leader_epoch, time);
                append.await.map(drop)
            }
            (Batches::Received(batches), time) => {
                received.set(batches);
                log.append_revocable(&received, leader_epoch, time).await
            }
        }
    });
    // Coordinator appends never time out. A coordinator reloads its log after an error, and would
    // miss an append that completed later.
    let has_deadline = origin != AppendOrigin::Coordinator && command.acks != Acks::None;
    let mut reply = Some(reply);
    let appended = match appending.as_mut().now_or_never() {
        Some(appended) => appended,
        None => loop {
            let mut wait = SLOW_IO_INTERVAL;
            if has_deadline && reply.is_some() {
                wait = wait.min(command.deadline.duration_since(now()));
            }
            if let Ok(appended) = timeout(wait, &mut appending).await {
                break appended;
            }
            inner.reject_waiting_if_replaced();
            let rejection = (inner.deposed_since(role_generation))
                .or_else(|| inner.check_not_deposed().err())
                .or_else(|| (command.deadline <= now()).then(still_appending));
            if let Some(rejection) = rejection
                && let Some(reply) = reply.take_if(|_| has_deadline)
            {
                received.revoke();
                inner.reject(reply, rejection);
            }
        },
    };
    forget_if_known(inner, first);
    if let Err(error) = &appended {
        record_refusal(inner, first, reject_append(error).code);
    }
    match (inner.deposed_since(role_generation), reply) {
        (None, reply) => record_append(inner, &attempt, &checked, appended, reply),
        (Some(rejection), Some(reply)) => inner.reject(reply, rejection),
        (Some(_), None) => {}
    }
}

/// Tells the replica what the log has taken, which after an error may be a part of the batches.
#[inline]
fn record_append(
    inner: &PartitionInner,
    attempt: &Attempt,
    checked: &CheckedBatches,
    result: Result<(), AppendError>,
    reply: Option<ProduceTicket>,
) {
    let (end_offset, bytes) = (inner.log.log_end_offset(), attempt.bytes);
    let records = (end_offset.get() - attempt.base_offset.get()).unsigned_abs();
    let appended = || Appended {
        produced: Produced {
            last_offset: Offset::new(end_offset.get() - 1),
            // The response starts at the batches that an earlier attempt already appended.
            ..attempt.duplicate_prefix.unwrap_or(Produced {
                base_offset: attempt.base_offset,
                last_offset: attempt.base_offset,
                log_append_time: checked.append_time,
            })
        },
        bytes,
        is_transactional: checked.has_transactional,
    };
    if result.is_ok() {
        assert!(records > 0, "a checked produce holds records");
        inner.count_produced(records, bytes);
        let acks = inner.note_acks(attempt.acks, end_offset);
        if let Some(reply) = reply {
            return with_completions(|completions| {
                (inner.replica.borrow_mut()).appended(
                    appended(),
                    acks,
                    attempt.deadline,
                    reply,
                    completions,
                );
            });
        }
    }
    if records > 0 {
        inner
            .replica
            .borrow_mut()
            .appended_without_reply(appended());
        inner.advance();
    }
    if let (Err(error), Some(reply)) = (result, reply) {
        inner.reject(reply, reject_append(&error));
    }
}

/// Appends a transaction marker, unless there is no transaction for it to end. The topic's
/// validation rules do not apply to markers.
pub(super) async fn append_marker(
    inner: &PartitionInner,
    marker: &Marker,
    command: ProduceCommand<Batches>,
    reply: ProduceTicket,
) {
    if let Some(failure) = inner.shard_log.failure() {
        return inner.reject(reply, reject_failed(&failure));
    }
    let checked = inner.replica.borrow().check_marker(command.leader_epoch);
    if let Err(rejection) = checked {
        return inner.reject(reply, rejection);
    }
    let is_skipped = inner.has_only_source_transactions();
    if is_skipped && let Err(rejection) = Box::pin(inner.skip_marker(marker)).await {
        return inner.reject(reply, rejection);
    }
    let mut completions = PartitionCompletions::default();
    if !is_skipped && inner.on_marker(marker) {
        let offset = inner.log.log_end_offset();
        let (leader_epoch, role_generation) = inner.leadership();
        let append = inner
            .log
            .append(&command.batches, offset, leader_epoch, None);
        if let Err(error) = append.await {
            return inner.reject(reply, reject_append(&error));
        }
        if let Some(rejection) = inner.deposed_since(role_generation) {
            return inner.reject(reply, rejection);
        }
        let appended = Appended {
            produced: Produced {
                base_offset: offset,
                last_offset: offset,
                log_append_time: None,
            },
            bytes: command.batches.len() as u64,
            is_transactional: true,
        };
        let mut replica = inner.replica.borrow_mut();
        replica.appended(
            appended,
            command.acks,
            command.deadline,
            reply,
            &mut completions,
        );
    } else {
        let mut replica = inner.replica.borrow_mut();
        replica.marker_not_needed(command.deadline, reply, &mut completions);
    }
    send_completions(&mut completions);
}

/// Acknowledges duplicate batches once the originals are as durable as a new append would have to
/// be.
fn respond_to_retry(
    inner: &PartitionInner,
    command: &ProduceCommand<Batches>,
    original: Produced,
    is_transactional: bool,
    reply: ProduceTicket,
) {
    inner.metrics.produce_retries.add(1);
    let mut completions = PartitionCompletions::default();
    if is_transactional {
        let mut replica = inner.replica.borrow_mut();
        replica.acknowledge_transactional_duplicate(
            original,
            command.deadline,
            reply,
            &mut completions,
        );
    } else {
        let acks = inner.note_acks(command.acks, inner.log.log_end_offset());
        let mut replica = inner.replica.borrow_mut();
        let durable_end = inner.log.durable_end_offset(replica.durability());
        let retry = DuplicateProduce {
            original,
            durable_end,
            acks,
            deadline: command.deadline,
        };
        replica.acknowledge_duplicate(retry, reply, &mut completions);
    }
    send_completions(&mut completions);
}

impl PartitionInner {
    #[inline]
    pub(super) fn count_produced(&self, records: u64, bytes: u64) {
        self.metrics.produce_records.add(records);
        self.traffic.produce_records.add(records);
        self.metrics.produce_bytes.add(bytes);
        self.traffic.produce_bytes.add(bytes);
        self.log.time_append();
    }

    pub(super) fn leadership(&self) -> (LeaderEpoch, RoleGeneration) {
        let replica = self.replica.borrow();
        (replica.leader_epoch(), replica.role_generation())
    }

    /// Returns an error if the role changed while an append was waiting. The appended records stay
    /// in the log under the old leader epoch, and are truncated if the next leader lacks them.
    pub(super) fn deposed_since(&self, role_generation: RoleGeneration) -> Option<ApiError> {
        self.replica
            .borrow()
            .check_role_generation(role_generation)
            .err()
    }
}

pub(super) fn not_appended_in_time() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        "the records were not appended: the request timed out behind earlier appends or waiting \
         for the transaction coordinator",
    )
}

fn still_appending() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        "the records have waited for the disk or for memory (shard.memory.bytes) until the deadline, and may still \
         be appended",
    )
}

#[warn(clippy::wildcard_enum_match_arm)]
pub(super) fn reject_append(error: &AppendError) -> ApiError {
    let code = match error {
        AppendError::TooLarge { .. } => ErrorCode::RecordListTooLarge,
        AppendError::Stopped(_) | AppendError::DiskFull { .. } => ErrorCode::KafkaStorageError,
        AppendError::Malformed(_) => ErrorCode::CorruptMessage,
        AppendError::Revoked => ErrorCode::RequestTimedOut,
        AppendError::Deleted => ErrorCode::UnknownTopicOrPartition,
        _ => ErrorCode::UnknownServerError,
    };
    ApiError::new(code, error.to_string())
}

/// All clocks of a frozen virtual machine stand still. When it resumes, new timestamps seem to lie
/// in the future and the lease seems valid, so the leader first proves that it still leads.
fn reject_invalid(inner: &Rc<PartitionInner>, reply: ProduceTicket, rejection: ApiError) {
    match rejection.code {
        ErrorCode::InvalidTimestamp => inner.reject_with_proof(reply, rejection),
        // The topic's settings may have changed.
        _ => inner.reject(reply, inner.unless_lease_expired(rejection)),
    }
}
