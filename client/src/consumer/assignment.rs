//! The consumer's assigned partitions and their positions, like Kafka's `SubscriptionState`. The
//! caller, the coordinator task and the fetchers share it under one lock.
//!
//! A seek bumps the partition's generation. Data fetched for an older generation is discarded.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use corelog_protocol::OffsetQuery;
use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use tokio::time::Instant;

use crate::cluster::{ClusterImage, Node};
use crate::record::TopicPartition;

/// The target of a seek.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeekTo {
    /// At the log start offset.
    Beginning,
    /// At the high watermark, or the last stable offset with `read_committed`.
    End,
    /// At an offset.
    Offset(Offset),
    /// At the first record of this time or a later one; at the end if there is none.
    Timestamp(Timestamp),
}

impl SeekTo {
    /// The ListOffsets query that resolves this target, if it needs one.
    pub(super) fn query(self) -> Option<OffsetQuery> {
        match self {
            Self::Beginning => Some(OffsetQuery::Earliest),
            Self::End => Some(OffsetQuery::Latest),
            Self::Timestamp(time) => Some(OffsetQuery::Timestamp(time)),
            Self::Offset(_) => None,
        }
    }
}

#[derive(Default)]
pub(super) struct Assignment {
    partitions: HashMap<TopicPartition, State>,
    next_generation: u64,
    /// The latest metadata version known to have a wrong leader. Routing requires a newer one.
    stale_metadata_version: u64,
}

/// The pause after an error that is reported to the caller and then retried.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ErrorBackoff {
    /// The error is in the buffer. It is the only one there for this partition.
    Unreported,
    Until(Instant),
}

struct State {
    generation: u64,
    target: FetchState,
    paused: bool,
    /// The poller holds data from a pause. Fetching resumes once that has been returned.
    has_backlog: bool,
    /// The leader, once known.
    route: Option<Route>,
    last_fetched_epoch: Option<LeaderEpoch>,
    /// The leader epoch of the last record before the position.
    position_epoch: Option<LeaderEpoch>,
    /// The position before the first poll that moved it.
    first_position: Option<Offset>,
    /// The offset after the last record that `poll` returned. Unlike the position, it does not
    /// advance past markers and aborted batches.
    returned_until: Option<Offset>,
    /// The topic id assigned by the group coordinator. A recreated topic with the same name is not
    /// read.
    topic_id: Option<TopicId>,
    /// The partition is being revoked, so `poll` returns none of its records.
    withheld: bool,
    /// The end offset in the latest fetch response, while the route that it came by is valid.
    known_end: Option<Offset>,
    /// The topic that the position belongs to, once a broker has confirmed the position.
    position_topic_id: Option<TopicId>,
    backoff: Option<ErrorBackoff>,
}

impl State {
    fn new(generation: u64, target: FetchState) -> Self {
        Self {
            generation,
            target,
            paused: false,
            has_backlog: false,
            route: None,
            last_fetched_epoch: None,
            position_epoch: None,
            first_position: None,
            returned_until: None,
            topic_id: None,
            withheld: false,
            known_end: None,
            position_topic_id: None,
            backoff: None,
        }
    }
}

/// The initial position of a partition assigned by a group.
pub(crate) struct Beginning {
    /// Distinguishes the topic from a recreated one with the same name.
    pub(crate) topic_id: TopicId,
    /// `None` if there is no position yet.
    pub(crate) at: Option<SeekTo>,
    /// The leader epoch of the last record before that position.
    pub(crate) epoch: Option<LeaderEpoch>,
}

/// A partition's consumed position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) partition: TopicPartition,
    pub(crate) position: Offset,
    pub(crate) epoch: Option<LeaderEpoch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FetchState {
    /// Waiting for ListOffsets.
    Seeking(SeekTo),
    /// Reading: the next offset that `poll` returns, and the next one to fetch.
    At { position: Offset, fetch: Offset },
    /// Stopped by an error until the caller seeks.
    Stopped { position: Option<Offset> },
}

impl FetchState {
    const NOWHERE: Self = Self::Stopped { position: None };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) node: Node,
    pub(super) topic_id: TopicId,
    pub(super) leader_epoch: Option<LeaderEpoch>,
    /// The route came from another broker's hint, not from metadata.
    pub(super) is_hinted: bool,
}

