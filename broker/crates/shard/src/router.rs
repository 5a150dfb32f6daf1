//! From a request to the partition it is about: here, or one hop away.

use std::rc::Rc;
use std::sync::Arc;

use corelog_log::{Berth, Lending, Loan, Room};
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command;
use corelog_metadata::{MetadataImage, shard_of};
use corelog_protocol::RouteHint;
use corelog_protocol::{BrokerId, ErrorCode, ShardId};
use corelog_replica::partition::{
    Batches, CopiedData, DeleteRecordsCommand, DeleteRecordsOutcome, DescribeOutcome,
    DescribeProducersOutcome, FetchCommand, FetchOutcome, Fetched, FetchedData, Leader,
    ListOffsetsCommand, ListOffsetsOutcome, Outcome, Partition, ProduceCommand, Source, not_leader,
};
use corelog_runtime::{FreeSpace, Instant, now};
use corelog_telemetry::metrics::ShardMetrics;
use corelog_types::{Refusal, Sender, TopicPartition};
use futures_util::future::LocalBoxFuture;

use super::forwarder::{Forwarded, Forwarder};
use super::message::{CopiedFetchOutcome, HandedOff, Listening, ShardMessage};
use super::partitions::Slot;
use super::pending_produce::{PendingProduce, hinted};
use super::state::ShardState;

/// What a listener holds of its shard. Cheap to clone; stays on its core.
///
/// A request for a partition of another shard is forwarded over the mesh and its answer carries a
/// hint. A request is never refused for having come to the wrong core. One that has come to the wrong
/// broker is, with a hint to the leader.
#[derive(Clone)]
pub struct Router {
    pub(super) shard: Rc<ShardState>,
}

/// Where a partition is.
enum Place {
    /// Its replica answers for itself, also if it does not lead.
    Here(Rc<Partition>),
    Elsewhere(ShardId),
    /// Another broker leads it, or nobody.
    NotLed(Option<RouteHint>),
    Nowhere(Refusal),
}

impl Router {
    /// The metadata as this shard has applied it.
    #[inline]
    pub fn image(&self) -> Arc<MetadataImage> {
        self.shard.image()
    }

    pub fn broker_id(&self) -> BrokerId {
        self.shard.broker_id
    }

    pub fn shard_id(&self) -> ShardId {
        self.shard.id
    }

    /// How many shards the broker has; their ids count from 0.
    pub fn shards(&self) -> u16 {
        self.shard.shards
    }

    #[inline]
    pub fn metrics(&self) -> &Rc<ShardMetrics> {
        &self.shard.metrics
    }

    /// Others wait for the memory that this shard's readers hold.
    pub fn is_lent_memory_awaited(&self) -> bool {
        self.shard.log.is_lent_memory_awaited()
    }

    /// What this shard's readers hold of its memory.
    #[inline]
    pub fn lending(&self) -> &Lending {
        self.shard.log.lending()
    }

    /// Memory in which to receive `length` bytes for a partition, if it is this shard's and has some.
    pub fn berth(&self, topic_partition: TopicPartition, length: usize) -> Option<Berth> {
        match self.shard.partitions.get(topic_partition)? {
            Slot::Open(partition) => partition.berth(length),
            Slot::Unusable(_) => None,
        }
    }

    /// Puts a produce in its partition's line.
    ///
    /// The order of calls is the order of offsets: the place in line is settled when this
    /// returns, and the future only waits for the answer. See [`PendingProduce::crowded`] for
    /// what the caller owes in return. A request that names a transactional id has a `sender`.
    pub fn produce(
        &self,
        command: ProduceCommand<impl Into<Batches>>,
        sender: Option<Sender>,
    ) -> PendingProduce {
        let command = command.map(Into::into);
        let topic = command.topic_partition.topic_id;
        if self.shard.groups.is_offsets_topic(topic)
            || self.shard.transactions.is_their_topic(topic)
        {
            return PendingProduce::refused(Refusal::new(
                ErrorCode::InvalidTopicException,
                "the topic is the cluster's own: nobody else writes to it",
            ));
        }
        match self.find(command.topic_partition) {
            Place::Here(partition) => {
                PendingProduce::here(partition.produce_batches(command, self.shard.origin(sender)))
            }
            Place::Elsewhere(owner) => {
                let command = command.map(Batches::into_bytes);
                let answer = self.forward(self.shard.request_forwarder(owner), |reply| {
                    ShardMessage::Produce {
                        command,
                        sender,
                        reply,
                    }
                });
                PendingProduce::forwarded(answer, self.hint(owner))
            }
            Place::NotLed(leader) => PendingProduce::answered(not_led(leader)),
            Place::Nowhere(refusal) => PendingProduce::refused(refusal),
        }
    }

