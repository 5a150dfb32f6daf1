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
    CopiedData, FetchCommand, FetchOutcome, Fetched, FetchedData, Leader, Outcome, Partition,
    ReadFrom, not_leader,
};
use corelog_runtime::{FreeSpace, now};
use corelog_telemetry::metrics::{ShardMetrics, ShardSnapshot};
use corelog_types::{ApiError, TopicPartition};

use super::forwarder::{Forwarded, Forwarder};
use super::message::{CopiedFetchOutcome, ListenerKind, MigratedConnection, ShardMessage};
use super::pending_produce::with_route_hint;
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

pub(super) enum PartitionLocation {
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

    pub(super) fn find_replica(&self, source: ReadFrom, id: TopicPartition) -> PartitionLocation {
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

    pub(super) fn find(&self, topic_partition: TopicPartition) -> PartitionLocation {
        let offline = match self.shard.replicas.get(topic_partition) {
            Some(PartitionSlot::Open(partition)) => return PartitionLocation::Local(partition),
            Some(PartitionSlot::Offline(rejection)) => Some(rejection),
            None => None,
        };
        self.with_image(|image| self.find_in(image, topic_partition, offline))
    }

    /// Locates a partition that is not open on this shard.
    fn find_in(
        &self,
        image: &MetadataImage,
        topic_partition: TopicPartition,
        offline: Option<ApiError>,
    ) -> PartitionLocation {
        let shard = &self.shard;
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
            shard.ownership().leader(image, topic_partition, state),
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

pub(super) fn not_leader_outcome<T>(leader: Option<RouteHint>) -> Outcome<T> {
    Outcome {
        hint: leader,
        ..Outcome::rejected(not_leader(leader), None)
    }
}
