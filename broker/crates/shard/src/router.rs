//! Routes a request to its partition, on this shard or one mesh hop away.

use std::rc::Rc;
use std::sync::Arc;

use corelog_log::{AppendReservation, FetchMemory, FetchPermit, MemoryWait, wait_for_memory};
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command;
use corelog_metadata::{MetadataImage, shard_of};
use corelog_protocol::RouteHint;
use corelog_protocol::{BrokerId, ErrorCode, ShardId};
use corelog_replica::partition::{
    Batches, CopiedData, DeleteRecordsCommand, DeleteRecordsOutcome, DescribeOutcome,
    DescribeProducersOutcome, FetchCommand, FetchOutcome, Fetched, FetchedData, Leader,
    ListOffsetsCommand, ListOffsetsOutcome, Outcome, Partition, ProduceCommand, ReadFrom,
    not_leader,
};
use corelog_runtime::{FreeSpace, Instant, now};
use corelog_telemetry::metrics::{ShardMetrics, ShardSnapshot};
use corelog_types::{ApiError, TopicPartition, TransactionalProducer};
use futures_util::future::LocalBoxFuture;

use super::forwarder::{Forwarded, Forwarder};
use super::message::{CopiedFetchOutcome, ListenerKind, MigratedConnection, ShardMessage};
use super::pending_produce::{PendingProduce, with_route_hint};
use super::replicas::PartitionSlot;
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

enum PartitionLocation {
    /// On this shard. The replica handles the request, even as a follower.
    Local(Rc<Partition>),
    OtherShard(ShardId),
    /// Another broker is the leader, or there is none.
    NotLeader(Option<RouteHint>),
    Unavailable(ApiError),
}

impl Router {
    /// The metadata as this shard has applied it.
    #[inline]
    pub fn image(&self) -> Arc<MetadataImage> {
        self.shard.image()
    }

    /// Like [`Router::image`], without touching the reference count that all shards share.
    #[inline]
    pub fn with_image<T>(&self, read: impl FnOnce(&MetadataImage) -> T) -> T {
        self.shard.metadata.with_image(read)
    }

    #[inline]
    pub fn broker_id(&self) -> BrokerId {
        self.shard.broker_id()
    }

    #[inline]
    pub fn shard_id(&self) -> ShardId {
        self.shard.id()
    }

    /// How many shards the broker has; their ids count from 0.
    #[inline]
    pub fn shards(&self) -> u16 {
        self.shard.shards()
    }

    #[inline]
    pub fn metrics(&self) -> &Rc<ShardMetrics> {
        &self.shard.metrics
    }

    /// The current values of this shard's metrics, including those of its log.
    pub fn snapshot(&self) -> ShardSnapshot {
        self.shard.snapshot()
    }

    /// Whether other work is waiting for memory that this shard's fetches hold.
    pub fn is_fetch_memory_contended(&self) -> bool {
        self.shard.storage.log().is_fetch_memory_contended()
    }

    /// This shard's fetch memory accounting.
    #[inline]
    pub fn fetch_memory(&self) -> &FetchMemory {
        self.shard.storage.log().fetch_memory()
    }

    /// Reserves `length` bytes in a partition's log, if this shard leads it and memory is
    /// available.
    pub fn reservation(
        &self,
        topic_partition: TopicPartition,
        length: usize,
    ) -> Option<AppendReservation> {
        match self.shard.replicas.get(topic_partition)? {
            PartitionSlot::Open(partition) => partition.reservation(length),
            PartitionSlot::Offline(_) => None,
        }
    }

