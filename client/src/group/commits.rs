//! The offset commit task. It sends one OffsetCommit at a time, so commits are never reordered.
//! Commits queued meanwhile are merged into one request with the latest offset of each partition.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    MemberEpoch, OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic,
};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tracing::debug;

use super::member_assignment::{OwnedPartition, TopicIdPartition};
use super::offsets::CommittedOffset;
use super::positions::Offsets;
use super::shared::Shared;
use crate::backoff::Backoff;
use crate::error::{GroupError, message_or_default};

const ACTION: &str = "committing offsets";

#[derive(Default)]
pub(super) struct CommitQueue {
    state: Mutex<State>,
    arrived: Notify,
}

#[derive(Default)]
struct State {
    next: Option<MergedCommit>,
    is_sending: bool,
    is_closed: bool,
}

/// Its size depends on the partitions, and on the commits whose results are still wanted.
struct MergedCommit {
    offsets: BTreeMap<TopicIdPartition, (OwnedPartition, CommittedOffset)>,
    callers: Vec<Caller>,
    deadline: Instant,
}

struct Caller {
    partitions: Vec<TopicIdPartition>,
    done: oneshot::Sender<Result<(), GroupError>>,
}

/// The result of a pending commit.
pub(super) type Outcome = oneshot::Receiver<Result<(), GroupError>>;

/// The commit task only drops the sender when the consumer is closed.
pub(super) async fn wait_for(outcome: Outcome) -> Result<(), GroupError> {
    outcome.await.unwrap_or(Err(GroupError::Closed))
}

impl CommitQueue {
    /// Queues a commit with a deadline of `default.api.timeout.ms`. An empty commit completes when
    /// all earlier ones have.
    pub(super) fn push(&self, shared: &Shared, offsets: Offsets) -> Outcome {
        let (done, outcome) = oneshot::channel();
        let mut state = self.state();
        if state.is_closed {
            return outcome;
        }
        if offsets.is_empty() && state.next.is_none() && !state.is_sending {
            drop(done.send(Ok(())));
            return outcome;
        }
        let deadline = Instant::now() + shared.settings.consumer.api_timeout;
        let next = state.next.get_or_insert_with(|| MergedCommit {
            offsets: BTreeMap::new(),
            callers: Vec::new(),
            deadline,
        });
        next.deadline = deadline;
        if next.callers.len() == next.callers.capacity() {
            next.callers.retain(|it| !it.done.is_closed());
            next.callers.reserve(next.callers.len());
        }
        let partitions = offsets.iter().map(|(owned, _)| owned.id).collect();
        next.callers.push(Caller { partitions, done });
        next.offsets
            .extend(offsets.into_iter().map(|it| (it.0.id, it)));
        drop(state);
        self.arrived.notify_one();
        outcome
    }

    /// Fails the waiting commits and all later ones, which a worker may still make.
    pub(super) fn close(&self) {
        let mut state = self.state();
        (state.is_closed, state.next) = (true, None);
    }