impl Route {
    fn is_same_replica(&self, other: &Self) -> bool {
        self.node.broker == other.node.broker && self.topic_id == other.topic_id
    }

    /// Follows a route hint to another shard, to a replica in the client's rack or, with an error,
    /// to the new leader. Returns `None` for an error on an already hinted route: brokers that
    /// disagree could redirect forever, so the caller must refresh the metadata.
    pub(super) fn by_hint(self, node: Node, is_error: bool) -> Option<Self> {
        if node.broker == self.node.broker {
            return Some(Self { node, ..self });
        }
        (!(is_error && self.is_hinted)).then_some(Self {
            node,
            leader_epoch: self.leader_epoch.filter(|_| !is_error),
            is_hinted: true,
            ..self
        })
    }
}

/// One partition for a fetcher.
#[derive(Clone, Debug)]
pub(super) struct FetchTarget {
    pub(super) partition: TopicPartition,
    pub(super) generation: u64,
    pub(super) route: Route,
    pub(super) offset: Offset,
    pub(super) last_fetched_epoch: Option<LeaderEpoch>,
}

impl FetchTarget {
    /// Whether a running subscription is still valid. Its offset and epoch advance with the
    /// assignment's, unless another fetcher has advanced the partition.
    pub(super) fn is_same_stream(&self, other: &Self) -> bool {
        self.partition == other.partition
            && self.generation == other.generation
            && self.offset == other.offset
            && self.last_fetched_epoch == other.last_fetched_epoch
            && self.route == other.route
    }

    pub(super) fn id(&self) -> (TopicId, PartitionIndex) {
        (self.route.topic_id, self.partition.partition)
    }
}

impl Assignment {
    /// Replaces the assignment. Retained partitions keep their position; new ones begin at `start`,
    /// if given. Returns the new partitions and their generations.
    pub(super) fn assign(
        &mut self,
        partitions: &[TopicPartition],
        start: Option<SeekTo>,
    ) -> Vec<(TopicPartition, u64)> {
        let mut new = Vec::new();
        let mut old = std::mem::take(&mut self.partitions);
        for partition in partitions {
            let Entry::Vacant(entry) = self.partitions.entry(partition.clone()) else {
                continue;
            };
            if let Some(state) = old.remove(partition) {
                entry.insert(state);
                continue;
            }
            self.next_generation += 1;
            new.push((partition.clone(), self.next_generation));
            let target = start.map_or(FetchState::NOWHERE, FetchState::Seeking);
            entry.insert(State::new(self.next_generation, target));
        }
        new
    }

    /// Adds or resets a partition assigned by a group. Returns its generation.
    pub(super) fn add(&mut self, partition: &TopicPartition, beginning: &Beginning) -> u64 {
        self.next_generation += 1;
        let target = match beginning.at {
            None => FetchState::NOWHERE,
            Some(SeekTo::Offset(offset)) => FetchState::At {
                position: offset,
                fetch: offset,
            },
            Some(other) => FetchState::Seeking(other),
        };
        let mut state = State::new(self.next_generation, target);
        state.topic_id = Some(beginning.topic_id);
        state.last_fetched_epoch = beginning.epoch;
        state.position_epoch = beginning.epoch;
        self.partitions.insert(partition.clone(), state);
        self.next_generation
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
    }

    /// Stops returning a partition's records, but keeps its position.
    pub(super) fn withhold(&mut self, partition: &TopicPartition) {
        if let Some(state) = self.partitions.get_mut(partition) {
            state.withheld = true;
        }
    }

    /// Whether a group coordinator assigned the partition, and will therefore revoke it if it is
    /// deleted.
    pub(super) fn is_group_assigned(&self, partition: &TopicPartition) -> bool {
        let state = self.partitions.get(partition);
        state.is_some_and(|state| state.topic_id.is_some())
    }

