//! The shard's group coordinators, and the routing of group requests to the owning shard. A request
//! sent to the wrong broker gets NOT_COORDINATOR with a hint.

use std::cell::RefCell;
use std::collections::HashSet;
use std::rc::Rc;
use std::time::Duration;

use corelog_collections::DynSort;
use corelog_config::BrokerConfig;
use corelog_coordinator::group::consumer::Topics;
use corelog_coordinator::group::coordinator::{
    Command, CoordinatorConfig, GroupBudget, ListedGroup, Response,
};
use corelog_metadata::OFFSETS_TOPIC;
use corelog_metadata::command::NewTopic;
use corelog_protocol::{ErrorCode, RouteHint, ShardId, TopicId};
use corelog_runtime::{Permit, spawn_unboxed};
use corelog_types::{ApiError, GroupId, TopicPartition};
use futures_util::future::{LocalBoxFuture, join_all};

use crate::coordination::coordinator::GroupCoordinator;
use crate::coordination::coordinator_log::{CoordinatorLocation, KeyPartitioning, compacted_topic};
use crate::coordination::coordinators::Coordinators;
use crate::coordination::group_topics::GroupTopics;
use crate::routing::router::Router;
use crate::started_task::spawn_started;
use crate::state::ShardState;
use crate::threads::message::ShardMessage;

/// Settings for auto-creating `__consumer_offsets`.
#[derive(Clone, Debug)]
pub struct OffsetsTopicOptions {
    /// `offsets.topic.num.partitions`
    pub(crate) partitions: u32,
    /// `offsets.topic.segment.bytes`
    pub(crate) segment_bytes: u64,
}

impl From<&BrokerConfig> for OffsetsTopicOptions {
    fn from(config: &BrokerConfig) -> Self {
        Self {
            partitions: config.offsets_topic_num_partitions,
            segment_bytes: config.offsets_topic_segment_bytes.get(),
        }
    }
}

impl OffsetsTopicOptions {
    pub fn new_topic(&self) -> NewTopic {
        compacted_topic(OFFSETS_TOPIC, self.partitions, self.segment_bytes)
    }
}

/// The group coordinators of one shard.
pub(crate) struct GroupCoordinators {
    config: CoordinatorConfig,
    pub(crate) budget: Rc<GroupBudget>,
    topic: OffsetsTopicOptions,
    registry: Coordinators<GroupCoordinator>,
    topics: RefCell<GroupTopics>,
}

/// The response to a group command.
#[derive(Debug)]
pub struct GroupOutcome {
    pub result: Result<Response, ApiError>,
    /// Where to send the next command for this group: set when this one reached the wrong shard or broker.
    pub hint: Option<RouteHint>,
}

impl GroupCoordinators {
    pub(crate) fn new(config: CoordinatorConfig, topic: OffsetsTopicOptions) -> Self {
        Self {
            config,
            budget: Rc::default(),
            topic,
            registry: Coordinators::new(),
            topics: RefCell::default(),
        }
    }

    /// Whether this is `__consumer_offsets`, which only coordinators may write to.
    pub(crate) fn is_offsets_topic(&self, topic: TopicId) -> bool {
        self.registry.topic_id() == Some(topic)
    }

    pub(crate) fn get(&self, id: TopicPartition) -> Option<Rc<GroupCoordinator>> {
        self.registry.get(id)
    }

    /// In the order of their partitions, so that a seed replays exactly.
    pub(crate) fn all(&self) -> Vec<Rc<GroupCoordinator>> {
        self.registry.all()
    }

    /// The number of groups and of parked heartbeats.
    pub(crate) fn stats(&self) -> (u64, u64) {
        self.registry
            .fold((0, 0), |(groups, heartbeats), coordinator| {
                let stats = coordinator.stats();
                (
                    groups + stats.groups.get() as u64,
                    heartbeats + stats.waiting_heartbeats.get() as u64,
                )
            })
    }

    /// Stops a partition's coordinator after its leader epoch has ended or the partition has left
    /// this shard.
    pub(crate) async fn unload(&self, id: TopicPartition) {
        let coordinator = self.registry.remove(id);
        if let Some(coordinator) = coordinator {
            coordinator.close().await;
        }
    }

    /// Stops all coordinators, before their partitions close.
    pub(crate) async fn close(&self) {
        for coordinator in self.all() {
            coordinator.close().await;
        }
    }
}

impl ShardState {
    /// Starts a coordinator for each `__consumer_offsets` partition that this shard leads.
    pub(crate) fn start_coordinators(self: &Rc<Self>) {
        let image = self.image();
        let topic = image.topic(OFFSETS_TOPIC);
        self.coordinators
            .groups()
            .registry
            .set_topic_id(topic.map(|topic| topic.id));
        let Some(topic) = topic else {
            return;
        };
        for (partition, _) in topic.indexed_partitions() {
            let id = TopicPartition {
                topic_id: topic.id,
                partition,
            };
            let Some((led, epoch)) = self.replicas.led(id) else {
                continue;
            };
            self.coordinators.groups().registry.start_if_absent(id, || {
                let config = self.coordinators.groups().config.clone();
                GroupCoordinator::start(self, id, epoch, led, config)
            });
        }
    }

    /// The current topic metadata, in the form that groups use.
    pub(crate) fn topics(&self) -> Rc<Topics> {
        let image = self.image();
        let mut topics = self.coordinators.groups().topics.borrow_mut();
        topics.of(&image)
    }

