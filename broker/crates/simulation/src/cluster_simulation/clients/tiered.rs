//! The clients of [tiered topics](super::super::tiered).

use std::rc::Rc;

use corelog_protocol::native::NewTopic;
use corelog_protocol::{IsolationLevel, Offset};
use corelog_runtime::{Task, spawn};

use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::node_of;
use super::super::random::{once_in, pause, pick};
use super::client::{Client, Target};
use super::log::Log;
use super::{admin, committer, moves, producer, reader, transactions};

/// A topic whose records leave the disks as soon as they are uploaded.
pub(crate) fn topic(
    name: &str,
    partitions: i32,
    replicas: usize,
    configs: &[(&str, &str)],
) -> NewTopic {
    let tiered = [
        ("remote.storage.enable", "true"),
        ("local.retention.ms", pick(&["1", "300"])),
        ("segment.ms", pick(&["100", "400"])),
    ];
    admin::topic(name, partitions, replicas, &[configs, &tiered].concat())
}

/// The clients run until they are dropped.
pub(crate) fn start(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let client = || Client::new(cluster);
    let mut clients = vec![
        spawn(producer::run_plain(client())),
        spawn(producer::run_idempotent(client())),
        spawn(reader::run(client())),
        spawn(read_from_the_start(client())),
        spawn(committer::run(client())),
        spawn(transactions::run(client())),
    ];
    if once_in(2) {
        clients.push(spawn(reader::delete_records(client())));
    }
    if cluster.plan.has_moves {
        clients.push(spawn(moves::run(client())));
    }
    clients
}

/// Reads one partition after the other as a `read_committed` consumer, until a fetch brings nothing.
async fn read_from_the_start(mut client: Client) {
    loop {
        let partition_id = client.any_partition("").await;
        let (source, mut log) = ((Target::Leader(partition_id), partition_id), Log::default());
        loop {
            let (from, isolation) = (log.end, IsolationLevel::ReadCommitted);
            let breaks = client.cluster.model().breaks(partition_id);
            let fetched = reader::fetch(&mut client, source, &mut log, isolation, 200).await;
            // After a loss, the next records need not continue these.
            if log.end <= from || client.cluster.model().breaks(partition_id) != breaks {
                break;
            }
            if fetched.is_some() && from < local_start(&client.cluster, partition_id) {
                client.cluster.model().count("reads from the store");
            }
        }
        pause(20..200).await;
    }
}

/// Reads the partition up to `end` as a `read_committed` consumer.
pub(crate) async fn read_committed(client: &mut Client, partition_id: PartitionId, end: Offset) {
    let (source, mut log) = ((Target::Leader(partition_id), partition_id), Log::default());
    while log.end < end {
        reader::fetch(client, source, &mut log, IsolationLevel::ReadCommitted, 200).await;
    }
}

/// The leader's, or zero without one.
pub(crate) fn local_start(cluster: &Cluster, partition_id: PartitionId) -> Offset {
    let leader = cluster.state(partition_id).and_then(|it| it.leader);
    let log = leader.and_then(|it| cluster.model().replicas.log(partition_id, node_of(it)));
    log.map_or(Offset::ZERO, |it| it.log_start_offset())
}
