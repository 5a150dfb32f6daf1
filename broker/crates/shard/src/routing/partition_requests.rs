//! Routes and executes the requests over many partitions whose order does not matter: all but
//! produces and fetches. The owning shards work concurrently.

use std::collections::BTreeSet;
use std::rc::Rc;

use corelog_collections::DynSort;
use corelog_protocol::{Offset, ShardId};
use corelog_replica::partition::{
    DeleteRecordsCommand, DeleteRecordsOutcome, DescribeOutcome, DescribeProducersOutcome,
    ListOffsetsCommand, ListOffsetsOutcome, ListedOffset, MirrorCommand, Outcome, Partition,
    PartitionSize, ProducerDescription, ReadFrom, TierOffset,
};
use corelog_runtime::{Instant, spawn, timeout};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::{LocalBoxFuture, join, join_all};
use futures_util::{StreamExt, stream};

use crate::routing::router::{PartitionLocation, Router, not_leader_outcome};
use crate::routing::split_request::{ForwardedPart, SplitRequest};
use crate::shard_moves::MOVE_WAIT;
use crate::state::ShardState;
use crate::threads::forwarder::Forwarder;
use crate::threads::forwarders::Forwarders;
use crate::threads::message::ShardMessage;
use crate::threads::serve::local_partition;

/// Each method returns an outcome for each partition, in order. A partition that the caller has
/// already rejected is passed as its error, and keeps it.
impl Router {
    /// `received_at` is the request's arrival time, so one later leadership confirmation serves all
    /// its partitions.
    pub fn list_offsets(
        &self,
        source: ReadFrom,
        commands: Vec<Result<impl Into<OffsetLookup>, ApiError>>,
        received_at: Instant,
    ) -> LocalBoxFuture<'_, Vec<ListOffsetsOutcome>> {
        let request = ListOffsets {
            source,
            received_at,
        };
        let lookups = commands.into_iter().map(|it| it.map(Into::into));
        self.route_lookups(request, lookups.collect())
    }

    /// Not generic, so that the routing is compiled once, in this crate.
    fn route_lookups(
        &self,
        request: ListOffsets,
        lookups: Vec<Result<OffsetLookup, ApiError>>,
    ) -> LocalBoxFuture<'_, Vec<ListOffsetsOutcome>> {
        Box::pin(self.route(request, lookups))
    }

    /// Deletes the partitions' oldest records, and responds once that is durable.
    pub fn delete_records(
        &self,
        commands: Vec<Result<DeleteRecordsCommand, ApiError>>,
    ) -> LocalBoxFuture<'_, Vec<DeleteRecordsOutcome>> {
        Box::pin(self.route(DeleteRecords, commands))
    }

    /// Appends another cluster's batches. Each outcome is the end of those batches.
    pub fn append_to_mirrors(
        &self,
        commands: Vec<Result<MirrorCommand, ApiError>>,
    ) -> LocalBoxFuture<'_, Vec<Outcome<Offset>>> {
        Box::pin(self.route(MirrorAppend, commands))
    }

    /// The partitions' offsets and sizes. On an outdated broker, this needs their leases.
    pub fn describe(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> LocalBoxFuture<'_, Vec<DescribeOutcome>> {
        Box::pin(self.route(Describe, partitions.into_iter().map(Ok).collect()))
    }

    pub fn describe_producers(
        &self,
        source: ReadFrom,
        partitions: Vec<Result<TopicPartition, ApiError>>,
    ) -> LocalBoxFuture<'_, Vec<DescribeProducersOutcome>> {
        Box::pin(self.route(DescribeProducers(source), partitions))
    }

    async fn route<R: PartitionRequest>(
        &self,
        request: R,
        commands: Vec<Result<R::Command, ApiError>>,
    ) -> Vec<Outcome<R::Output>> {
        let held = &self.shard.moves.held;
        if !held.is_empty() {
            let ids = BTreeSet::from_iter(commands.iter().flatten().map(R::partition));
            let moved = held.wait_for_moves(|id| ids.contains(&id));
            let _ = Box::pin(timeout(MOVE_WAIT, moved)).await;
        }
        let mut outcomes = Vec::with_capacity(commands.len());
        let (mut local, mut local_indexes) = (Vec::new(), Vec::new());
        let mut others = SplitRequest::new();
        for (index, command) in commands.into_iter().enumerate() {
            match command.map(|it| (self.find_replica(request.source(), R::partition(&it)), it)) {
                Ok((PartitionLocation::Local(_), command)) => {
                    local.push(command);
                    local_indexes.push(index);
                }
                Ok((PartitionLocation::OtherShard(owner), command)) => {
                    self.shard.metrics.mesh_hops.add(R::COUNTS_HOPS.into());
                    others.push(owner, command, index);
                }
                Ok((PartitionLocation::NotLeader(leader), _)) => {
                    outcomes.push((index, not_leader_outcome(leader)));
                }
                Ok((PartitionLocation::Unavailable(rejection), _)) | Err(rejection) => {
                    outcomes.push((index, Outcome::rejected(rejection, None)));
                }
            }
        }
        let forwarded = others.into_parts().map(|(owner, part)| async move {
            let forwarder = R::forwarder(self.shard.mesh.forwarders(), owner);
            forwarder.wait_for_capacity().await;
            let sent = part.send(forwarder, self.hint(owner), |part| request.message(part));
            sent.outcomes().await
        });
        let local = execute_all(&self.shard, request, local);
        let (forwarded, local) = join(join_all(forwarded), local).await;
        outcomes.extend(local_indexes.into_iter().zip(local));
        outcomes.extend(forwarded.into_iter().flatten());
        outcomes.dyn_sort_by_key(|(index, _)| *index);
        outcomes.into_iter().map(|(_, outcome)| outcome).collect()
    }
}

