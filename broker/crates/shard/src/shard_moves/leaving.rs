//! The old shard's part of a move. It serves a partition until that can move.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use corelog_log::{LogFailure, MovedLog};
use corelog_protocol::ShardId;
use corelog_runtime::{now, sleep, timeout};
use corelog_types::TopicPartition;
use futures_util::future::{join, join_all, select};

use super::arriving::Arrival;
use super::message::Step;
use crate::Router;
use crate::observer::{MoveStep, ObservedEvent, emit};
use crate::replicas::PartitionSlot;
use crate::state::ShardState;

/// How soon a partition that cannot move yet is tried again. It doubles up to the maximum.
const BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// Produces run for this long after a hold that has not led to a move.
const HOLD_BACKOFF: Duration = Duration::from_secs(2);
const WARN_AFTER: Duration = Duration::from_secs(60);
/// How long appended produces may wait for their acknowledgements, before they fail as in a leader
/// change. The produces that are not appended yet then get as long again.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// A queue of forwarded produces gives no notice when it ends.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs until the shard closes. Sets no timer while all partitions are on their shards.
pub(crate) async fn move_partitions(router: Router) {
    let shard = &router.shard;
    let (mut backoff, mut warn_at) = (BACKOFF, None);
    while !shard.storage.log().is_closing() {
        let changed = shard.metadata.changed();
        let due = shard.ownership().due_moves(&shard.image());
        let Some(&first) = due.values().flatten().next() else {
            (backoff, warn_at) = (BACKOFF, None);
            changed.await;
            continue;
        };
        let mut has_moved = false;
        for (to, ids) in due {
            // Boxed, so that an idle shard keeps no memory for it.
            has_moved |= Box::pin(router.try_move(ids, to)).await;
        }
        if has_moved {
            (backoff, warn_at) = (BACKOFF, None);
            continue;
        }
        if now() >= *warn_at.get_or_insert(now() + WARN_AFTER) {
            warn_at = Some(now() + WARN_AFTER * 10);
            let image = shard.image();
            tracing::warn!(
                partition = image
                    .topic_by_id(first.topic_id)
                    .map(|it| it.partition_dir_name(first.partition)),
                reason = shard.obstacle_to_move(first),
                "a partition has not moved to its new shard yet"
            );
        }
        let leader_moved = pin!(shard.peers.replication().leader_moved());
        let _ = timeout(backoff, select(changed, leader_moved)).await;
        backoff = MAX_BACKOFF.min(backoff * 2);
    }
}

impl ShardState {
    /// Why a partition that is due on another shard stays on this one.
    pub(crate) fn obstacle_to_move(&self, id: TopicPartition) -> Option<&'static str> {
        self.ownership().due_move(&self.image(), id)?;
        if self.storage.log().short_of_room_for().is_some() {
            return Some("the disk is full");
        } else if self.replicas.damaged().contains(id) || self.backfills.is_paused(id) {
            return Some("it is being repaired");
        } else if self.peers.replication().awaits_leader_move(id) {
            return Some("the leader must move first");
        }
        match self.replicas.get(id) {
            Some(PartitionSlot::Open(partition)) => {
                (!partition.may_move()).then_some("its leader or ISR is changing")
            }
            Some(PartitionSlot::Offline(_)) => Some("it is offline"),
            None => (self.storage.log().is_open(id)).then_some("it is being opened or closed"),
        }
    }
}

