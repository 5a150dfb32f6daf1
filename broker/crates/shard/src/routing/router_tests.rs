//! Requests for another shard's partition. The test plays that shard.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use corelog_log::{JournalOptions, LogOptions, ShardLog, recover};
use corelog_metadata::shard_of;
use corelog_protocol::{IsolationLevel, OffsetQuery, PartitionIndex, ShardId, TopicId};
use corelog_replica::partition::{
    ListOffsetsCommand, OffsetSpec, ProduceProtocol, ReadFrom, SubmittedProduce,
};
use corelog_runtime::{BufferPool, Mesh, MeshPort, Progress, Simulator, Storage, now};
use corelog_types::TopicPartition;
use futures_util::FutureExt;

use crate::coordination::coordinator_log::append_of;
use crate::testing::one_topic::OneTopic;
use crate::testing::parts::only_shard;
use crate::{Shard, ShardMessage, ShardParts};

const ORDERS: OneTopic = OneTopic {
    id: TopicId::from_bytes([8; 16]),
    name: "orders",
    partitions: 2,
    configs: &[],
};
const HERE: ShardId = ShardId::new(0);
const SHARDS: u16 = 2;

/// Starts a shard that forwards one produce at a time.
async fn start(storage: Storage, mesh: MeshPort<ShardMessage>) -> Shard {
    let recovered = recover(&storage, &ORDERS.known()).await.unwrap();
    let pool = BufferPool::new(32 << 20);
    let options = LogOptions {
        journal: JournalOptions {
            file_bytes: 4 << 20,
            files: 2,
            ..JournalOptions::default()
        },
        ..LogOptions::default()
    };
    let log = ShardLog::start_alone(storage, pool.clone(), options, HERE, recovered.generation);
    let shard = Shard::new(ShardParts {
        shards: SHARDS,
        mesh,
        mesh_messages: 1,
        ..only_shard(log.await.unwrap(), pool)
    });
    let (image, progress) = (Arc::new(ORDERS.image()), Progress::default());
    shard.open_partitions(image, &recovered, &progress).await;
    shard
}

fn other_shards_partition() -> TopicPartition {
    let mut indexes = (0..ORDERS.partitions).map(PartitionIndex::new);
    let partition = indexes.find(|index| shard_of(ORDERS.id, *index, None, SHARDS) != HERE);
    TopicPartition {
        topic_id: ORDERS.id,
        partition: partition.unwrap(),
    }
}

#[test]
fn list_offsets_is_forwarded_while_unanswered_produces_fill_their_forwarder() {
    let mut simulator = Simulator::new(1);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(async {
        // The last port is the metadata thread's.
        let mut ports = Mesh::new::<ShardMessage>(usize::from(SHARDS) + 1, 16);
        let there = ports.remove(1);
        let shard = start(storage, ports.remove(0)).await;
        let (router, id) = (shard.router(), other_shards_partition());

        let is_full = Cell::new(false);
        let command = append_of(id, None, Bytes::new()).map(Into::into);
        let _produce = router.route_produce(
            ProduceProtocol::Native,
            None,
            |_| is_full.set(true),
            |it| SubmittedProduce::of(|ticket| it.submit(command, ticket)),
        );
        let (_, unanswered) = there.try_recv().unwrap();
        assert!(matches!(unanswered, ShardMessage::Produce { .. }));
        assert!(is_full.get(), "the forwarder is full");

        let command = ListOffsetsCommand {
            topic_partition: id,
            leader_epoch: None,
            isolation: IsolationLevel::ReadUncommitted,
            query: OffsetSpec::Listed(OffsetQuery::Latest),
        };
        let mut listed = router.list_offsets(ReadFrom::Leader, vec![Ok(command)], now());
        assert!(listed.as_mut().now_or_never().is_none());
        let (_, forwarded) = there.try_recv().expect("it does not wait for the produce");
        assert!(matches!(forwarded, ShardMessage::ListOffsets(..)));
        shard.end();
    });
}