    /// Returns all known positions, sorted by partition.
    pub(super) fn progress(&self) -> Vec<Progress> {
        let positions = self.partitions.iter().filter_map(|(partition, state)| {
            Some(Progress {
                partition: partition.clone(),
                position: self.position(partition)?,
                epoch: state.position_epoch,
            })
        });
        let mut progress: Vec<Progress> = positions.collect();
        progress.sort_unstable_by(|one, other| one.partition.cmp(&other.partition));
        progress
    }

    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        let mut partitions: Vec<TopicPartition> = self.partitions.keys().cloned().collect();
        partitions.sort_unstable();
        partitions
    }

    pub(super) fn len(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        self.partitions.contains_key(partition)
    }

    /// Returns false if the partition is not assigned.
    pub(super) fn seek(&mut self, partition: &TopicPartition, to: SeekTo) -> bool {
        let Some(state) = self.partitions.get_mut(partition) else {
            return false;
        };
        self.next_generation += 1;
        state.generation = self.next_generation;
        state.last_fetched_epoch = None;
        state.position_epoch = None;
        state.has_backlog = false;
        state.known_end = None;
        state.position_topic_id = None;
        state.backoff = None;
        if let SeekTo::Offset(offset) = to {
            state.returned_until = state.returned_until.min(Some(offset));
        }
        state.target = match to {
            SeekTo::Offset(offset) => FetchState::At {
                position: offset,
                fetch: offset,
            },
            other => FetchState::Seeking(other),
        };
        true
    }

    /// Sets the leader epoch of the last record before a position that was just sought.
    pub(super) fn set_epoch(&mut self, partition: &TopicPartition, epoch: Option<LeaderEpoch>) {
        if let Some(state) = self.partitions.get_mut(partition) {
            state.last_fetched_epoch = epoch;
            state.position_epoch = epoch;
        }
    }

    pub(super) fn known_end(&self, partition: &TopicPartition) -> Option<Offset> {
        self.partitions.get(partition)?.known_end
    }

    pub(super) fn set_known_end(&mut self, target: &FetchTarget, end: Offset) {
        if let Some(state) = self.current(&target.partition, target.generation)
            && state
                .route
                .is_some_and(|it| it.is_same_replica(&target.route))
        {
            state.known_end = Some(end);
            state.position_topic_id = Some(target.route.topic_id);
        }
    }

    pub(super) fn set_paused(&mut self, partition: &TopicPartition, paused: bool) -> bool {
        match self.partitions.get_mut(partition) {
            Some(state) => {
                state.paused = paused;
                true
            }
            None => false,
        }
    }

    pub(super) fn is_paused(&self, partition: &TopicPartition) -> bool {
        self.partitions
            .get(partition)
            .is_some_and(|state| state.paused || state.withheld)
    }

    /// Records whether the poller holds data from a pause of this partition.
    pub(super) fn set_backlog(&mut self, partition: &TopicPartition, has_backlog: bool) {
        if let Some(state) = self.partitions.get_mut(partition) {
            state.has_backlog = has_backlog;
        }
    }

    /// Whether data fetched in this generation is still valid.
    pub(super) fn is_current(&self, partition: &TopicPartition, generation: u64) -> bool {
        self.partitions
            .get(partition)
            .is_some_and(|state| state.generation == generation)
    }

    /// The next offset that `poll` returns; none while it is being looked up.
    pub(super) fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        match self.partitions.get(partition)?.target {
            FetchState::At { position, .. } => Some(position),
            FetchState::Stopped { position } => position,
            FetchState::Seeking(_) => None,
        }
    }

    pub(super) fn first_position(&self, partition: &TopicPartition) -> Option<Offset> {
        let first = self.partitions.get(partition)?.first_position;
        first.or_else(|| self.position(partition))
    }

    pub(super) fn returned_until(&self, partition: &TopicPartition) -> Option<Offset> {
        self.partitions.get(partition)?.returned_until
    }

    pub(super) fn forget_returned(&mut self) {
        for state in self.partitions.values_mut() {
            state.returned_until = None;
        }
    }

    /// Advances the consumed position.
    pub(super) fn advance(
        &mut self,
        partition: &TopicPartition,
        generation: u64,
        to: Offset,
        epoch: Option<LeaderEpoch>,
        returned_until: Option<Offset>,
    ) {
        if let Some(state) = self.current(partition, generation) {
            let from = match &mut state.target {
                FetchState::At { position, .. } => Some(std::mem::replace(position, to)),
                FetchState::Stopped { position } => position.replace(to),
                FetchState::Seeking(_) => None,
            };
            state.first_position = state.first_position.or(from);
            state.returned_until = returned_until.or(state.returned_until);
            state.position_epoch = epoch.or(state.position_epoch);
        }
    }

    /// Whether `target` is at the partition's fetch offset. A fetcher stuck on an unresponsive
    /// broker may have been overtaken by the new leader's fetcher.
    pub(super) fn is_at_fetch_offset(&self, target: &FetchTarget) -> bool {
        self.partitions.get(&target.partition).is_some_and(|state| {
            state.generation == target.generation
                && matches!(state.target, FetchState::At { fetch, .. } if fetch == target.offset)
        })
    }

    /// Advances the fetch offset of both `target` and its partition. Returns false if `target` is
    /// stale; the caller must then discard the data.
    pub(super) fn fetched(
        &mut self,
        target: &mut FetchTarget,
        next: Offset,
        epoch: Option<LeaderEpoch>,
    ) -> bool {
        if !self.is_at_fetch_offset(target) {
            return false;
        }
        target.offset = next;
        target.last_fetched_epoch = epoch.or(target.last_fetched_epoch);
        if let Some(state) = self.current(&target.partition, target.generation) {
            if let FetchState::At { fetch, .. } = &mut state.target {
                *fetch = next;
            }
            state.last_fetched_epoch = target.last_fetched_epoch.or(state.last_fetched_epoch);
        }
        true
    }

    /// Handles a diverging epoch that needs no truncation: the last fetched epoch wrote no records
    /// before the position. Continues with the leader's `epoch` if that is lower, otherwise without
    /// an epoch.
    pub(super) fn lower_fetched_epoch(
        &mut self,
        partition: &TopicPartition,
        generation: u64,
        epoch: LeaderEpoch,
    ) {
        if let Some(state) = self.current(partition, generation) {
            state.last_fetched_epoch = state.last_fetched_epoch.and_then(|known| {
                // An epoch that does not decrease would repeat this exchange forever.
                (epoch < known).then_some(epoch)
            });
        }
    }

    /// Stops fetching a partition. Buffered data can still be polled.
    pub(super) fn stop(&mut self, partition: &TopicPartition, generation: u64) {
        if let Some(state) = self.current(partition, generation) {
            let position = match state.target {
                FetchState::At { position, .. } => Some(position),
                FetchState::Stopped { position } => position,
                FetchState::Seeking(_) => None,
            };
            state.target = FetchState::Stopped { position };
            state.known_end = None;
        }
    }

    /// Stops fetching a partition until its error has been [`reported`](Self::reported). Returns
    /// whether the caller must queue that error.
    pub(super) fn back_off(&mut self, partition: &TopicPartition, generation: u64) -> bool {
        let state = self.current(partition, generation);
        let Some(state) = state.filter(|it| it.backoff.is_none()) else {
            return false;
        };
        state.backoff = Some(ErrorBackoff::Unreported);
        state.set_route(None);
        true
    }

    /// Schedules the retry of a partition whose error `poll` returns.
    pub(super) fn reported(&mut self, partition: &TopicPartition, retry_at: Instant) {
        if let Some(state) = self.partitions.get_mut(partition)
            && state.backoff == Some(ErrorBackoff::Unreported)
        {
            state.backoff = Some(ErrorBackoff::Until(retry_at));
        }
    }

    /// Ends the backoffs that are over, and returns the end of the next one.
    pub(super) fn end_backoffs(&mut self, now: Instant) -> Option<Instant> {
        let ends = self.partitions.values_mut().filter_map(|state| {
            let Some(ErrorBackoff::Until(end)) = state.backoff else {
                return None;
            };
            state
                .backoff
                .take_if(|_| end <= now)
                .is_none()
                .then_some(end)
        });
        ends.min()
    }

    /// Stops the partitions whose position belongs to a deleted topic of the same name. Returns them
    /// with their generations.
    pub(super) fn stop_recreated(&mut self, image: &ClusterImage) -> Vec<(TopicPartition, u64)> {
        let mut recreated = Vec::new();
        for (partition, state) in &mut self.partitions {
            // The group coordinator revokes the partitions of a deleted topic.
            if let (None, FetchState::At { position, fetch }) = (state.topic_id, state.target)
                && let Some(topic) = image.topics.get(&partition.topic)
                && state
                    .position_topic_id
                    .take_if(|id| *id != topic.id)
                    .is_some()
                && fetch > Offset::ZERO
            {
                let position = Some(position);
                state.target = FetchState::Stopped { position };
                recreated.push((partition.clone(), state.generation));
            }
        }
        recreated
    }

    /// Stops a partition and invalidates its buffered data, which would otherwise skip the
    /// unreadable batch. Returns the new generation.
    pub(super) fn stop_at_position(&mut self, partition: &TopicPartition, generation: u64) -> u64 {
        self.stop(partition, generation);
        self.next_generation += 1;
        let next = self.next_generation;
        if let Some(state) = self.current(partition, generation) {
            state.generation = next;
            state.backoff = None;
            state.has_backlog = false;
        }
        next
    }

    /// The partitions that need ListOffsets.
    pub(super) fn seeking(&self) -> Vec<(TopicPartition, u64, OffsetQuery)> {
        self.partitions
            .iter()
            .filter(|(_, state)| state.backoff.is_none())
            .filter_map(|(partition, state)| match state.target {
                FetchState::Seeking(to) => Some((partition.clone(), state.generation, to.query()?)),
                _ => None,
            })
            .collect()
    }

    /// The partitions that are read.
    pub(super) fn reading(&self) -> Vec<(TopicPartition, u64)> {
        self.partitions
            .iter()
            .filter(|(_, state)| state.is_read())
            .map(|(partition, state)| (partition.clone(), state.generation))
            .collect()
    }

    /// Goes to the end instead: the time asked for is later than every record.
    pub(super) fn seek_end(&mut self, partition: &TopicPartition, generation: u64) {
        if let Some(state) = self.current(partition, generation) {
            state.target = FetchState::Seeking(SeekTo::End);
        }
    }

    /// Sets the position from a ListOffsets response in leader epoch `epoch`.
    pub(super) fn found(
        &mut self,
        partition: &TopicPartition,
        generation: u64,
        offset: Offset,
        epoch: LeaderEpoch,
        topic_id: Option<TopicId>,
    ) {
        if let Some(state) = self.current(partition, generation) {
            state.last_fetched_epoch = Some(epoch);
            state.position_topic_id = topic_id;
            state.target = FetchState::At {
                position: offset,
                fetch: offset,
            };
        }
    }

    /// Routes every partition to its current leader. Returns whether each active partition has a
    /// route or is known to be leaderless.
    pub(super) fn route(&mut self, image: &ClusterImage) -> bool {
        let mut complete = true;
        for (partition, state) in &mut self.partitions {
            let topic = image.topics.get(&partition.topic);
            let topic = topic.filter(|topic| state.topic_id.is_none_or(|id| id == topic.id));
            let route = topic.and_then(|topic| {
                let known = topic.partition(partition.partition)?;
                Some(Route {
                    node: known.leader?,
                    topic_id: topic.id,
                    leader_epoch: known.leader_epoch,
                    is_hinted: false,
                })
            });
            state.set_route(route.filter(|_| state.backoff.is_none()));
            complete &= route.is_some() || !state.is_read() || image.is_leaderless(partition);
        }
        complete
    }

    /// Clears a wrong route, and marks metadata `version` as stale.
    pub(super) fn forget_route(&mut self, partition: &TopicPartition, route: &Route, version: u64) {
        if let Some(state) = self.partitions.get_mut(partition)
            && state.route.as_ref() == Some(route)
        {
            state.set_route(None);
            self.stale_metadata_version = self.stale_metadata_version.max(version);
        }
    }

    /// True if leaders may be looked up in metadata of this version.
    pub(super) fn trusts(&self, version: u64) -> bool {
        version > self.stale_metadata_version
    }

    /// Follows a broker's hint.
    pub(super) fn reroute(&mut self, partition: &TopicPartition, from: &Route, to: Route) {
        if let Some(state) = self.partitions.get_mut(partition)
            && state.route.as_ref() == Some(from)
        {
            state.set_route(Some(to));
        }
    }

    /// True if a partition that is read has no route, and is not known to be without a leader.
    pub(super) fn lacks_routes(&self, image: &ClusterImage) -> bool {
        self.partitions.iter().any(|(partition, state)| {
            state.route.is_none() && state.is_read() && !image.is_leaderless(partition)
        })
    }

    /// The assigned partitions that have no leader.
    pub(super) fn leaderless(&self, image: &ClusterImage) -> Vec<TopicPartition> {
        let all = self.partitions.keys();
        all.filter(|it| image.is_leaderless(it)).cloned().collect()
    }

    /// Every node that a partition is routed to.
    pub(super) fn nodes(&self) -> Vec<Node> {
        let mut nodes: Vec<Node> = self
            .partitions
            .values()
            .filter_map(|state| state.route.map(|route| route.node))
            .collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// What a node's fetcher is to fetch, in a stable order.
    pub(super) fn targets(&self, node: Node) -> Vec<FetchTarget> {
        let mut targets: Vec<FetchTarget> = self
            .partitions
            .iter()
            .filter(|(_, state)| state.is_fetchable())
            .filter_map(|(partition, state)| {
                let route = state.route.filter(|route| route.node == node)?;
                let FetchState::At { fetch, .. } = state.target else {
                    return None;
                };
                Some(FetchTarget {
                    partition: TopicPartition {
                        topic: Arc::clone(&partition.topic),
                        partition: partition.partition,
                    },
                    generation: state.generation,
                    route,
                    offset: fetch,
                    last_fetched_epoch: state.last_fetched_epoch,
                })
            })
            .collect();
        targets.sort_unstable_by(|one, other| one.partition.cmp(&other.partition));
        targets
    }

    fn current(&mut self, partition: &TopicPartition, generation: u64) -> Option<&mut State> {
        self.partitions
            .get_mut(partition)
            .filter(|state| state.generation == generation)
    }
}