impl Router {
    /// Moves those of `ids` that can move now. Returns whether there were any.
    async fn try_move(&self, mut ids: Vec<TopicPartition>, to: ShardId) -> bool {
        let shard = &self.shard;
        ids.retain(|id| self.may_move(*id, to));
        if ids.is_empty() {
            return false;
        }
        let here = shard.storage.log().prepare_move(&ids);
        let prepared = join(here, self.send_step(to, Step::Prepare)).await;
        ids.retain(|id| self.may_move(*id, to));
        if prepared != (true, Some(true)) || ids.is_empty() {
            return false;
        }
        let began = now();
        // Another shard's confirmation may wait behind produces to a stalled partition.
        let is_held = timeout(DRAIN_TIMEOUT, self.hold_everywhere(&ids))
            .await
            .is_ok();
        if is_held {
            emit(|| ObservedEvent::Move(MoveStep::Held));
            self.drain(&ids).await;
        }
        let guard = shard.replicas.lock().await;
        let stays = |id: &mut TopicPartition| {
            !is_held || !self.may_move(*id, to) || self.has_unappended(*id)
        };
        let staying = Vec::from_iter(ids.extract_if(.., stays));
        self.release_everywhere(&staying);
        if ids.is_empty() {
            drop(guard);
            sleep(HOLD_BACKOFF).await;
            return false;
        }
        let (mut replicas, mut led) = (Vec::new(), BTreeMap::new());
        for &id in &ids {
            shard.ownership().set_owner(id, to);
            shard.peers.replication().remove(id);
            if let Some(PartitionSlot::Open(partition)) = shard.replicas.remove(id) {
                led.extend(partition.epoch_if_leader().map(|epoch| (id, epoch)));
                emit(|| ObservedEvent::Role(id, None));
                replicas.push(partition);
            }
        }
        let closed = join_all(replicas.iter().map(|it| it.close_for_move()));
        shard.metrics.partitions.set(shard.replicas.len() as u64);
        let mut arrival = Arrival {
            ids,
            logs: Vec::new(),
            led,
            image: Arc::clone(&shard.image()),
            marker_tokens: shard.seen_marker_tokens(),
            next_session_number: shard.peers.replication().raise_session_number(0),
        };
        drop(guard);
        closed.await;
        match self.pass_logs_on(&arrival.ids, to).await {
            Some(Ok(logs)) => arrival.logs = logs,
            Some(Err(reason)) => {
                self.keep_offline(&arrival.ids, &reason).await;
                return false;
            }
            // The broker stops, and has no connection left.
            None => return false,
        }
        emit(|| ObservedEvent::Move(MoveStep::Forgotten));
        self.send_step(to, |reply| Step::Open(arrival, reply)).await;
        emit(|| ObservedEvent::Move(MoveStep::Opened));
        if !replicas.is_empty() {
            let (replicas, to, pause) = (replicas.len(), to.get(), began.elapsed());
            tracing::info!(replicas, to, ?pause, "moved replicas to another shard");
        }
        true
    }

    fn may_move(&self, id: TopicPartition, to: ShardId) -> bool {
        let (shard, image) = (&self.shard, self.shard.image());
        let Some(topic) = image.topic_by_id(id.topic_id) else {
            return false;
        };
        shard.obstacle_to_move(id).is_none()
            && shard.ownership().owner_in(&image, id) == shard.id()
            && shard.ownership().due_move(&image, id) == Some(to)
            && !shard.replicas.removals().concerns(&topic.name, id)
    }

    /// Whether this shard has a produce that a move would drop or reorder.
    fn has_unappended(&self, id: TopicPartition) -> bool {
        let partition = self.shard.replicas.get_open(id);
        self.shard.produce_forwarding.has_queue(id)
            || partition.is_some_and(|it| it.has_unappended_produces())
    }

    async fn drain(&self, ids: &[TopicPartition]) {
        let deadline = now() + DRAIN_TIMEOUT;
        let drain_one = async |id: &TopicPartition| {
            while now() < deadline + DRAIN_TIMEOUT {
                let partition = self.shard.replicas.get_open(*id);
                if let Some(partition) = partition.as_ref().filter(|_| now() >= deadline) {
                    partition.reject_waiting_produces();
                }
                let is_waiting = partition
                    .as_ref()
                    .is_some_and(|it| it.has_waiting_produces());
                match partition {
                    _ if !is_waiting && !self.has_unappended(*id) => return,
                    Some(it) => drop(timeout(DRAIN_POLL_INTERVAL, it.changed()).await),
                    None => sleep(DRAIN_POLL_INTERVAL).await,
                }
            }
        };
        join_all(ids.iter().map(drain_one)).await;
    }

    /// Returns `None` if the broker stops, and an error if either shard's log has failed.
    async fn pass_logs_on(
        &self,
        ids: &[TopicPartition],
        to: ShardId,
    ) -> Option<Result<Vec<MovedLog>, String>> {
        let log = self.shard.storage.log();
        let failed = |failure: LogFailure| (!log.is_closing()).then(|| Err(failure.to_string()));
        let released = match log.release_logs(ids).await {
            Ok(released) => released,
            Err(failure) => return failed(failure),
        };
        emit(|| ObservedEvent::Move(MoveStep::Released));
        let accepted = self.send_step(to, |reply| Step::Accept(released, reply));
        let logs = match accepted.await.flatten() {
            Some(Ok(logs)) => logs,
            failed => return failed,
        };
        emit(|| ObservedEvent::Move(MoveStep::Accepted));
        match log.forget_logs(&logs).await {
            Ok(()) => Some(Ok(logs)),
            Err(failure) => failed(failure),
        }
    }

    /// A failed write is final, and the next startup finds the logs in either shard's checkpoint.
    async fn keep_offline(&self, ids: &[TopicPartition], reason: &str) {
        let shard = &self.shard;
        let _guard = shard.replicas.lock().await;
        let reason = format!("its move to another shard has failed: {reason}; restart the broker");
        let image = shard.image();
        for &id in ids {
            shard.ownership().set_owner(id, shard.id());
            let topic = image.topic_by_id(id.topic_id);
            if let Some(owned) = topic.and_then(|it| shard.ownership().owned(it, id.partition)) {
                shard.replicas.insert(id, shard.offline(&owned, &reason));
            }
        }
        self.release_everywhere(ids);
    }
}
