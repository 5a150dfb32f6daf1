//! Helpers for the store's tests: a node on a simulated disk, and sample entries.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod alone;
mod damage;
mod fixtures;
mod full_disk;
mod member;
mod power_cuts;
mod recovery;
mod replacement;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use corelog_metadata::{BrokerRegistration, DirectoryId, PartitionImage};
use corelog_protocol::{BrokerId, PartitionIndex, TopicId};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::testing::seeds;
use corelog_runtime::{BLOCK, SimulatedDisk, Simulator};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

const CLUSTER: &str = "test-cluster";
/// A snapshot interval that no test reaches.
const NEVER: ByteSize = ByteSize::gib(1);

fn member(broker: u8) -> Member {
    Member {
        broker: BrokerId::new(broker.into()),
        directory: DirectoryId::from_bytes([broker; 16]),
        wants_vote: true,
    }
}

/// Nodes 1 to 3, each on the broker of its number.
fn members(voters: &[&[u8]]) -> Members {
    let node = |number: &u8| RaftNodeId((*number).into());
    let set = |set: &&[u8]| set.iter().map(node).collect::<BTreeSet<_>>();
    Members {
        voters: voters.iter().map(set).collect(),
        nodes: (1..=3).map(|it| (node(&it), member(it))).collect(),
        next_number: RaftNodeId(4),
    }
}

fn storage(disk: &SimulatedDisk) -> Storage {
    Storage::simulated(disk.clone())
}

async fn open_as(
    broker: u8,
    disk: &SimulatedDisk,
    interval: ByteSize,
) -> Result<Opened, MetadataError> {
    let defaults = BrokerDefaults::default();
    MetadataStore::open(storage(disk), member(broker), defaults, interval).await
}

/// Broker 1, which bootstraps the cluster if the disk is empty.
async fn open(disk: &SimulatedDisk, interval: ByteSize) -> MetadataStore {
    match open_as(1, disk, interval).await.unwrap() {
        Opened::Store(store) => *store,
        Opened::Empty(empty) => empty.found(CLUSTER, 1).await.unwrap(),
    }
}

/// Broker 2, which joins as node 2 if the disk is empty.
async fn open_second(disk: &SimulatedDisk) -> MetadataStore {
    match open_as(2, disk, NEVER).await.unwrap() {
        Opened::Store(store) => *store,
        Opened::Empty(empty) => empty.join(CLUSTER, RaftNodeId(2)).await.unwrap(),
    }
}

async fn rejection(disk: &SimulatedDisk) -> MetadataError {
    open_as(1, disk, NEVER).await.err().expect("it is refused")
}

fn id(term: u64, leader: u64, index: u64) -> EntryId {
    let leader = RaftNodeId(leader);
    EntryId {
        term,
        leader,
        index,
    }
}

fn vote(term: u64, node: u64) -> Vote {
    Vote {
        term,
        node: RaftNodeId(node),
        is_committed: false,
    }
}

fn blank(id: EntryId) -> Entry {
    let kind = EntryKind::Blank;
    Entry { id, kind }
}

fn records(id: EntryId, first_offset: i64, records: &[MetadataRecord]) -> Entry {
    let kind = EntryKind::records(first_offset, records).unwrap();
    Entry { id, kind }
}

fn voters(id: EntryId, voters: &[&[u8]]) -> Entry {
    let kind = EntryKind::Members(members(voters));
    Entry { id, kind }
}

/// Commits records as the quorum does on a sole voter.
async fn append(
    store: &mut MetadataStore,
    proposed: &[MetadataRecord],
) -> Result<Arc<MetadataImage>, MetadataError> {
    let mut state = store.state().clone();
    let last = state.id.unwrap();
    let next = id(last.term, last.leader.0, last.index + 1);
    let entry = records(next, state.image.offset + 1, proposed);
    state.apply(&entry)?;
    store.check_space(proposed).await?;
    store.write(None, &[entry], Some(next)).await?;
    store.record_applied(state);
    if store.wants_snapshot()
        && let Err(error) = store.take_snapshot().await
    {
        assert!(error.is_full(), "{error}");
    }
    Ok(store.image())
}

/// Appends the startup records of broker 1.
async fn register(store: &mut MetadataStore) -> Arc<MetadataImage> {
    let image = store.image();
    let epoch = image.epoch + 1;
    let registration = BrokerRegistration {
        broker_epoch: image.offset + 2,
        ..BrokerRegistration::new(BrokerId::new(1), "127.0.0.1", 9190, 2)
    };
    let records = [
        MetadataRecord::ControllerStarted { epoch },
        MetadataRecord::BrokerRegistered(registration),
    ];
    append(store, &records).await.unwrap()
}

fn topic_id(number: u32) -> TopicId {
    TopicId::from_bytes(u128::from(number + 1).to_be_bytes())
}

fn on_broker_1(partitions: usize) -> Vec<PartitionImage> {
    vec![PartitionImage::with_replicas(&[BrokerId::new(1)]); partitions]
}

fn created(number: u32, partitions: usize) -> MetadataRecord {
    MetadataRecord::TopicCreated {
        id: topic_id(number),
        name: format!("topic-{number}"),
        internal: false,
        configs: BTreeMap::new(),
        partitions: on_broker_1(partitions),
    }
}

/// Two partitions more for the topic that [`created`] with one.
fn added(number: u32) -> MetadataRecord {
    MetadataRecord::PartitionsAdded {
        id: topic_id(number),
        first: PartitionIndex::new(1),
        partitions: on_broker_1(2),
    }
}

fn deleted(number: u32) -> MetadataRecord {
    let id = topic_id(number);
    MetadataRecord::TopicDeleted { id }
}

fn partition_count(image: &MetadataImage) -> usize {
    image.topics().map(|topic| topic.partitions.len()).sum()
}

fn topic_count(image: &MetadataImage) -> u32 {
    image.topics().len() as u32
}

fn cut_power_or_kill(simulator: &mut Simulator, cuts_power: bool) {
    match cuts_power {
        true => simulator.crash(),
        false => simulator.kill(),
    }
}
