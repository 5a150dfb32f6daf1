//! The leader's append path: validates one produce or transaction marker taken from the mailbox,
//! deduplicates it, and appends it to the log.

use std::pin::pin;
use std::rc::Rc;

use corelog_log::{AppendError, Producers, RevocableBatches};
use corelog_protocol::{Acks, ErrorCode, LeaderEpoch, Offset, Timestamp};
use corelog_runtime::{now, timeout, unix_millis};
use corelog_types::{ApiError, Marker};
use futures_util::FutureExt;

use super::batches::Batches;
use super::log_validator::AppendOrigin;
use super::mailbox::{Origin, ProduceProtocol, QueuedProduce};
use super::preparation::Preparation;
use super::producers::{Duplicates, check_recent_batches, check_sequences};
use super::replica::{Appended, DuplicateProduce, RoleGeneration};
use super::reply::ProduceReply;
use super::request::{ProduceCommand, Produced};
use super::verification::{check_unknown_producer, verify_or_park};
use super::{
    PartitionCompletions, PartitionInner, SLOW_IO_INTERVAL, reject_failed, send_completions,
};

pub(super) async fn append(inner: &Rc<PartitionInner>, produce: QueuedProduce) {
    let command = &produce.command;
    let metrics = &inner.metrics;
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
    // acks=all does not wait for the lease: a deposed leader cannot get the ISR's acknowledgements.
    // It fails below only if the lease has expired and the metadata is outdated too.
    if command.acks != Acks::All
        && let Err(rejection) = inner.wait_for_lease().await
    {
        return inner.reject(produce.reply, rejection);
    }
    let time = Timestamp::new(unix_millis());
    let checked = if command.deadline <= now() {
        Err(not_appended_in_time())
    } else if let Some(failure) = inner.shard_log.failure() {
        Err(reject_failed(&failure))
    } else if let Err(rejection) = inner.check_not_deposed() {
        Err(rejection)
    } else {
        let replica = inner.replica.borrow();
        let (epoch, acks) = (command.leader_epoch, command.acks);
        replica.check_append(epoch, origin, acks, &command.batches, time)
    };
    let checked = match checked {
        Ok(checked) => checked,
        Err(rejection) => return reject_invalid(inner, produce.reply, rejection),
    };
    let is_transactional = checked.has_transactional;
    let admitted = match is_transactional {
        true => verify_or_park(inner, produce),
        false => Some(produce),
    };
    let Some(QueuedProduce { command, reply, .. }) = admitted else {
        return;
    };
    let duplicates = if checked.has_sequences {
        if !is_transactional && let Err(rejection) = check_unknown_producer(inner, &command.batches)
        {
            return inner.reject_with_proof(reply, rejection);
        }
        let check_sequences =
            |producers: &mut Producers| check_sequences(producers, &command.batches);
        match inner.log.with_producers(check_sequences) {
            Ok(duplicates) => duplicates,
            Err(rejection) => return inner.reject_with_proof(reply, rejection),
        }
    } else {
        Duplicates::Nothing
    };
    if let Some(duplicates) = duplicates.among(&command.batches)
        && matches!(origin, AppendOrigin::KafkaClient { .. })
    {
        // Boxed, so that this rare path does not enlarge every partition's task.
        let check = Box::pin(check_recent_batches(inner, duplicates, command.deadline));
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
    let (leader_epoch, role_generation) = inner.leadership();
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
        // Boxed, so that this future does not enlarge every partition's task.
        (_rewriting, batches) = match Box::pin(preparation.run(&checked, batches)).await {
            Ok(prepared) => prepared,
            Err(rejection) => return reject_invalid(inner, reply, rejection),
        };
    }
    let bytes = batches.len() as u64;
    let base_offset = inner.log.log_end_offset();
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
    let reject = |reply: Option<ProduceReply>, rejection| {
        if let Some(reply) = reply {
            inner.reject(reply, rejection);
        }
    };
    if let Some(rejection) = inner.deposed_since(role_generation) {
        return reject(reply, rejection);
    }
    let end_offset = inner.log.log_end_offset();
    let produced = (end_offset > base_offset).then(|| Produced {
        base_offset,
        last_offset: Offset::new(end_offset.get() - 1),
        log_append_time: checked.append_time,
    });
    let appended = match (appended, produced) {
        (Ok(_), Some(produced)) => {
            let records = (end_offset.get() - base_offset.get()).unsigned_abs();
            metrics.produce_records.add(records);
            inner.traffic.produce_records.add(records);
            // The response starts at the batches that an earlier attempt already appended.
            let produced = match duplicate_prefix {
                Some(duplicate_prefix) => Produced {
                    last_offset: produced.last_offset,
                    ..duplicate_prefix
                },
                None => produced,
            };
            Appended {
                produced,
                bytes,
                is_transactional,
            }
        }
        (Ok(_), None) => unreachable!("a checked produce holds records"),
        (Err(error), partial_append) => {
            if let Some(produced) = partial_append {
                let partial_append = Appended {
                    produced,
                    bytes,
                    is_transactional,
                };
                inner
                    .replica
                    .borrow_mut()
                    .appended_without_reply(partial_append);
                inner.advance();
            }
            return reject(reply, reject_append(&error));
        }
    };
    metrics.produce_bytes.add(bytes);
    inner.traffic.produce_bytes.add(bytes);
    let Some(reply) = reply else {
        inner.replica.borrow_mut().appended_without_reply(appended);
        return inner.advance();
    };
    let mut completions = PartitionCompletions::default();
    inner.replica.borrow_mut().appended(
        appended,
        command.acks,
        command.deadline,
        reply,
        &mut completions,
    );
    send_completions(&mut completions);
}

/// Appends a transaction marker, unless there is no transaction for it to end. The topic's
/// validation rules do not apply to markers.
pub(super) async fn append_marker(
    inner: &PartitionInner,
    marker: &Marker,
    command: ProduceCommand<Batches>,
    reply: ProduceReply,
) {
    if let Some(failure) = inner.shard_log.failure() {
        return inner.reject(reply, reject_failed(&failure));
    }
    let checked = inner.replica.borrow().check_marker(command.leader_epoch);
    if let Err(rejection) = checked {
        return inner.reject(reply, rejection);
    }
    let mut completions = PartitionCompletions::default();
    if inner.on_marker(marker) {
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
    reply: ProduceReply,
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
        let mut replica = inner.replica.borrow_mut();
        let durable_end = inner.log.end_offset_at(replica.durability());
        let retry = DuplicateProduce {
            original,
            durable_end,
            acks: command.acks,
            deadline: command.deadline,
        };
        replica.acknowledge_duplicate(retry, reply, &mut completions);
    }
    send_completions(&mut completions);
    // Wake the task so that it rearms its timer for this deadline.
    inner.waker.wake();
}

impl PartitionInner {
    fn leadership(&self) -> (LeaderEpoch, RoleGeneration) {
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
fn reject_invalid(inner: &Rc<PartitionInner>, reply: ProduceReply, rejection: ApiError) {
    match rejection.code {
        ErrorCode::InvalidTimestamp => inner.reject_with_proof(reply, rejection),
        // The topic's settings may have changed.
        _ => inner.reject(reply, inner.unless_lease_expired(rejection)),
    }
}
