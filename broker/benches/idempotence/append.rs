//! The broker's side: a partition and its log, on a simulated machine.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_broker::config::TopicConfig;
use corelog_broker::log::{
    JournalOptions, KnownTopics, LogConfig, LogOptions, MemoryWait, ShardLog, TopicPartition,
    recover,
};
use corelog_broker::metrics::ShardMetrics;
use corelog_broker::partition::{
    FetchCommand, FetchedData, Partition, ProduceCommand, SubmittedProduce,
};
use corelog_broker::runtime::{BufferPool, SimulatedDisk, Simulator, Storage, now};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{
    Acks, Compression, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch,
    ProducerId, Sequence, ShardId, Timestamp, TopicId,
};

use crate::counting::Load;

const ID: TopicPartition = TopicPartition {
    topic_id: TopicId::from_bytes([7; 16]),
    partition: PartitionIndex::new(0),
};
const EPOCH: LeaderEpoch = LeaderEpoch::new(0);
/// As many as an idempotent producer has in flight.
const UNDER_WAY: usize = 5;

/// What becomes of a batch once it is acknowledged.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Then {
    Done,
    /// Fetched on its own, as by a tailing consumer.
    Fetched,
}

pub(crate) fn run(load: Load, then: Then) {
    let batches = (0..load.batches).map(|number| batch(load, number));
    let batches: Vec<Bytes> = batches.collect();
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    measured(&mut simulator, disk, batches, then);
}

fn batch(load: Load, number: u32) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 16 << 10);
    let value = load.value();
    for _ in 0..load.records {
        builder
            .append(Timestamp::new(1), None, Some(&value), &[])
            .expect("a batch takes it");
    }
    let sequence = i32::try_from(number * load.records).expect("a short run");
    builder.finish(load.idempotent.then(|| ProducerStamp {
        id: ProducerId::new(5),
        epoch: ProducerEpoch::ZERO,
        base_sequence: Sequence::new(sequence),
        transactional: false,
    }))
}

#[inline(never)]
fn measured(simulator: &mut Simulator, disk: SimulatedDisk, batches: Vec<Bytes>, then: Then) {
    simulator.run(async {
        let partition = partition(disk).await;
        let mut under_way = VecDeque::with_capacity(UNDER_WAY);
        for batches in batches {
            if under_way.len() == UNDER_WAY {
                settle(&partition, under_way.pop_front(), then).await;
            }
            under_way.push_back(partition.produce(ProduceCommand {
                topic_partition: ID,
                leader_epoch: None,
                acks: Acks::All,
                batches,
                deadline: now() + Duration::from_secs(30),
            }));
        }
        while !under_way.is_empty() {
            settle(&partition, under_way.pop_front(), then).await;
        }
    });
}

async fn settle(partition: &Partition, produce: Option<SubmittedProduce>, then: Then) {
    let Some(produce) = produce else { return };
    let produced = produce.await.result.expect("nothing is wrong with it");
    if then == Then::Fetched {
        let outcome = partition.fetch(next_batch(produced.base_offset)).await;
        let fetched = outcome.result.expect("it is there");
        assert!(matches!(fetched.data, FetchedData::Local(_)));
    }
}

/// A read of one batch, whatever its size.
fn next_batch(offset: Offset) -> FetchCommand {
    FetchCommand {
        topic_partition: ID,
        leader_epoch: None,
        last_fetched_epoch: None,
        fetch_offset: offset,
        max_bytes: 1,
        may_exceed: true,
        min_bytes: 1,
        deadline: now(),
        isolation: IsolationLevel::ReadUncommitted,
        room: MemoryWait::Awaited,
    }
}

/// A single partition that acknowledges after fsync.
async fn partition(disk: SimulatedDisk) -> Partition {
    let storage = Storage::simulated(disk);
    let recovered = recover(&storage, &KnownTopics::default())
        .await
        .expect("an empty disk");
    let options = LogOptions {
        journal: JournalOptions {
            file_bytes: 16 << 20,
            files: 2,
            ..JournalOptions::default()
        },
        ..LogOptions::default()
    };
    let pool = BufferPool::new(64 << 20);
    let shard = ShardId::new(0);
    let log = ShardLog::start(storage, pool, options, shard, recovered.generation)
        .await
        .expect("an empty disk");
    let config = TopicConfig::default();
    let partition_log = log
        .open_partition(ID, "topic-0", LogConfig::from(&config), None)
        .await
        .expect("a new partition");
    Partition::lead(
        EPOCH,
        &config,
        partition_log,
        log,
        Rc::new(ShardMetrics::default()),
        UNDER_WAY,
    )
}
