//! The leader of a mirror, which appends only another cluster's batches until it is promoted.
//!
//! An append names the log end offset that it expects, and the partition's writer compares it. So
//! retries and concurrent copiers change nothing. Followers replicate a mirror like any other log.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::record::split_batches;
use corelog_protocol::{Acks, ErrorCode, Offset};
use corelog_runtime::{Elapsed, Instant, now, oneshot, spawn, timeout};
use corelog_types::{ApiError, Marker, TopicPartition};
use futures_util::future::LocalBoxFuture;

use super::appending::reject_append;
use super::batches::Batches;
use super::canary::{Canary, is_planted};
use super::mailbox::{Origin, ProduceProtocol};
use super::mirror_batches::{MirrorBatches, MirrorRange};
use super::replica::{Appended, RoleGeneration};
use super::reply::ProduceTicket;
use super::request::{Outcome, ProduceCommand, Produced};
use super::task::with_completions;
use super::verification::open_transaction;
use super::{Partition, PartitionInner, SubmittedProduce, reject_failed};

/// A slower deletion continues after the response, which would otherwise delay other partitions.
const DELETION_WAIT: Duration = Duration::from_millis(100);

/// One partition of a MirrorAppend.
#[derive(Debug)]
pub struct MirrorCommand {
    pub topic_partition: TopicPartition,
    pub expected_end: Offset,
    /// The source's log start offset and high watermark.
    pub source_start: Offset,
    pub source_end: Offset,
    pub batches: Bytes,
    pub deadline: Instant,
}

impl Partition {
    /// Returns the end of the batches once they are committed. After OFFSET_OUT_OF_RANGE, the
    /// copier continues at the outcome's high watermark.
    #[doc(hidden)]
    pub fn append_to_mirror(&self, command: MirrorCommand) -> LocalBoxFuture<'_, Outcome<Offset>> {
        Box::pin(async move {
            let outcome = self.outcome_as_leader(self.follow_source(command)).await;
            // After a promotion, the high watermark may cover produced records.
            let names_end = outcome.error_code() == ErrorCode::OffsetOutOfRange;
            let checked = self.inner.replica.borrow().check_mirror_append();
            match checked {
                Err(rejection) if names_end => self.inner.rejected(rejection),
                _ => outcome,
            }
        })
    }

    async fn follow_source(&self, command: MirrorCommand) -> Outcome<Offset> {
        let (start, deadline) = (command.source_start, command.deadline);
        let left = || deadline.duration_since(now());
        let appended = timeout(left(), self.commit_to_mirror(command)).await;
        let appended = appended.unwrap_or_else(|Elapsed| Err(timed_out()));
        // On a full disk, this deletion may free the space for the next attempt.
        let is_full = |it: &ApiError| it.code == ErrorCode::KafkaStorageError;
        let offsets = self.offsets();
        let start = start.min(offsets.high_watermark);
        if start > offsets.log_start_offset
            && appended.as_ref().err().is_none_or(is_full)
            && self.inner.replica.borrow().leads_mirror()
        {
            // The outcome shows whether the start has moved, and the next append tries again.
            let (inner, left) = (Rc::clone(&self.inner), left());
            let (done, deleted) = oneshot::channel();
            spawn(async move { drop(done.send(timeout(left, inner.delete_before(start)).await)) })
                .detach();
            drop(timeout(DELETION_WAIT, deleted).await);
        }
        match appended {
            Ok(end) => Outcome::ok(end, self.offsets()),
            Err(rejection) => self.inner.rejected(rejection),
        }
    }

    async fn commit_to_mirror(&self, command: MirrorCommand) -> Result<Offset, ApiError> {
        let range = MirrorRange::of(&command)?;
        let role_generation = self.inner.replica.borrow().role_generation();
        let produce = ProduceCommand {
            topic_partition: command.topic_partition,
            leader_epoch: None,
            acks: Acks::All,
            batches: command.batches.into(),
            deadline: command.deadline,
        };
        let (origin, protocol) = (Origin::Mirror(Box::new(range)), ProduceProtocol::Native);
        let submitted =
            SubmittedProduce::of(|it| self.submit(produce, origin, protocol, it, false));
        let result = submitted.await.result.map(|_| range.end);
        let end = match &result {
            Ok(end) => *end,
            Err(it) if it.code == ErrorCode::OffsetOutOfRange => self.log_end_offset(),
            Err(_) => return result,
        };
        let is_committed = || self.offsets().high_watermark >= end;
        self.inner.wait_until(role_generation, is_committed).await?;
        result
    }
}