    /// Executes a command for a group that this shard coordinates.
    pub(crate) async fn coordinate(
        &self,
        partition: TopicPartition,
        group_id: GroupId,
        command: Command,
        max_wait: Duration,
    ) -> Result<Response, ApiError> {
        let Some(coordinator) = self.coordinators.groups().get(partition) else {
            return Err(self.no_coordinator(partition));
        };
        if let Command::CommitInTransaction {
            producer,
            txn_producer,
            ..
        } = &command
        {
            self.add_offsets_to_transaction(partition, *producer, txn_producer.clone())
                .await?;
        }
        coordinator.execute(group_id, command, max_wait).await
    }

    /// Every group that is coordinated on this shard.
    pub(crate) async fn list_groups(&self) -> Result<Vec<ListedGroup>, ApiError> {
        let mut groups = Vec::new();
        for coordinator in self.coordinators.groups().all() {
            groups.extend(coordinator.list().await?);
        }
        Ok(groups)
    }
}

impl Router {
    /// Routes a group command to its coordinator, and responds once the result is durable. A
    /// heartbeat whose coordinator is on this shard may be parked for up to `max_wait`.
    pub fn group(
        &self,
        group_id: GroupId,
        command: Command,
        max_wait: Duration,
    ) -> LocalBoxFuture<'_, GroupOutcome> {
        Box::pin(self.group_unboxed(group_id, command, max_wait, None))
    }

    /// Like [`Router::group`], for an offset commit. Releases `order` as soon as no later commit can
    /// overtake this one.
    pub fn commit_in_order(
        &self,
        group_id: GroupId,
        command: Command,
        order: Permit,
    ) -> LocalBoxFuture<'_, GroupOutcome> {
        Box::pin(self.group_unboxed(group_id, command, Duration::ZERO, Some(order)))
    }

    async fn group_unboxed(
        &self,
        group_id: GroupId,
        command: Command,
        max_wait: Duration,
        order: Option<Permit>,
    ) -> GroupOutcome {
        let location = match self.coordinator(&group_id).await {
            Ok(location) => location,
            Err(rejection) => {
                return GroupOutcome {
                    result: Err(rejection),
                    hint: None,
                };
            }
        };
        if location.broker != self.broker_id() {
            return GroupOutcome {
                result: Err(location.not_here()),
                hint: Some(location.route()),
            };
        }
        let partition = location.partition;
        if location.shard == self.shard_id() {
            let is_commit = matches!(command, Command::CommitOffsets { .. });
            let shard = Rc::clone(&self.shard);
            let response = async move {
                shard
                    .coordinate(partition, group_id, command, max_wait)
                    .await
            };
            let result = if is_commit {
                let task = spawn_started(response);
                drop(order);
                task.await
            } else {
                response.await
            };
            return GroupOutcome { result, hint: None };
        }
        let forwarder = match command.waits_for_others() {
            true => self.shard.mesh.forwarders().unbounded(location.shard),
            false => self.shard.mesh.forwarders().group(location.shard),
        };
        forwarder.wait_for_capacity().await;
        if order.is_some() {
            // On a fast disk, commits that arrive one by one would not share an fsync.
            forwarder.cork();
        }
        let response = self.forward(forwarder, |reply| ShardMessage::Group {
            partition,
            group_id,
            command: Box::new(command),
            reply,
        });
        drop(order);
        // A task, so that a client that does not read its responses holds no forwarder slots.
        let response = spawn_unboxed(response);
        GroupOutcome {
            result: response.await.unwrap_or_else(|| Err(stopping())),
            hint: Some(self.hint(location.shard)),
        }
    }

    /// Creates `__consumer_offsets` unless it exists.
    pub async fn ensure_offsets_topic(&self) -> Result<(), ApiError> {
        let topic = || self.shard.coordinators.groups().topic.new_topic();
        self.ensure_internal_topic(OFFSETS_TOPIC, topic).await
    }

    /// Finds a group's coordinator, creating `__consumer_offsets` on first use.
    pub fn coordinator<'a>(
        &'a self,
        group_id: &'a GroupId,
    ) -> LocalBoxFuture<'a, Result<CoordinatorLocation, ApiError>> {
        Box::pin(async move {
            self.ensure_offsets_topic().await?;
            let partitioning = match self.image().kafka_group_partitioning {
                true => KeyPartitioning::Absolute,
                false => KeyPartitioning::Masked,
            };
            self.shard
                .locate_coordinator(OFFSETS_TOPIC, group_id.as_str(), partitioning)
        })
    }

    /// Every group of this broker, sorted by group id.
    pub fn list_groups(&self) -> LocalBoxFuture<'_, Result<Vec<ListedGroup>, ApiError>> {
        Box::pin(async move {
            let listings = (0..self.shards()).map(ShardId::new).map(async |shard| {
                if shard == self.shard_id() {
                    return self.shard.list_groups().await;
                }
                let forwarder = self.shard.mesh.forwarders().query(shard);
                forwarder.wait_for_capacity().await;
                let response = forwarder.send(|reply| ShardMessage::ListGroups { reply });
                response.await.unwrap_or_else(|| Err(stopping()))
            });
            let mut groups = Vec::new();
            for listing in join_all(listings).await {
                groups.extend(listing?);
            }
            let mut seen = HashSet::new();
            groups.retain(|group: &ListedGroup| seen.insert(group.group_id.clone()));
            groups.dyn_sort_by(|a, b| a.group_id.cmp(&b.group_id));
            Ok(groups)
        })
    }
}

fn stopping() -> ApiError {
    ApiError::new(ErrorCode::CoordinatorNotAvailable, "the broker is stopping")
}
