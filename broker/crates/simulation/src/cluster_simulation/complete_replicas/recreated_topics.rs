//! A topic is deleted while its appends wait for recompression and its segments are due to roll. A
//! topic of the same name follows, and later gets replicas on the other brokers. None of them may
//! take anything from a directory of the deleted topic.

use std::path::PathBuf;
use std::rc::Rc;

use corelog_protocol::native::TopicSelector;
use corelog_protocol::{PartitionIndex, TopicId};
use corelog_runtime::{Task, spawn};

use super::super::clients::client::{Client, Target};
use super::super::clients::{admin, producer, reader, topics, unchecked};
use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::random::{any, draw, once_in, pause, pause_micros, pick};
use super::super::waiting::within;
use super::{crash, prefer};

pub(super) const COVERAGE: &[&str] = &[
    "leftovers of released builds",
    "reassignments",
    "topics created again",
];
const TOPIC: &str = "recreated";
const PARTITIONS: i32 = 3;

pub(super) async fn run(cluster: &Rc<Cluster>) {
    if once_in(3) {
        leave_a_segment(cluster);
    }
    let _reader = spawn(reader::run(Client::new(cluster)));
    let mut topic = within(cluster, "a topic", create(cluster)).await;
    for _ in 0..draw(2..4) {
        within(cluster, "a deletion", delete_under_load(cluster, topic)).await;
        if once_in(6) {
            crash(cluster).await;
        }
        topic = within(cluster, "a topic", create(cluster)).await;
        cluster.model().count("topics created again");
    }
    let _producers = start_producers(cluster, topic, 150);
    for id in partitions(topic) {
        pause(1..50).await;
        prefer(cluster, id, any(cluster.nodes()).unwrap()).await;
    }
    if once_in(2) {
        crash(cluster).await;
    }
}

/// Released builds could leave a segment of zeros, in a directory without `partition.metadata`.
fn leave_a_segment(cluster: &Cluster) {
    let (node, base) = (any(cluster.nodes()).unwrap(), draw(1..10));
    let file = PathBuf::from(format!("data/{TOPIC}-0/{base:020}.log"));
    cluster.log_event(node, format_args!("has the leftover {file:?}"));
    cluster.machine(node).disk().put(&file, &[0; 4096]).unwrap();
    cluster.model().count("leftovers of released builds");
}

fn partitions(topic: TopicId) -> impl Iterator<Item = PartitionId> {
    (0..PARTITIONS).map(move |index| (topic, PartitionIndex::new(index)))
}

fn current(cluster: &Cluster) -> Option<TopicId> {
    Some(cluster.model().metadata.newest()?.topic(TOPIC)?.id)
}

async fn create(cluster: &Rc<Cluster>) -> TopicId {
    let configs = [("compression.type", "snappy"), ("segment.ms", "1")];
    let mut client = Client::new(cluster);
    loop {
        let topic = admin::topic(TOPIC, PARTITIONS, pick(&[1, 2, 2]), &configs);
        topics::create_from(&mut client, Target::Any, topic).await;
        if let Some(id) = current(cluster) {
            cluster.note(format_args!("{TOPIC} is created as {id}"));
            return id;
        }
        pause(10..50).await;
    }
}

async fn delete_under_load(cluster: &Rc<Cluster>, topic: TopicId) {
    let _producers = start_producers(cluster, topic, 4);
    if once_in(3) {
        let (id, leader) = (any(partitions(topic)), any(cluster.nodes()));
        prefer(cluster, id.unwrap(), leader.unwrap()).await;
    }
    pause(10..40).await;
    partitions(topic).for_each(|id| delay_recompression(cluster, id));
    pause(0..5).await;
    cluster.note(format_args!("{TOPIC} is to be deleted"));
    cluster.model().metadata.may_be_deleted(TOPIC);
    let mut client = Client::new(cluster);
    while current(cluster) == Some(topic) {
        // By id, so that a delayed request spares a later topic of the same name.
        unchecked::delete_topic(&mut client, 1, TopicSelector::Id(topic)).await;
    }
}

/// Recompression takes no virtual time, so this occupies the shard's only slot for it, as a large
/// batch would.
fn delay_recompression(cluster: &Cluster, id: PartitionId) {
    for node in cluster.nodes() {
        let Some(log) = cluster.model().replicas.log(id, node) else {
            continue;
        };
        let slot = corelog_log::testing::rig::recompression_slot(&log);
        cluster.machine(node).spawn(async move {
            let _slot = slot.await;
            pause_micros(0..15_000).await;
        });
    }
}

fn start_producers(cluster: &Rc<Cluster>, topic: TopicId, pause_ms: u64) -> Vec<Task<()>> {
    let start = |id| {
        let (mut client, cluster) = (Client::new(cluster), Rc::clone(cluster));
        spawn(async move {
            loop {
                producer::produce(&mut client, id, None, None).await;
                cluster.model().count("unpaced requests");
                pause(1..pause_ms).await;
            }
        })
    };
    partitions(topic).map(start).collect()
}