impl State {
    fn set_route(&mut self, route: Option<Route>) {
        let routes = self.route.zip(route);
        if !routes.is_some_and(|(old, new)| old.is_same_replica(&new)) {
            self.known_end = None;
        }
        self.route = route;
    }

    fn is_read(&self) -> bool {
        self.backoff.is_none() && matches!(self.target, FetchState::At { .. })
    }

    fn is_fetchable(&self) -> bool {
        !self.paused && !self.withheld && !self.has_backlog && self.is_read()
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::{BrokerId, ShardId};

    use super::*;

    /// Scenario: a paused leader resumes and responds to an old fetch. The consumer has already
    /// received those records from the new leader, and must not return them twice.
    #[test]
    fn of_two_fetchers_at_one_offset_only_the_first_to_come_back_counts() {
        let (partition, start) = (
            TopicPartition::new("t", PartitionIndex::ZERO),
            Offset::new(5),
        );
        let mut assignment = Assignment::default();
        assignment.assign(std::slice::from_ref(&partition), None);
        assignment.seek(&partition, SeekTo::Offset(start));
        let mut first = FetchTarget {
            partition,
            generation: assignment.next_generation,
            route: Route {
                node: Node {
                    broker: BrokerId::new(1),
                    shard: ShardId::new(0),
                },
                topic_id: TopicId::ZERO,
                leader_epoch: None,
                is_hinted: false,
            },
            offset: start,
            last_fetched_epoch: None,
        };
        let mut late = first.clone();
        assert!(assignment.fetched(&mut first, Offset::new(9), None));
        assert!(!assignment.fetched(&mut late, Offset::new(7), None));
        assert!(!late.is_same_stream(&first), "it has to begin anew");
        assert!(assignment.fetched(&mut first, Offset::new(12), None));
    }

    #[test]
    fn a_rejection_is_followed_once_and_then_the_metadata_has_to_say() {
        let node = |broker, shard| Node {
            broker: BrokerId::new(broker),
            shard: ShardId::new(shard),
        };
        let known = Route {
            node: node(1, 0),
            topic_id: TopicId::ZERO,
            leader_epoch: Some(LeaderEpoch::new(4)),
            is_hinted: false,
        };
        let near = known.by_hint(node(2, 0), false).expect("a follower");
        assert_eq!(near.leader_epoch, known.leader_epoch);
        assert_eq!(near.by_hint(node(1, 0), true), None);

        let next = known.by_hint(node(3, 0), true).expect("the next leader");
        assert_eq!((next.node, next.leader_epoch), (node(3, 0), None));
        assert_eq!(next.by_hint(node(1, 0), true), None);
        assert!(next.by_hint(node(3, 1), false).is_some());
    }
}
