//! The operator's commands. Each is repeated until it has taken effect.

use std::rc::Rc;

use super::super::clients::client::Client;
use super::super::clients::{admin, moves, unchecked};
use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::{Node, node_of};
use super::super::waiting::within;

pub(super) async fn create_topic(
    cluster: &Rc<Cluster>,
    name: &str,
    partitions: usize,
    replicas: usize,
    configs: &[(&str, &str)],
) -> Vec<PartitionId> {
    let topic = admin::plain_topic(name, partitions as i32, replicas, configs);
    admin::set_up(&mut Client::new(cluster), vec![topic]).await
}

/// Pins the partitions to these nodes, without waiting for the copies.
pub(super) async fn reassign(cluster: &Rc<Cluster>, partitions: &[PartitionId], nodes: &[Node]) {
    let mut client = Client::new(cluster);
    let has_begun = |id: PartitionId| {
        let state = cluster.state(id).unwrap();
        state.placement.is_pinned && Vec::from_iter(state.target().map(node_of)) == nodes
    };
    within(cluster, "a reassignment", async {
        for &id in partitions {
            while !has_begun(id) {
                moves::reassign(&mut client, id, Some(nodes.to_vec())).await;
            }
        }
    })
    .await;
}

pub(super) async fn configure_cluster(cluster: &Rc<Cluster>, name: &str, value: i64) {
    let (mut client, value) = (Client::new(cluster), value.to_string());
    within(cluster, "a change of settings", async {
        while !unchecked::configure_cluster(&mut client, name, &value).await {}
    })
    .await;
}
