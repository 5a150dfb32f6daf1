//! A steady load on one partition of its own, whose latency is not judged.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::PartitionIndex;
use corelog_runtime::{Task, sleep, spawn};
use futures_util::future::{join, join_all};

use super::super::clients::admin;
use super::super::clients::client::{Client, UNLIMITED_TRIES};
use super::super::cluster::Cluster;
use super::super::plan::{Node, node_of};
use super::super::waiting::within;
use super::workload::Producer;

/// Bytes a second.
pub(super) const LIGHT: usize = 50_000;
pub(super) const HEAVY: usize = 1_600_000;

const TOPIC: &str = "bulk";
/// Each sends one batch a second, so the rate holds up to that latency.
const PRODUCERS: u32 = 8;
const SECOND: Duration = Duration::from_secs(1);

/// Returns the partition's first leader, and the task that produces.
pub(super) async fn start(cluster: &Rc<Cluster>, replicas: usize, rate: usize) -> (Node, Task<()>) {
    let (mut client, mut topic) = (Client::new(cluster), admin::topic(TOPIC, 1, replicas, &[]));
    topic.configs.clear();
    within(
        cluster,
        "a topic",
        admin::create(&mut client, UNLIMITED_TRIES, vec![topic]),
    )
    .await;
    let image = cluster.image();
    let topic = image.topic(TOPIC).unwrap();
    let (partition_id, cluster) = ((topic.id, PartitionIndex::new(0)), Rc::clone(cluster));
    let task = spawn(async move {
        let producers = (0..PRODUCERS).map(async |number| {
            sleep(SECOND * number / PRODUCERS).await;
            let mut producer =
                Producer::new(Client::persistent(&cluster, 2_000), partition_id).await;
            loop {
                join(producer.send(rate / PRODUCERS as usize), sleep(SECOND)).await;
            }
        });
        let _: Vec<()> = join_all(producers).await;
    });
    (node_of(topic.partitions[0].replicas[0]), task)
}
