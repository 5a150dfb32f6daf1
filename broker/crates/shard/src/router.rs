//! Routes a request to its partition, on this shard or one mesh hop away.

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

/// A listener's handle to its shard. Cheap to clone, and not `Send`.
///
/// A request for another shard's partition is never rejected: it is forwarded over the mesh, and
/// its response carries a routing hint. A request sent to the wrong broker is rejected with a
/// leader hint.
#[derive(Clone)]
pub struct Router {
    pub(super) shard: Rc<ShardState>,
}

enum Place {
    /// On this shard. The replica handles the request, even as a follower.
    Here(Rc<Partition>),
    Elsewhere(ShardId),
    /// Another broker is the leader, or there is none.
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

    /// Whether other work is waiting for memory that this shard's fetches hold.
    pub fn is_lent_memory_awaited(&self) -> bool {
        self.shard.log.is_lent_memory_awaited()
    }

    /// This shard's fetch memory accounting.
    #[inline]
    pub fn lending(&self) -> &Lending {
        self.shard.log.lending()
    }

    /// Reserves `length` bytes in a partition's log, if this shard leads it and memory is
    /// available.
    pub fn berth(&self, topic_partition: TopicPartition, length: usize) -> Option<Berth> {
        match self.shard.partitions.get(topic_partition)? {
            Slot::Open(partition) => partition.berth(length),
            Slot::Unusable(_) => None,
        }
    }

    /// Enqueues a produce for its partition.
    ///
    /// Offsets are assigned in call order: the order is fixed when this returns, and the future
    /// only waits for the response. The caller must honour [`PendingProduce::crowded`]. `sender` is
    /// set if the request has a transactional id.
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
                "clients cannot produce to an internal topic",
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

    /// Fetches from another shard. The copy is charged to this shard's fetch memory. If that is
    /// exhausted, the copy is dropped and fetched again once there is capacity.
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
            // The data is already there. Never wait for records while holding a fetch permit.
            command.deadline = now();
        }
    }

    async fn fetch_copy(
        &self,
        source: Source,
        command: FetchCommand,
        owner: ShardId,
    ) -> CopiedFetchOutcome {
        // Fetches long-poll, so they have their own forwarder and cannot starve produces of slots.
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

    /// `asked` is the request's arrival time, so one later leadership confirmation serves all its
    /// partitions.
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

    /// Deletes the oldest records of a partition, and responds once that is durable.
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

    /// A partition's offsets and size. Topics are described as a whole, so forwarding is expected:
    /// it is not counted as a mesh hop and yields no shard hint.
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

    /// The producer state on the partition's leader.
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

    /// Executes a controller command. When this returns, every shard has applied the result.
    pub async fn control(
        &self,
        command: command::Command,
    ) -> Result<command::Outcome, ControllerError> {
        self.shard.control(command).await
    }

    /// Free space on the data directory's file system, if it is reported.
    pub fn free_space(&self) -> Option<FreeSpace> {
        self.shard.log.free_space()
    }

    /// Migrates a connection to shard `to`. On failure the connection is closed.
    pub async fn hand_off(&self, to: ShardId, connection: HandedOff) {
        let message = ShardMessage::HandOff(connection);
        self.shard.mesh.send(usize::from(to.get()), message).await;
    }

    /// Waits for the next connection migrated to this shard for the given listener.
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
            // An image is published shortly before its partitions are open.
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
