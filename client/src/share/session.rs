//! A member's share session with one shard. It has one request in flight at a time.
//!
//! After a failed request the member cannot know which records it holds. So it opens a new session,
//! which ends all locks of the old one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    AcknowledgeType, ApiKey, ShareFetchPartition, ShareFetchRequest, ShareFetchResponse,
};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::acquired;
use super::locks::{Due, PartitionId, RecordId, to_ranges};
use super::shared::{Phase, Shared, Ticket};
use crate::backoff::Backoff;
use crate::cluster::Node;
use crate::connection::Connection;
use crate::error::{ConsumeError, GroupError, RequestError, message_or_default};
use crate::record::TopicPartition;

const OPENING_EPOCH: i32 = ShareFetchRequest::OPENING_EPOCH;
const CLOSING_EPOCH: i32 = ShareFetchRequest::CLOSING_EPOCH;

/// The longest that a fetch waits while its session holds records, whose acknowledgements wait too,
/// or while other sessions wait for their turn.
const MAX_WAIT_WITH_LOCKS: Duration = Duration::from_millis(100);

struct Session<'a> {
    shared: &'a Shared,
    node: Node,
    /// Of the next request.
    epoch: i32,
}

enum Step {
    Send(ShareFetchRequest, Vec<Due>),
    /// For a change, or until a lock must be renewed.
    Wait(Option<Instant>),
    End,
}

/// Runs until the run closes.
pub(super) async fn run(shared: Arc<Shared>, node: Node) {
    let mut session = Session {
        shared: &shared,
        node,
        epoch: OPENING_EPOCH,
    };
    let mut changes = shared.watch_changes();
    let mut backoff = Backoff::new(shared.settings.connection.retry_backoff);
    loop {
        changes.mark_unchanged();
        let (request, sent) = match session.next_step() {
            Step::Send(request, sent) => (request, sent),
            Step::Wait(Some(renewal)) => {
                drop(tokio::time::timeout_at(renewal, changes.changed()).await);
                continue;
            }
            Step::Wait(None) => {
                drop(changes.changed().await);
                continue;
            }
            Step::End => return,
        };
        // A session without locks has nothing to tell the broker, so its fetch need not be awaited.
        let holds_nothing = shared.state().locks(node).is_empty();
        let is_served = tokio::select! {
            is_served = session.exchange(&request, &sent) => is_served,
            () = shared.until(Phase::Closing), if holds_nothing && request.max_records > 0 => return,
        };
        if request.max_records > 0 {
            shared.state().fetches -= 1;
            shared.wake_run.notify_one();
            shared.changed();
        }
        if is_served {
            backoff.reset();
        } else {
            drop(tokio::time::timeout(backoff.next_wait(), shared.until(Phase::Closing)).await);
        }
    }
}