    /// Enqueues a produce for its partition.
    ///
    /// Offsets are assigned in call order: the order is fixed when this returns, and the future
    /// only waits for the response. The caller must honour [`PendingProduce::backpressure`]. `txn_producer` is
    /// set if the request has a transactional id.
    pub fn produce(
        &self,
        command: ProduceCommand<impl Into<Batches>>,
        txn_producer: Option<TransactionalProducer>,
    ) -> PendingProduce {
        let command = command.map(Into::into);
        let topic = command.topic_partition.topic_id;
        if self.shard.coordinators.owns_topic(topic) {
            return PendingProduce::rejected(ApiError::new(
                ErrorCode::InvalidTopicException,
                "clients cannot produce to an internal topic",
            ));
        }
        match self.find(command.topic_partition) {
            PartitionLocation::Local(partition) => PendingProduce::local(
                partition.produce_batches(command, self.shard.coordinators.origin(txn_producer)),
            ),
            PartitionLocation::OtherShard(owner) => {
                let command = command.map(Batches::into_bytes);
                let response = self.forward(self.shard.mesh.forwarders().request(owner), |reply| {
                    ShardMessage::Produce {
                        command,
                        txn_producer,
                        reply,
                    }
                });
                PendingProduce::forwarded(response, self.hint(owner))
            }
            PartitionLocation::NotLeader(leader) => {
                PendingProduce::completed(not_leader_outcome(leader))
            }
            PartitionLocation::Unavailable(rejection) => PendingProduce::rejected(rejection),
        }
    }

    /// Reads from a partition, waiting until the deadline for `min_bytes`. Dropping the future
    /// ends the wait.
    pub async fn fetch(&self, command: FetchCommand) -> FetchOutcome {
        match self.find(command.topic_partition) {
            PartitionLocation::Local(partition) => {
                partition.fetch_from(ReadFrom::Leader, command).await
            }
            PartitionLocation::OtherShard(owner) => {
                // Boxed, so that this path does not enlarge every fetch's future.
                Box::pin(self.fetch_from_shard(ReadFrom::Leader, command, owner)).await
            }
            PartitionLocation::NotLeader(leader) => not_leader_outcome(leader),
            PartitionLocation::Unavailable(rejection) => Outcome::rejected(rejection, None),
        }
    }

    /// Fetches from another shard. The copy is charged to this shard's fetch memory. If that is
    /// exhausted, the copy is dropped and fetched again once there is capacity, or the fetch returns
    /// no records after its deadline.
    pub(super) async fn fetch_from_shard(
        &self,
        source: ReadFrom,
        mut command: FetchCommand,
        owner: ShardId,
    ) -> FetchOutcome {
        let log = self.shard.storage.log();
        let mut fetch_permit = FetchPermit::default();
        loop {
            let outcome = self.fetch_copy(source, command.clone(), owner).await;
            let bytes = outcome.result.as_ref().map_or(0, |it| it.data.len());
            if let Some(fetch_permit) = log.fetch_memory().try_resize_permit(fetch_permit, bytes) {
                let charge = match bytes {
                    0 => None,
                    // Without a charge, the permit still bounds the copy.
                    bytes => {
                        wait_for_memory(Some(command.deadline), log.charge(bytes, command.room))
                            .await
                            .flatten()
                    }
                };
                let counted =
                    |bytes| FetchedData::Forwarded(CopiedData::new(bytes, fetch_permit, charge));
                return outcome.map(|fetched| fetched.map(counted));
            }
            let empty = outcome.map(|_| Fetched::default());
            if command.room == MemoryWait::IfFree {
                return empty;
            }
            match wait_for_memory(
                Some(command.deadline),
                log.fetch_memory().acquire_bytes(bytes),
            )
            .await
            {
                Some(acquired) => fetch_permit = acquired,
                None => return empty,
            }
            // The data is already there. Never wait for records while holding a fetch permit.
            command.deadline = now();
        }
    }

    async fn fetch_copy(
        &self,
        source: ReadFrom,
        command: FetchCommand,
        owner: ShardId,
    ) -> CopiedFetchOutcome {
        // Fetches long-poll, so they have their own forwarder and cannot starve produces of slots.
        let forwarder = self.shard.mesh.forwarders().fetch(owner);
        forwarder.wait_for_capacity().await;
        let response = self
            .forward(forwarder, |reply| ShardMessage::Fetch {
                source,
                command,
                reply,
            })
            .await;
        with_route_hint(response, self.hint(owner))
    }