    /// Reads from a partition, waiting until the deadline for `min_bytes`. Dropping the future
    /// ends the wait.
    pub async fn fetch(&self, command: FetchCommand) -> FetchOutcome {
        match self.find(command.topic_partition) {
            Place::Here(partition) => partition.fetch(command).await,
            Place::Elsewhere(owner) => self.fetch_elsewhere(Source::Leader, command, owner).await,
            Place::NotLed(leader) => not_led(leader),
            Place::Nowhere(refusal) => Outcome::refused(refusal, None),
        }
    }

    /// Fetches from another shard. The copy counts as held by this shard's readers: when they hold
    /// all they may, it is given up and asked for again once there is room.
    pub(super) async fn fetch_elsewhere(
        &self,
        source: Source,
        mut command: FetchCommand,
        owner: ShardId,
    ) -> FetchOutcome {
        let log = &self.shard.log;
        let mut loan = Loan::default();
        loop {
            let outcome = self.fetch_copy(source, command.clone(), owner).await;
            let bytes = outcome.result.as_ref().map_or(0, |it| it.data.len());
            if let Some(loan) = log.lending().fit(loan, bytes) {
                let charge = match bytes {
                    0 => None,
                    bytes => log.charge(bytes, command.room).await,
                };
                let counted = |bytes| FetchedData::Forwarded(CopiedData::new(bytes, loan, charge));
                return outcome.map(|fetched| fetched.map(counted));
            }
            if command.room == Room::IfFree {
                return outcome.map(|_| Fetched::default());
            }
            drop(outcome);
            loan = log.lending().lend(bytes).await;
            // What was there is still there: a loan is not held while waiting for records.
            command.deadline = now();
        }
    }

    async fn fetch_copy(
        &self,
        source: Source,
        command: FetchCommand,
        owner: ShardId,
    ) -> CopiedFetchOutcome {
        // Fetches wait long, so they have a forwarder of their own: they must not keep produces from
        // their places.
        let forwarder = self.shard.fetch_forwarder(owner);
        forwarder.room().await;
        let answer = self
            .forward(forwarder, |reply| ShardMessage::Fetch {
                source,
                command,
                reply,
            })
            .await;
        hinted(answer, self.hint(owner))
    }

    /// `asked` is when the client's request came: one confirmation of a leader after that serves all its partitions.
    pub async fn list_offsets(
        &self,
        command: ListOffsetsCommand,
        asked: Instant,
    ) -> ListOffsetsOutcome {
        match self.find(command.topic_partition) {
            Place::Here(partition) => partition.list_confirmed_offsets(command, asked).await,
            Place::Elsewhere(owner) => {
                let forwarder = self.shard.request_forwarder(owner);
                forwarder.room().await;
                let answer = self
                    .forward(forwarder, |reply| ShardMessage::ListOffsets {
                        command,
                        asked,
                        reply,
                    })
                    .await;
                hinted(answer, self.hint(owner))
            }
            Place::NotLed(leader) => not_led(leader),
            Place::Nowhere(refusal) => Outcome::refused(refusal, None),
        }
    }