impl Session<'_> {
    fn next_step(&self) -> Step {
        let (settings, now) = (&self.shared.settings, Instant::now());
        let mut state = self.shared.state();
        let mut request = ShareFetchRequest::default();
        if let Some(partitions) = state.routes.get(&self.node)
            && state.phase == Phase::Fetching
        {
            request.partitions.clone_from(partitions);
            (request.max_records, request.max_bytes) = state.wanted_from(self.node, now);
            state.fetches += usize::from(request.max_records > 0);
        }
        let (is_closing, takes_turns) = (state.phase == Phase::Closing, state.takes_turns());
        let locks = state.locks(self.node);
        let due = locks.due((!is_closing).then_some(now));
        request.session_epoch = self.epoch;
        if due.is_empty() && request.max_records == 0 {
            let is_unused = is_closing || (locks.is_empty() && request.partitions.is_empty());
            match self.epoch {
                OPENING_EPOCH if is_closing => return Step::End,
                OPENING_EPOCH => return Step::Wait(None),
                _ if is_unused => request.session_epoch = CLOSING_EPOCH,
                _ => return Step::Wait(locks.next_renewal()),
            }
        }
        let max_wait = match locks.is_empty() && !takes_turns {
            true => settings.fetch_max_wait,
            false => settings.fetch_max_wait.min(MAX_WAIT_WITH_LOCKS),
        };
        request.max_wait_ms = u32::try_from(max_wait.as_millis()).unwrap_or(u32::MAX);
        request.group.clone_from(&settings.group_id);
        request.member_id.clone_from(&self.shared.member_id);
        request.acknowledgements = to_ranges(&due);
        Step::Send(request, due)
    }

    /// Returns false if the next request should wait for a backoff.
    async fn exchange(&mut self, request: &ShareFetchRequest, sent: &[Due]) -> bool {
        let (cluster, node) = (&self.shared.cluster, self.node);
        let version = cluster.image().version;
        let result = cluster
            .while_live(node.broker, self.call(request, sent))
            .await;
        if result.is_err() || request.session_epoch == CLOSING_EPOCH {
            self.epoch = OPENING_EPOCH;
            let has_lost_result = self.shared.state().locks(node).lose(None);
            if let (true, Err(error)) = (has_lost_result, &result) {
                self.report_unconfirmed(error.clone().into());
            }
        } else {
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        }
        let subject = format_args!("group {} at {node}", self.shared.settings.group_id);
        let (error, has_records) = match result {
            Ok((None, _)) => {
                cluster.stalls().served(&subject);
                return true;
            }
            Ok((Some(error), has_records)) => (GroupError::from(error), has_records),
            Err(error) => (error.into(), false),
        };
        debug!(%node, %error, "a share fetch has failed");
        if !error.is_retriable() {
            self.shared.fail(error);
            return false;
        }
        // Connections report their own failures.
        if !matches!(error, GroupError::Request(RequestError::Connection(_))) {
            cluster.stalls().record_rejection(&subject, &error);
        }
        let mut state = self.shared.state();
        state.stale_version = state.stale_version.max(version);
        self.shared.wake_router.notify_one();
        has_records
    }

    /// Returns the gravest error of a partition, and whether there were records.
    async fn call(
        &self,
        request: &ShareFetchRequest,
        sent: &[Due],
    ) -> Result<(Option<ConsumeError>, bool), RequestError> {
        let settings = &self.shared.settings;
        let connection = self.shared.cluster.node(self.node).await?;
        let timeout = settings.connection.request_timeout + settings.fetch_max_wait;
        let mut unanswered = Unanswered(Some(&connection));
        let frame = connection.send_within(request, timeout)?.wait().await;
        unanswered.0 = None;
        let frame = frame?;
        let response: ShareFetchResponse =
            connection.decode(ApiKey::ShareFetch, &frame.metadata)?;
        let malformed = |reason: &str| connection.malformed(ApiKey::ShareFetch, reason);
        let parts = response.split_payload(&frame.payload);
        let parts = parts.map_err(|error| malformed(&error.to_string()))?;
        let renew_at = Instant::now() + Duration::from_millis(response.lock_duration_ms.into()) / 3;
        for sent in sent.chunk_by(|one, next| one.id.partition == next.id.partition) {
            let mut results = response.partitions.iter();
            let result = results.find(|it| id_of(it) == sent[0].id.partition);
            let result = result.ok_or_else(|| malformed("an acknowledgement has no result"))?;
            self.take_acknowledged(result, sent, renew_at);
        }
        let errors = parts.filter_map(|(result, bytes)| {
            self.take_acquired(result, &bytes, request.max_records, renew_at)
                .err()
        });
        let gravest = errors.min_by_key(ConsumeError::is_retriable);
        let has_records = !frame.payload.is_empty();
        if request.max_records > 0 {
            self.shared.state().set_backlog(self.node, has_records);
        }
        Ok((gravest, has_records))
    }

    fn take_acknowledged(&self, result: &ShareFetchPartition, sent: &[Due], renew_at: Instant) {
        let (code, mut state) = (result.acknowledge_error, self.shared.state());
        let has_renewal = sent.iter().any(Due::is_renewal);
        let is_refused = has_renewal && code == ErrorCode::InvalidRecordState && sent.len() == 1;
        let was_refused = state.takes_turns();
        if is_refused || (has_renewal && code == ErrorCode::None) {
            state.set_renewable(!is_refused);
        }
        if is_refused && !was_refused {
            warn!(
                reason = result.acknowledge_error_message,
                "a lock was not renewed: a job that outlasts the group's \
                 share.record.lock.duration.ms is repeated, and finally rejected"
            );
        }
        let locks = state.locks(self.node);
        let has_lost_result = match code {
            ErrorCode::None => return locks.confirm(sent, renew_at),
            // The second is for an offset beyond those that a reloaded leader has delivered.
            ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest => locks.refuse(sent),
            _ => locks.lose(Some(id_of(result))),
        };
        drop(state);
        if has_lost_result {
            let message = message_or_default(code, result.acknowledge_error_message.as_ref());
            self.report_unconfirmed(self.shared.refused("acknowledging", code, message));
        }
    }

    fn take_acquired(
        &self,
        result: &ShareFetchPartition,
        bytes: &Bytes,
        max_records: u32,
        renew_at: Instant,
    ) -> Result<(), ConsumeError> {
        let (shared, node) = (self.shared, self.node);
        let topic = shared.state().topic_names.get(&result.topic_id).cloned();
        let topic = topic.unwrap_or_else(|| result.topic_id.to_string().into());
        let partition = TopicPartition::new(topic, result.partition);
        if result.error.is_error() {
            let code = match result.error {
                // The group's state cannot be stored now. The broker has this code for Java's sake.
                ErrorCode::UnknownServerError => ErrorCode::KafkaStorageError,
                code => code,
            };
            let message = message_or_default(code, result.error_message.as_ref());
            let is_moved = code == ErrorCode::NotLeaderOrFollower;
            if is_moved && shared.state().locks(node).lose(Some(id_of(result))) {
                self.report_unconfirmed(shared.refused("acknowledging", code, message.clone()));
            }
            return Err(ConsumeError::Broker {
                partition,
                code,
                message,
            });
        }
        if result.acquired.is_empty() {
            return Ok(());
        }
        let check_crcs = shared.settings.check_crcs;
        let found = acquired::decode(&partition, &result.acquired, bytes, max_records, check_crcs)?;
        let (mut state, partition) = (shared.state(), id_of(result));
        for (offset, record) in found {
            let id = RecordId { partition, offset };
            let leader_epoch = record.as_ref().and_then(|it| it.leader_epoch);
            match (
                state.locks(node).acquire(id, leader_epoch, renew_at),
                record,
            ) {
                (Some(number), Some(record)) => state.push(Ticket { node, id, number }, record),
                (Some(number), None) => {
                    _ = state.locks(node).finish(id, number, AcknowledgeType::Gap)
                }
                (None, _) => {}
            }
        }
        Ok(())
    }

    fn report_unconfirmed(&self, error: GroupError) {
        warn!(node = %self.node, %error, "handled records may be delivered again");
        self.shared.state().note_unconfirmed(error);
    }
}

/// Closes the connection of a request that is cancelled, which would otherwise still lock records.
struct Unanswered<'a>(Option<&'a Connection>);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.0.inspect(|it| it.abandon());
    }
}

fn id_of(result: &ShareFetchPartition) -> PartitionId {
    (result.topic_id, result.partition)
}
