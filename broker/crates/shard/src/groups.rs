//! The coordinators of a shard, and the way from a group to its own: here, or one hop away. A client that
//! asks the wrong broker is told the right one.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_coordinator::group::consumer::Topics;
use corelog_coordinator::group::coordinator::{Answer, Command, CoordinatorConfig, ListedGroup};
use corelog_metadata::OFFSETS_TOPIC;
use corelog_metadata::command::NewTopic;
use corelog_protocol::{ErrorCode, RouteHint, ShardId, TopicId};
use corelog_types::{GroupId, Refusal, TopicPartition};
use futures_util::future::LocalBoxFuture;

use super::coordinator::GroupCoordinator;
use super::ledger::{CoordinatorPlace, Spread, compacted_topic};
use super::message::ShardMessage;
use super::router::Router;
use super::state::ShardState;

/// How the topic of offsets is made, where nobody made it.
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

/// The coordinators of one shard.
pub(super) struct Groups {
    pub(super) config: CoordinatorConfig,
    pub(super) topic: OffsetsTopicOptions,
    /// The topic where the coordinators write, once it is there.
    offsets_topic: Cell<Option<TopicId>>,
    coordinators: RefCell<BTreeMap<TopicPartition, Rc<GroupCoordinator>>>,
    /// The topics of the image that was last asked for.
    topics: RefCell<Rc<Topics>>,
}

/// The answer about one group.
#[derive(Debug)]
pub struct GroupOutcome {
    pub result: Result<Answer, Refusal>,
    /// Where to send the next command for this group: set when this one reached the wrong shard or broker.
    pub hint: Option<RouteHint>,
}

impl Groups {
    pub(super) fn new(config: CoordinatorConfig, topic: OffsetsTopicOptions) -> Self {
        Self {
            config,
            topic,
            offsets_topic: Cell::new(None),
            coordinators: RefCell::default(),
            topics: RefCell::default(),
        }
    }

    /// Only coordinators write to the topic.
    pub(super) fn is_offsets_topic(&self, topic: TopicId) -> bool {
        self.offsets_topic.get() == Some(topic)
    }

    pub(super) fn get(&self, id: TopicPartition) -> Option<Rc<GroupCoordinator>> {
        self.coordinators.borrow().get(&id).cloned()
    }

    /// In the order of their partitions, so that a seed replays exactly.
    pub(super) fn all(&self) -> Vec<Rc<GroupCoordinator>> {
        self.coordinators.borrow().values().cloned().collect()
    }

    /// How many groups there are, and how many heartbeats wait.
    pub(super) fn present(&self) -> (u64, u64) {
        let coordinators = self.coordinators.borrow();
        let present = coordinators.values().map(|it| it.present());
        present.fold((0, 0), |(groups, heartbeats), present| {
            (
                groups + present.groups.get() as u64,
                heartbeats + present.waiting_heartbeats.get() as u64,
            )
        })
    }

    /// Ends the coordinator of a partition whose epoch is over, or that is not this shard's any more.
    pub(super) async fn end(&self, id: TopicPartition) {
        let coordinator = self.coordinators.borrow_mut().remove(&id);
        if let Some(coordinator) = coordinator {
            coordinator.close().await;
        }
    }

    /// Ends all of them: the partitions are about to close.
    pub(super) async fn close(&self) {
        for coordinator in self.all() {
            coordinator.close().await;
        }
    }
}

impl ShardState {
    /// Starts the coordinators of those partitions of the offsets' topic that are led here.
    pub(super) fn start_coordinators(self: &Rc<Self>) {
        let image = self.image();
        let topic = image.topic(OFFSETS_TOPIC);
        self.groups.offsets_topic.set(topic.map(|topic| topic.id));
        let Some(topic) = topic else {
            return;
        };
        for (partition, _) in topic.indexed_partitions() {
            let id = TopicPartition {
                topic_id: topic.id,
                partition,
            };
            let Some((led, epoch)) = self.partitions.led(id) else {
                continue;
            };
            let mut coordinators = self.groups.coordinators.borrow_mut();
            coordinators.entry(id).or_insert_with(|| {
                let config = self.groups.config.clone();
                Rc::new(GroupCoordinator::start(self, id, epoch, led, config))
            });
        }
    }

    /// The topics as groups see them now.
    pub(super) fn topics(&self) -> Rc<Topics> {
        let image = self.image();
        let mut topics = self.groups.topics.borrow_mut();
        if topics.version() != image.offset {
            *topics = Rc::new(Topics::from(&*image));
        }
        Rc::clone(&topics)
    }