impl PartitionInner {
    /// The writer's work for a MirrorAppend.
    pub(super) async fn append_mirrored(
        &self,
        mut range: MirrorRange,
        command: ProduceCommand<Batches>,
        reply: ProduceTicket,
    ) {
        let from = self.log.log_end_offset();
        if is_planted(Canary::MirrorEndUnchecked) {
            range.from = from;
        }
        let (epoch, role_generation) = self.leadership();
        if let Err(rejection) = self.admit_mirrored(range) {
            return self.reject(reply, rejection);
        }
        let mut batches = MirrorBatches::new(&command.batches, range, epoch);
        if range.deleted_end > from {
            self.abort_deleted_transactions(&mut batches);
        }
        let has_predecessor = self.mirror.get().is_some_and(|it| it.first < epoch)
            || self.reversed_end.get().is_some();
        if has_predecessor && self.with_leader_epochs(|it| it.last_record_epoch()) != Some(epoch) {
            batches.begin_epoch();
        }
        let (mut result, mut bytes) = (Ok(()), 0);
        while result.is_ok()
            && let Some(run) = batches.next_run()
        {
            result = self
                .append_run(&run, role_generation, command.deadline)
                .await;
            bytes += run.len() as u64;
        }
        if let Some(rejection) = self.deposed_since(role_generation) {
            return self.reject(reply, rejection);
        }
        let waiting = match result {
            Ok(()) => Some((reply, command.deadline)),
            Err(rejection) => {
                self.reject(reply, rejection);
                None
            }
        };
        self.record_mirrored(from, batches.transactions_end(), bytes, waiting);
    }

    #[cold]
    fn abort_deleted_transactions(&self, batches: &mut MirrorBatches<'_>) {
        let open = (self.log)
            .with_producers(|all| Vec::from_iter(all.iter().filter_map(open_transaction)));
        let left = open.iter().filter(|it| !batches.abort(it.0)).count();
        if left > 0 {
            tracing::warn!(
                partition = %self.log.id(),
                "the source may have deleted the markers of {left} open transactions: if the \
                 mirror's last stable offset stops, delete the mirror to copy it anew"
            );
        }
    }

    fn admit_mirrored(&self, range: MirrorRange) -> Result<(), ApiError> {
        if let Some(failure) = self.shard_log.failure() {
            return Err(reject_failed(&failure));
        }
        self.check_not_deposed()?;
        self.replica.borrow().check_mirror_append()?;
        let (expected, end) = (range.from, self.log.log_end_offset());
        if expected != end {
            let message =
                format!("the mirror ends at offset {end}, not at {expected}: continue there");
            return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
        }
        Ok(())
    }

    async fn append_run(
        &self,
        run: &[u8],
        since: RoleGeneration,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        self.replica.borrow().check_role_generation(since)?;
        self.replica.borrow().check_mirror_append()?;
        if deadline <= now() {
            return Err(timed_out());
        }
        let appended = self.log.append_as_is(run).await;
        appended.map_err(|it| reject_append(&it))?;
        let records = split_batches(run)
            .flatten()
            .map(|it| u64::from(it.record_count()));
        self.count_produced(records.sum(), run.len() as u64);
        Ok(())
    }

    /// Tells the replica what the log has taken. The reply waits for an fsync up to the last
    /// transactional batch, beyond which the log need not fsync.
    fn record_mirrored(
        &self,
        mut from: Offset,
        transactions_end: Option<Offset>,
        mut bytes: u64,
        mut waiting: Option<(ProduceTicket, Instant)>,
    ) {
        let log_end = self.log.log_end_offset();
        let transactions_end = transactions_end.map_or(from, |it| it.min(log_end));
        if waiting.is_none() && transactions_end > from {
            // A failed append may have ended before its last transactional batch.
            self.log.request_fsync();
        }
        let produced = |base_offset, last_offset| Produced {
            base_offset,
            last_offset,
            log_append_time: None,
        };
        for (end, is_transactional) in [(transactions_end, true), (log_end, false)] {
            if end <= from {
                continue;
            }
            let append = Appended {
                produced: produced(from, Offset::new(end.get() - 1)),
                bytes: std::mem::take(&mut bytes),
                is_transactional,
            };
            from = end;
            with_completions(|completions| {
                let mut replica = self.replica.borrow_mut();
                match waiting.take() {
                    Some((reply, deadline)) => {
                        replica.appended(append, Acks::All, deadline, reply, completions)
                    }
                    None => replica.appended_without_reply(append),
                }
            });
        }
        match waiting {
            Some((reply, _)) => {
                let offsets = self.replica.borrow().offsets();
                reply.complete(Outcome::ok(produced(from, from), offsets));
            }
            None => self.advance(),
        }
    }

    /// Whether the open transactions are the source's, which only the source's markers may end.
    pub(super) fn has_only_source_transactions(&self) -> bool {
        self.replica.borrow().leads_mirror() && !is_planted(Canary::MirrorTransactionAborted)
    }

    /// Answers a marker without appending it. A coordinator sends one if a producer has added the
    /// partition to its transaction, although no batch of it was accepted.
    pub(super) async fn skip_marker(&self, marker: &Marker) -> Result<(), ApiError> {
        if marker.coordinator_epoch.is_none() {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "the topic is a mirror: abort the transaction in its source, or run `corelog \
                 mirror failover`",
            ));
        }
        // A later leader may be promoted, and have batches of the transaction.
        self.confirm(self.leadership().1, now()).await
    }
}

fn timed_out() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        "the batches were not committed in time, and may still be: try again",
    )
}