    fn take(&self) -> Option<MergedCommit> {
        let mut state = self.state();
        state.is_sending = state.next.is_some();
        state.next.take()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs until the consumer is closed.
pub(super) async fn run(shared: Arc<Shared>) {
    loop {
        let Some(commit) = shared.commits.take() else {
            shared.commits.arrived.notified().await;
            continue;
        };
        let mut attempt = Attempt {
            shared: &shared,
            begun: Instant::now(),
            deadline: commit.deadline,
            left: commit.offsets,
            failed: BTreeMap::new(),
        };
        attempt.run().await;
        shared.commits.state().is_sending = false;
        for caller in commit.callers {
            let mut partitions = caller.partitions.iter();
            let failure = partitions.find_map(|it| attempt.failed.get(it));
            // The receiver may have been dropped.
            let _ = caller.done.send(failure.cloned().map_or(Ok(()), Err));
        }
        shared.changed();
    }
}

/// The state of a merged commit across retries.
struct Attempt<'a> {
    shared: &'a Shared,
    begun: Instant,
    deadline: Instant,
    left: BTreeMap<TopicIdPartition, (OwnedPartition, CommittedOffset)>,
    failed: BTreeMap<TopicIdPartition, GroupError>,
}

/// How to treat the partitions that remain after an attempt.
enum CommitError {
    /// Retry them, if there are any.
    Retriable(String),
    /// Fail them.
    Fatal(GroupError),
}

impl Attempt<'_> {
    async fn run(&mut self) {
        let mut backoff = Backoff::new(self.shared.cluster.settings().retry_backoff);
        loop {
            let member = self.keep_what_is_owned();
            if self.left.is_empty() {
                return;
            }
            let Some(member) = member else {
                return self.fail_rest(&GroupError::Closed);
            };
            let remaining = self.deadline.saturating_duration_since(Instant::now());
            let tried = match tokio::time::timeout(remaining, self.send(member)).await {
                Ok(tried) => tried,
                Err(_elapsed) => {
                    CommitError::Retriable("the coordinator has not responded".to_owned())
                }
            };
            if self.left.is_empty() {
                return;
            }
            let reason = match tried {
                CommitError::Retriable(reason) => reason,
                CommitError::Fatal(error) => return self.fail_rest(&error),
            };
            debug!(
                group = self.shared.settings.group_id,
                reason, "offsets are not committed yet"
            );
            let wait = backoff.next_wait();
            if Instant::now() + wait >= self.deadline {
                return self.fail_rest(&GroupError::Timeout {
                    group: self.shared.settings.group_id.clone(),
                    action: ACTION,
                    waited: self.begun.elapsed(),
                    reason,
                });
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Fails the partitions that the member no longer owns. Returns its id and epoch.
    fn keep_what_is_owned(&mut self) -> Option<MemberEpoch> {
        let membership = self.shared.membership();
        let failed = &mut self.failed;
        self.left.retain(|id, (partition, _)| {
            // A partition that was revoked and reassigned fails too: another member may have
            // advanced its offset.
            let owns = membership.member_assignment.still_owns(partition);
            if !owns {
                let error = GroupError::NotOwned {
                    group: membership.group().to_owned(),
                    partition: partition.name.clone(),
                    reason: membership.member_assignment.why_not_owned().to_owned(),
                };
                failed.insert(*id, error);
            }
            owns
        });
        membership.member()
    }

    fn fail_rest(&mut self, error: &GroupError) {
        for id in std::mem::take(&mut self.left).into_keys() {
            self.failed.insert(id, error.clone());
        }
    }

    fn request(&self, member: MemberEpoch) -> OffsetCommitRequest {
        let mut topics: Vec<OffsetCommitTopic> = Vec::new();
        for (id, (_, committed)) in &self.left {
            let partition = OffsetCommitPartition {
                partition: id.partition,
                offset: committed.offset,
                leader_epoch: committed.leader_epoch,
                metadata: committed.metadata.clone(),
            };
            match topics.last_mut() {
                Some(topic) if topic.topic_id == id.topic_id => topic.partitions.push(partition),
                _ => topics.push(OffsetCommitTopic {
                    topic_id: id.topic_id,
                    partitions: vec![partition],
                }),
            }
        }
        OffsetCommitRequest {
            group: self.shared.settings.group_id.clone(),
            member: Some(member),
            topics,
        }
    }

    async fn send(&mut self, member: MemberEpoch) -> CommitError {
        let request = self.request(member);
        let response = match self.shared.coordinator.call(&request).await {
            Ok(response) => response,
            Err(error) if error.is_retriable() => return CommitError::Retriable(error.to_string()),
            Err(error) => return CommitError::Fatal(error.into()),
        };
        if response.error != ErrorCode::None {
            return self.error_for_code(response.error, response.error_message);
        }
        let mut reason = "the coordinator's response omits partitions".to_owned();
        for topic in response.topics {
            for reply in topic.partitions {
                let id = TopicIdPartition {
                    topic_id: topic.topic_id,
                    partition: reply.partition,
                };
                let Some((owned, committed)) = self.left.get(&id) else {
                    continue;
                };
                let code = reply.error;
                let message = message_or_default(code, reply.error_message);
                if code != ErrorCode::None && is_retriable_commit_error(code) {
                    reason = format!("{}: {code}: {message}", owned.name);
                    continue;
                }
                if code != ErrorCode::None {
                    let error = GroupError::Partition {
                        group: self.shared.settings.group_id.clone(),
                        action: ACTION,
                        partition: owned.name.clone(),
                        code,
                        message,
                    };
                    self.failed.insert(id, error);
                } else {
                    self.shared
                        .membership()
                        .member_assignment
                        .record_committed(owned, committed.offset);
                }
                self.left.remove(&id);
            }
        }
        CommitError::Retriable(reason)
    }

    /// Classifies a top-level error code.
    fn error_for_code(&self, code: ErrorCode, message: Option<String>) -> CommitError {
        let message = message_or_default(code, message);
        let group = self.shared.settings.group_id.clone();
        match code {
            // The heartbeat response with the new epoch is in flight or lost. Request another
            // heartbeat.
            ErrorCode::StaleMemberEpoch => {
                self.shared
                    .change(|membership| membership.request_heartbeat(Instant::now()));
                CommitError::Retriable(format!("{code}: {message}"))
            }
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                self.shared
                    .change(|membership| membership.request_heartbeat(Instant::now()));
                CommitError::Fatal(GroupError::Fenced {
                    group,
                    code,
                    message,
                })
            }
            _ if is_retriable_commit_error(code) => {
                CommitError::Retriable(format!("{code}: {message}"))
            }
            _ => CommitError::Fatal(GroupError::Refused {
                group,
                action: ACTION,
                code,
                message,
            }),
        }
    }
}

/// Unknown-topic errors are nominally retriable, but a deleted topic never returns: a recreated one
/// has a new id.
pub(super) fn is_retriable_commit_error(code: ErrorCode) -> bool {
    code.is_retriable()
        && !matches!(
            code,
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId
        )
}