    /// `received_at` is the request's arrival time, so one later leadership confirmation serves all its
    /// partitions.
    pub async fn list_offsets(
        &self,
        command: ListOffsetsCommand,
        received_at: Instant,
    ) -> ListOffsetsOutcome {
        self.list_offsets_from(ReadFrom::Leader, command, received_at)
            .await
    }

    pub async fn list_offsets_from(
        &self,
        source: ReadFrom,
        command: ListOffsetsCommand,
        received_at: Instant,
    ) -> ListOffsetsOutcome {
        match self.find_replica(source, command.topic_partition) {
            PartitionLocation::Local(partition) => {
                partition
                    .list_offsets_from(source, command, received_at)
                    .await
            }
            PartitionLocation::OtherShard(owner) => {
                let forwarder = self.shard.mesh.forwarders().query(owner);
                forwarder.wait_for_capacity().await;
                let response = self
                    .forward(forwarder, |reply| ShardMessage::ListOffsets {
                        source,
                        command,
                        received_at,
                        reply,
                    })
                    .await;
                with_route_hint(response, self.hint(owner))
            }
            PartitionLocation::NotLeader(leader) => not_leader_outcome(leader),
            PartitionLocation::Unavailable(rejection) => Outcome::rejected(rejection, None),
        }
    }

