//! A steady load on one partition of its own, whose latency is not judged.

use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{Task, sleep, spawn};
use futures_util::future::{join, join_all};

use super::super::clients::admin;
use super::super::clients::client::Client;
use super::super::cluster::Cluster;
use super::super::plan::{Node, node_of};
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
    let (mut client, topic) = (
        Client::new(cluster),
        admin::plain_topic(TOPIC, 1, replicas, &[]),
    );
    let partition_id = admin::set_up(&mut client, vec![topic]).await[0];
    let first = cluster.state(partition_id).unwrap().replicas[0];
    let cluster = Rc::clone(cluster);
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
    (node_of(first), task)
}