/// Executes the part of a request that another shard has forwarded.
pub(crate) fn serve_part<R: PartitionRequest>(
    shard: &Rc<ShardState>,
    request: R,
    ForwardedPart { commands, reply }: ForwardedPart<R::Command, R::Output>,
) {
    let shard = Rc::clone(shard);
    spawn(async move { drop(reply.send(execute_all(&shard, request, commands).await)) }).detach();
}

async fn execute_all<R: PartitionRequest>(
    shard: &ShardState,
    request: R,
    commands: Vec<R::Command>,
) -> Vec<Outcome<R::Output>> {
    let outcomes = stream::iter(commands).map(|command| async move {
        match local_partition(shard, R::partition(&command)) {
            Ok(partition) => request.execute(&partition, command).await,
            Err(rejection) => Outcome::rejected(rejection, None),
        }
    });
    outcomes.buffered(R::CONCURRENT_PARTITIONS).collect().await
}

/// A kind of request, with the fields that all its partitions share.
pub(crate) trait PartitionRequest: Copy + 'static {
    type Command;
    type Output: Send;

    /// On each shard. Limited, because a timestamp lookup may read from disk.
    const CONCURRENT_PARTITIONS: usize = 32;
    /// False where even a shard-aware client sends all partitions to one shard.
    const COUNTS_HOPS: bool;

    fn partition(command: &Self::Command) -> TopicPartition;

    fn source(self) -> ReadFrom {
        ReadFrom::Leader
    }

    fn forwarder(forwarders: &Forwarders, to: ShardId) -> &Rc<Forwarder> {
        forwarders.query(to)
    }

    fn message(self, part: ForwardedPart<Self::Command, Self::Output>) -> ShardMessage;

    async fn execute(self, partition: &Partition, command: Self::Command) -> Outcome<Self::Output>;
}

#[derive(Clone, Copy, Debug)]
pub struct ListOffsets {
    source: ReadFrom,
    received_at: Instant,
}

/// What to look up in one partition.
#[derive(Clone, Debug)]
pub struct OffsetLookup {
    pub command: ListOffsetsCommand,
    /// Replaces the command's result, if that is no error.
    pub tier_offset: Option<TierOffset>,
}

impl From<ListOffsetsCommand> for OffsetLookup {
    fn from(command: ListOffsetsCommand) -> Self {
        let tier_offset = None;
        Self {
            command,
            tier_offset,
        }
    }
}