    /// Carries out a command of a group that is coordinated here.
    pub(super) async fn coordinate(
        &self,
        partition: TopicPartition,
        group_id: GroupId,
        command: Command,
        patience: Duration,
    ) -> Result<Answer, Refusal> {
        let Some(coordinator) = self.groups.get(partition) else {
            return Err(self.no_coordinator(partition));
        };
        if let Command::CommitInTransaction {
            producer, sender, ..
        } = &command
        {
            let enlisted = self.enlist(partition, *producer, sender.clone()).await;
            enlisted.map_err(not_enlisted)?;
        }
        coordinator.execute(group_id, command, patience).await
    }

    /// Every group that is coordinated on this shard.
    pub(super) async fn list_groups(&self) -> Result<Vec<ListedGroup>, Refusal> {
        let mut groups = Vec::new();
        for coordinator in self.groups.all() {
            groups.extend(coordinator.list().await?);
        }
        Ok(groups)
    }
}

impl Router {
    /// Has a group's command carried out. Answers when the outcome is durable; a heartbeat that finds its
    /// coordinator here may wait so long until there is something to answer.
    pub fn group(
        &self,
        group_id: GroupId,
        command: Command,
        patience: Duration,
    ) -> LocalBoxFuture<'_, GroupOutcome> {
        Box::pin(self.group_unboxed(group_id, command, patience))
    }

    async fn group_unboxed(
        &self,
        group_id: GroupId,
        command: Command,
        patience: Duration,
    ) -> GroupOutcome {
        let place = match self.coordinator(&group_id).await {
            Ok(place) => place,
            Err(refusal) => {
                return GroupOutcome {
                    result: Err(refusal),
                    hint: None,
                };
            }
        };
        if place.broker != self.broker_id() {
            return GroupOutcome {
                result: Err(place.not_here()),
                hint: Some(place.route()),
            };
        }
        let partition = place.partition;
        if place.shard == self.shard_id() {
            let answer = self
                .shard
                .coordinate(partition, group_id, command, patience);
            let result = answer.await;
            return GroupOutcome { result, hint: None };
        }
        let forwarder = match command.waits_for_others() {
            true => self.shard.waiting_forwarder(place.shard),
            false => self.shard.request_forwarder(place.shard),
        };
        forwarder.room().await;
        let answer = self.forward(forwarder, |reply| ShardMessage::Group {
            partition,
            group_id,
            command: Box::new(command),
            reply,
        });
        GroupOutcome {
            result: answer.await.unwrap_or_else(|| Err(stopping())),
            hint: Some(self.hint(place.shard)),
        }
    }

    /// Finds the coordinator of a group. The first who asks has the topic of offsets made.
    pub fn coordinator<'a>(
        &'a self,
        group_id: &'a GroupId,
    ) -> LocalBoxFuture<'a, Result<CoordinatorPlace, Refusal>> {
        Box::pin(async move {
            let topic = || self.shard.groups.topic.new_topic();
            self.make_ledgers(OFFSETS_TOPIC, topic).await?;
            let spread = match self.image().groups_lie_as_in_kafka {
                true => Spread::AsInKafka,
                false => Spread::Masked,
            };
            self.shard
                .ledger_of(OFFSETS_TOPIC, group_id.as_str(), spread)
        })
    }

    /// Every group of this broker, in order of its name.
    pub fn list_groups(&self) -> LocalBoxFuture<'_, Result<Vec<ListedGroup>, Refusal>> {
        Box::pin(async move {
            let mut groups = Vec::new();
            for shard in (0..self.shards()).map(ShardId::new) {
                if shard == self.shard_id() {
                    groups.extend(self.shard.list_groups().await?);
                    continue;
                }
                let forwarder = self.shard.request_forwarder(shard);
                forwarder.room().await;
                let answer = forwarder.send(|reply| ShardMessage::ListGroups { reply });
                groups.extend(answer.await.unwrap_or_else(|| Err(stopping()))?);
            }
            let mut seen = HashSet::new();
            groups.retain(|group: &ListedGroup| seen.insert(group.group_id.clone()));
            groups.sort_unstable_by(|a, b| a.group_id.cmp(&b.group_id));
            Ok(groups)
        })
    }
}

/// Enlisting is refused in words for those who produce. Of what passes, who commits offsets knows only that a
/// coordinator is not ready.
fn not_enlisted(refusal: Refusal) -> Refusal {
    match refusal.code {
        ErrorCode::NotEnoughReplicas
        | ErrorCode::NotLeaderOrFollower
        | ErrorCode::KafkaStorageError
        // It is the transaction's coordinator that has moved, or has not heard of the topic yet.
        | ErrorCode::NotCoordinator
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::ConcurrentTransactions => Refusal {
            code: ErrorCode::CoordinatorLoadInProgress,
            ..refusal
        },
        _ => refusal,
    }
}

fn stopping() -> Refusal {
    Refusal::new(ErrorCode::CoordinatorNotAvailable, "the broker is stopping")
}
