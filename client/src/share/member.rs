//! A run's background task: it sends heartbeats, finds the leaders of the assigned partitions, and
//! starts a session with each of them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{ShareGroupHeartbeatRequest, TopicPartitions};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{Instrument, debug};

use super::session;
use super::shared::{Phase, Shared};
use crate::backoff::Backoff;
use crate::cluster::{ClusterImage, Node};
use crate::coordinator::Coordinator;
use crate::error::{GroupError, RequestError, message_or_default};
use crate::record::TopicPartition;
use crate::stalls::NO_LEADER;

/// Without a response, the member's session times out instead.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn run(shared: Arc<Shared>) {
    let _failing = FailOnPanic(&shared);
    for topic in &shared.topics {
        shared.cluster.track_topic(&topic.as_str().into());
    }
    shared.cluster.warn_of_missing_topics(shared.topics.clone());
    let group = shared.settings.group_id.clone();
    // No heartbeat waits behind records.
    let coordinator = Coordinator::new(shared.cluster.with_own_connections(), group);
    let mut sessions = JoinSet::new();
    let working = async {
        tokio::select! {
            biased;
            () = shared.until(Phase::Draining) => {}
            error = send_heartbeats(&shared, &coordinator) => shared.fail(error),
            error = route(&shared, &mut sessions) => shared.fail(GroupError::from(error)),
        }
        let leave = heartbeat(&shared, ShareGroupHeartbeatRequest::LEAVE_EPOCH);
        let left = tokio::time::timeout(LEAVE_TIMEOUT, coordinator.call(&leave)).await;
        debug!(?left, "leaving the share group");
        sessions.join_all().await;
    };
    tokio::join!(working, close_if_inactive(&shared));
}

/// Ends the run, which then passes this task's panic on to its caller.
struct FailOnPanic<'a>(&'a Shared);

impl Drop for FailOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(GroupError::Closed);
        }
    }
}

/// A caller that is blocked for good must not keep its locks and partitions.
async fn close_if_inactive(shared: &Shared) {
    let limit = shared.settings.max_poll_interval;
    loop {
        let active_at = shared.state().active_at;
        if active_at + limit <= Instant::now() {
            shared.fail(GroupError::Timeout {
                group: shared.settings.group_id.clone(),
                action: "handling a record",
                waited: limit,
                reason: "the consumer's task was blocked for max.poll.interval.ms".to_owned(),
            });
            return shared.enter(Phase::Closing);
        }
        let closing = tokio::time::timeout_at(active_at + limit, shared.until(Phase::Closing));
        if closing.await.is_ok() {
            return;
        }
    }
}

/// It always names the topics, so that each response has the assignment.
fn heartbeat(shared: &Shared, member_epoch: i32) -> ShareGroupHeartbeatRequest {
    let mut request = ShareGroupHeartbeatRequest::default();
    request.group.clone_from(&shared.settings.group_id);
    request.member_id.clone_from(&shared.member_id);
    request.member_epoch = member_epoch;
    request.rack_id.clone_from(&shared.settings.rack);
    request.topic_names = Some(shared.topics.iter().cloned().collect());
    request
}

/// Returns the first error that is not retriable.
async fn send_heartbeats(shared: &Shared, coordinator: &Coordinator) -> GroupError {
    let subject = format!("group {}", shared.settings.group_id);
    let mut backoff = Backoff::new(shared.settings.connection.retry_backoff);
    let mut epoch = ShareGroupHeartbeatRequest::JOIN_EPOCH;
    loop {
        let error = match coordinator.call(&heartbeat(shared, epoch)).await {
            Ok(response) if response.error == ErrorCode::None => {
                shared.cluster.stalls().served(&subject);
                if let Some(assignment) = response.assignment {
                    shared.state().assignment = assignment;
                    shared.wake_router.notify_one();
                }
                epoch = response.member_epoch;
                backoff.reset();
                let interval = Duration::from_millis(response.heartbeat_interval_ms.into());
                tokio::time::sleep(interval).await;
                continue;
            }
            Ok(response) => {
                let message = message_or_default(response.error, response.error_message);
                shared.refused("joining", response.error, message)
            }
            Err(error) => error.into(),
        };
        debug!(%error, "a heartbeat has failed");
        match &error {
            GroupError::Refused {
                code: ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId,
                ..
            } => epoch = ShareGroupHeartbeatRequest::JOIN_EPOCH,
            _ if !error.is_retriable() => return error,
            GroupError::Request(RequestError::Connection(_)) => {}
            _ => shared.cluster.stalls().record_rejection(&subject, &error),
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

/// Keeps the routes up to date. Returns the first error that is not retriable.
async fn route(shared: &Arc<Shared>, sessions: &mut JoinSet<()>) -> RequestError {
    let mut backoff = Backoff::new(shared.settings.connection.retry_backoff);
    let (mut started, mut has_refreshed) = (HashSet::new(), false);
    loop {
        let image = shared.cluster.image();
        let is_complete = set_routes(shared, &image);
        let nodes = Vec::from_iter(shared.state().routes.keys().copied());
        for node in nodes.into_iter().filter(|it| started.insert(*it)) {
            sessions.spawn(session::run(Arc::clone(shared), node).in_current_span());
        }
        if is_complete && shared.state().stale_version < image.version {
            backoff.reset();
            has_refreshed = false;
            tokio::select! {
                () = shared.wake_router.notified() => continue,
                Some(Err(error)) = sessions.join_next() => std::panic::resume_unwind(error.into_panic()),
            }
        }
        if std::mem::replace(&mut has_refreshed, true) {
            tokio::time::sleep(backoff.next_wait()).await;
        }
        match shared.cluster.refresh(image.version).await {
            Ok(_) => {}
            Err(error) if error.is_retriable() => debug!(%error, "no metadata"),
            Err(error) => return error,
        }
    }
}

/// Returns whether every assigned partition has a leader.
fn set_routes(shared: &Shared, image: &ClusterImage) -> bool {
    let (mut state, stalls) = (shared.state(), shared.cluster.stalls());
    let mut routes: HashMap<Node, Vec<TopicPartitions>> = HashMap::new();
    let mut is_complete = true;
    for assigned in &state.assignment {
        let Some(topic) = image.topics.values().find(|it| it.id == assigned.topic_id) else {
            is_complete = false;
            continue;
        };
        let mut by_node: HashMap<Node, Vec<_>> = HashMap::new();
        for index in &assigned.partitions {
            let partition = TopicPartition::new(Arc::clone(&topic.name), *index);
            if let Some(leader) = topic.partition(*index).and_then(|it| it.leader) {
                stalls.served(&partition);
                by_node.entry(leader).or_default().push(*index);
            } else {
                stalls.record_rejection(&partition, &NO_LEADER);
                is_complete = false;
            }
        }
        for (node, partitions) in by_node {
            let topic_id = topic.id;
            routes.entry(node).or_default().push(TopicPartitions {
                topic_id,
                partitions,
            });
        }
    }
    state.routes = routes;
    let names = image
        .topics
        .values()
        .map(|it| (it.id, Arc::clone(&it.name)));
    state.topic_names = names.collect();
    shared.changed();
    is_complete
}