    /// Deletes the oldest records of a partition, and responds once that is durable.
    pub fn delete_records(
        &self,
        command: DeleteRecordsCommand,
    ) -> LocalBoxFuture<'_, DeleteRecordsOutcome> {
        Box::pin(async move {
            match self.find(command.topic_partition) {
                PartitionLocation::Local(partition) => partition.delete_records(command).await,
                PartitionLocation::OtherShard(owner) => {
                    let forwarder = self.shard.mesh.forwarders().request(owner);
                    forwarder.wait_for_capacity().await;
                    let response = self
                        .forward(forwarder, |reply| ShardMessage::DeleteRecords {
                            command,
                            reply,
                        })
                        .await;
                    with_route_hint(response, self.hint(owner))
                }
                PartitionLocation::NotLeader(leader) => not_leader_outcome(leader),
                PartitionLocation::Unavailable(rejection) => Outcome::rejected(rejection, None),
            }
        })
    }

    /// A partition's offsets and size. Topics are described as a whole, so forwarding is expected:
    /// it is not counted as a mesh hop and yields no shard hint.
    pub async fn describe(&self, topic_partition: TopicPartition) -> DescribeOutcome {
        match self.find(topic_partition) {
            PartitionLocation::Local(partition) => partition.describe(),
            PartitionLocation::OtherShard(owner) => {
                let forwarder = self.shard.mesh.forwarders().query(owner);
                forwarder.wait_for_capacity().await;
                let response = forwarder
                    .send(|reply| ShardMessage::Describe {
                        topic_partition,
                        reply,
                    })
                    .await;
                let mut outcome = with_route_hint(response, self.hint(owner));
                outcome.hint.take_if(|hint| hint.broker == self.broker_id());
                outcome
            }
            PartitionLocation::NotLeader(leader) => not_leader_outcome(leader),
            PartitionLocation::Unavailable(rejection) => Outcome::rejected(rejection, None),
        }
    }

    /// The producer state on the partition's leader.
    pub async fn describe_producers(
        &self,
        topic_partition: TopicPartition,
    ) -> DescribeProducersOutcome {
        self.describe_producers_from(ReadFrom::Leader, topic_partition)
            .await
    }

    pub async fn describe_producers_from(
        &self,
        source: ReadFrom,
        topic_partition: TopicPartition,
    ) -> DescribeProducersOutcome {
        match self.find_replica(source, topic_partition) {
            PartitionLocation::Local(partition) => partition.describe_producers(source),
            PartitionLocation::OtherShard(owner) => {
                let forwarder = self.shard.mesh.forwarders().query(owner);
                forwarder.wait_for_capacity().await;
                let response = forwarder
                    .send(|reply| ShardMessage::DescribeProducers {
                        source,
                        topic_partition,
                        reply,
                    })
                    .await;
                with_route_hint(response, self.hint(owner))
            }
            PartitionLocation::NotLeader(leader) => not_leader_outcome(leader),
            PartitionLocation::Unavailable(rejection) => Outcome::rejected(rejection, None),
        }
    }

    fn find_replica(&self, source: ReadFrom, id: TopicPartition) -> PartitionLocation {
        match (self.find(id), source) {
            (original @ PartitionLocation::NotLeader(_), ReadFrom::AnyReplica) => self
                .other_shard_with_a_replica(id)
                .map_or(original, PartitionLocation::OtherShard),
            (location, _) => location,
        }
    }

    fn other_shard_with_a_replica(&self, id: TopicPartition) -> Option<ShardId> {
        let (shard, image) = (&self.shard, self.shard.image());
        let (_, state) = image.partition(id.topic_id, id.partition)?;
        let owner = shard_of(id.topic_id, id.partition, shard.shards());
        (state.replicas.contains(&shard.broker_id()) && owner != shard.id()).then_some(owner)
    }

    /// Executes a controller command. When this returns, every shard has applied the result.
    pub async fn send_to_controller(
        &self,
        command: command::Command,
    ) -> Result<command::Outcome, ControllerError> {
        self.shard.send_to_controller(command).await
    }

    /// Free space on the data directory's file system, if it is reported.
    pub fn free_space(&self) -> Option<FreeSpace> {
        self.shard.storage.log().free_space()
    }

    /// Migrates a connection to shard `to`. On failure the connection is closed.
    pub async fn migrate_connection(&self, to: ShardId, connection: MigratedConnection) {
        self.shard.mesh.migrate_connection(to, connection).await;
    }

    /// Waits for the next connection migrated to this shard for the given listener.
    pub async fn next_migrated_connection(
        &self,
        listener_kind: ListenerKind,
    ) -> MigratedConnection {
        self.shard
            .mesh
            .migrated_connections()
            .next(listener_kind)
            .await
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
            broker: self.shard.broker_id(),
            shard: owner,
        }
    }

    fn find(&self, topic_partition: TopicPartition) -> PartitionLocation {
        let offline = match self.shard.replicas.get(topic_partition) {
            Some(PartitionSlot::Open(partition)) => return PartitionLocation::Local(partition),
            Some(PartitionSlot::Offline(rejection)) => Some(rejection),
            None => None,
        };
        let shard = &self.shard;
        let image = shard.image();
        let TopicPartition {
            topic_id,
            partition,
        } = topic_partition;
        let Some(topic) = image.topic_by_id(topic_id) else {
            return PartitionLocation::Unavailable(ApiError::new(
                ErrorCode::UnknownTopicId,
                format!("no topic has the id {topic_id}"),
            ));
        };
        let Some(state) = topic.partition(partition) else {
            return PartitionLocation::Unavailable(ApiError::new(
                ErrorCode::UnknownTopicOrPartition,
                format!(
                    "topic {} has {} partitions, there is no partition {partition}",
                    topic.name,
                    topic.partitions.len()
                ),
            ));
        };
        match (
            shard.ownership().leader(&image, topic_partition, state),
            offline,
        ) {
            (Leader::Other(leader), _) => return PartitionLocation::NotLeader(Some(leader)),
            (_, Some(rejection)) => return PartitionLocation::Unavailable(rejection),
            (Leader::Nobody, None) => return PartitionLocation::NotLeader(None),
            (Leader::This, None) => {}
        }
        let owner = shard_of(topic_id, partition, shard.shards());
        if owner == shard.id() {
            // An image is published shortly before its partitions are open.
            return PartitionLocation::Unavailable(ApiError::new(
                ErrorCode::NotLeaderOrFollower,
                "the partition is being opened or closed",
            ));
        }
        PartitionLocation::OtherShard(owner)
    }
}

fn not_leader_outcome<T>(leader: Option<RouteHint>) -> Outcome<T> {
    Outcome {
        hint: leader,
        ..Outcome::rejected(not_leader(leader), None)
    }
}