    /// Deletes the oldest records of a partition. Answers when that is durable.
    pub fn delete_records(
        &self,
        command: DeleteRecordsCommand,
    ) -> LocalBoxFuture<'_, DeleteRecordsOutcome> {
        Box::pin(async move {
            match self.find(command.topic_partition) {
                Place::Here(partition) => partition.delete_records(command).await,
                Place::Elsewhere(owner) => {
                    let forwarder = self.shard.request_forwarder(owner);
                    forwarder.room().await;
                    let answer = self
                        .forward(forwarder, |reply| ShardMessage::DeleteRecords {
                            command,
                            reply,
                        })
                        .await;
                    hinted(answer, self.hint(owner))
                }
                Place::NotLed(leader) => not_led(leader),
                Place::Nowhere(refusal) => Outcome::refused(refusal, None),
            }
        })
    }

    /// The marks and sizes of a partition. Crossing the mesh for them is in order and neither
    /// counted as a hop nor answered with a hint: topics are described as a whole.
    pub async fn describe(&self, topic_partition: TopicPartition) -> DescribeOutcome {
        match self.find(topic_partition) {
            Place::Here(partition) => partition.describe(),
            Place::Elsewhere(owner) => {
                let forwarder = self.shard.request_forwarder(owner);
                forwarder.room().await;
                let answer = forwarder
                    .send(|reply| ShardMessage::Describe {
                        topic_partition,
                        reply,
                    })
                    .await;
                let mut outcome = hinted(answer, self.hint(owner));
                outcome.hint.take_if(|hint| hint.broker == self.broker_id());
                outcome
            }
            Place::NotLed(leader) => not_led(leader),
            Place::Nowhere(refusal) => Outcome::refused(refusal, None),
        }
    }

    /// The producers that a partition's leader remembers.
    pub async fn describe_producers(
        &self,
        topic_partition: TopicPartition,
    ) -> DescribeProducersOutcome {
        self.describe_producers_from(Source::Leader, topic_partition)
            .await
    }

    pub async fn describe_producers_from(
        &self,
        source: Source,
        topic_partition: TopicPartition,
    ) -> DescribeProducersOutcome {
        let place = match (self.find(topic_partition), source) {
            (not_led @ Place::NotLed(_), Source::AnyReplica) => self
                .other_shard_with_a_replica(topic_partition)
                .map_or(not_led, Place::Elsewhere),
            (place, _) => place,
        };
        match place {
            Place::Here(partition) => partition.describe_producers(source),
            Place::Elsewhere(owner) => {
                let forwarder = self.shard.request_forwarder(owner);
                forwarder.room().await;
                let answer = forwarder
                    .send(|reply| ShardMessage::DescribeProducers {
                        source,
                        topic_partition,
                        reply,
                    })
                    .await;
                hinted(answer, self.hint(owner))
            }
            Place::NotLed(leader) => not_led(leader),
            Place::Nowhere(refusal) => Outcome::refused(refusal, None),
        }
    }

    fn other_shard_with_a_replica(&self, id: TopicPartition) -> Option<ShardId> {
        let (shard, image) = (&self.shard, self.shard.image());
        let (_, state) = image.partition(id.topic_id, id.partition)?;
        let owner = shard_of(id.topic_id, id.partition, shard.shards);
        (state.replicas.contains(&shard.broker_id) && owner != shard.id).then_some(owner)
    }

    /// Has the controller carry out a command. When it returns, every shard has applied the
    /// outcome.
    pub async fn control(
        &self,
        command: command::Command,
    ) -> Result<command::Outcome, ControllerError> {
        self.shard.control(command).await
    }

    /// The room of the file system on which the data folder lies, if it says.
    pub fn free_space(&self) -> Option<FreeSpace> {
        self.shard.log.free_space()
    }

    /// Gives a connection to the shard it asked for. The connection is lost when this fails.
    pub async fn hand_off(&self, to: ShardId, connection: HandedOff) {
        let message = ShardMessage::HandOff(connection);
        self.shard.mesh.send(usize::from(to.get()), message).await;
    }

    /// The next connection to a listener that another shard hands to this one.
    pub async fn next_handed_off(&self, listening: Listening) -> HandedOff {
        self.shard.hand_offs.next(listening).await
    }

    pub(super) fn forward<T: Send + 'static>(
        &self,
        forwarder: &Rc<Forwarder>,
        request: impl FnOnce(corelog_runtime::remote::ReplySender<T>) -> ShardMessage,
    ) -> Forwarded<T> {
        self.shard.metrics.mesh_hops.increment();
        forwarder.send(request)
    }

    pub(super) fn hint(&self, owner: ShardId) -> RouteHint {
        RouteHint {
            broker: self.shard.broker_id,
            shard: owner,
        }
    }

    fn find(&self, topic_partition: TopicPartition) -> Place {
        let unusable = match self.shard.partitions.get(topic_partition) {
            Some(Slot::Open(partition)) => return Place::Here(partition),
            Some(Slot::Unusable(refusal)) => Some(refusal),
            None => None,
        };
        let shard = &self.shard;
        let image = shard.image();
        let TopicPartition {
            topic_id,
            partition,
        } = topic_partition;
        let Some(topic) = image.topic_by_id(topic_id) else {
            return Place::Nowhere(Refusal::new(
                ErrorCode::UnknownTopicId,
                format!("no topic has the id {topic_id}"),
            ));
        };
        let Some(state) = topic.partition(partition) else {
            return Place::Nowhere(Refusal::new(
                ErrorCode::UnknownTopicOrPartition,
                format!(
                    "topic {} has {} partitions, there is no partition {partition}",
                    topic.name,
                    topic.partitions.len()
                ),
            ));
        };
        match (
            shard.owner().leader(&image, topic_partition, state),
            unusable,
        ) {
            (Leader::Other(leader), _) => return Place::NotLed(Some(leader)),
            (_, Some(refusal)) => return Place::Nowhere(refusal),
            (Leader::Nobody, None) => return Place::NotLed(None),
            (Leader::This, None) => {}
        }
        let owner = shard_of(topic_id, partition, shard.shards);
        if owner == shard.id {
            // The image is public a moment before its partitions are open.
            return Place::Nowhere(Refusal::new(
                ErrorCode::NotLeaderOrFollower,
                "the partition is being opened or closed",
            ));
        }
        Place::Elsewhere(owner)
    }
}

fn not_led<T>(leader: Option<RouteHint>) -> Outcome<T> {
    Outcome {
        hint: leader,
        ..Outcome::refused(not_leader(leader), None)
    }
}