impl PartitionRequest for ListOffsets {
    type Command = OffsetLookup;
    type Output = ListedOffset;

    const COUNTS_HOPS: bool = true;

    fn partition(lookup: &Self::Command) -> TopicPartition {
        lookup.command.topic_partition
    }

    fn source(self) -> ReadFrom {
        self.source
    }

    fn message(self, part: ForwardedPart<Self::Command, Self::Output>) -> ShardMessage {
        ShardMessage::ListOffsets(self, part)
    }

    async fn execute(self, partition: &Partition, lookup: Self::Command) -> ListOffsetsOutcome {
        let listed = partition.list_offsets_from(self.source, lookup.command, self.received_at);
        (listed.await).map(|it| {
            lookup
                .tier_offset
                .map_or(it, |it| partition.tier_offset(it))
        })
    }
}

#[derive(Clone, Copy, Debug)]
pub struct DeleteRecords;

impl PartitionRequest for DeleteRecords {
    type Command = DeleteRecordsCommand;
    type Output = ();

    /// Many, so that they share journal fsyncs.
    const CONCURRENT_PARTITIONS: usize = 256;
    const COUNTS_HOPS: bool = true;

    fn partition(command: &Self::Command) -> TopicPartition {
        command.topic_partition
    }

    fn forwarder(forwarders: &Forwarders, to: ShardId) -> &Rc<Forwarder> {
        forwarders.request(to)
    }

    fn message(self, part: ForwardedPart<Self::Command, Self::Output>) -> ShardMessage {
        ShardMessage::DeleteRecords(self, part)
    }

    async fn execute(self, partition: &Partition, command: Self::Command) -> DeleteRecordsOutcome {
        partition
            .outcome_as_leader(partition.delete_records(command))
            .await
    }
}

#[derive(Clone, Copy, Debug)]
pub struct MirrorAppend;

impl PartitionRequest for MirrorAppend {
    type Command = MirrorCommand;
    type Output = Offset;

    /// Many, so that they share journal fsyncs.
    const CONCURRENT_PARTITIONS: usize = 1024;
    const COUNTS_HOPS: bool = true;

    fn partition(command: &Self::Command) -> TopicPartition {
        command.topic_partition
    }

    fn forwarder(forwarders: &Forwarders, to: ShardId) -> &Rc<Forwarder> {
        forwarders.request(to)
    }

    fn message(self, part: ForwardedPart<Self::Command, Self::Output>) -> ShardMessage {
        ShardMessage::MirrorAppend(self, part)
    }

    async fn execute(self, partition: &Partition, command: Self::Command) -> Outcome<Offset> {
        partition.append_to_mirror(command).await
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Describe;

impl PartitionRequest for Describe {
    type Command = TopicPartition;
    type Output = PartitionSize;

    const COUNTS_HOPS: bool = false;

    fn partition(command: &Self::Command) -> TopicPartition {
        *command
    }

    fn message(self, part: ForwardedPart<Self::Command, Self::Output>) -> ShardMessage {
        ShardMessage::Describe(self, part)
    }

    async fn execute(self, partition: &Partition, _: Self::Command) -> DescribeOutcome {
        partition.describe()
    }
}

#[derive(Clone, Copy, Debug)]
pub struct DescribeProducers(ReadFrom);

impl PartitionRequest for DescribeProducers {
    type Command = TopicPartition;
    type Output = Vec<ProducerDescription>;

    const COUNTS_HOPS: bool = false;

    fn partition(command: &Self::Command) -> TopicPartition {
        *command
    }

    fn source(self) -> ReadFrom {
        self.0
    }

    fn message(self, part: ForwardedPart<Self::Command, Self::Output>) -> ShardMessage {
        ShardMessage::DescribeProducers(self, part)
    }

    async fn execute(self, partition: &Partition, _: Self::Command) -> DescribeProducersOutcome {
        let request = async { partition.describe_producers(self.0) };
        partition.outcome_as_leader(request).await
    }
}
