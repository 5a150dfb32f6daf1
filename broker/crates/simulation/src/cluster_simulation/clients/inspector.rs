//! The final check: waits until the cluster has fully recovered, reads all its data, and compares
//! the replicas.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use corelog_metadata::{MetadataImage, OFFSETS_TOPIC, PartitionImage};
use corelog_protocol::{BrokerId, IsolationLevel};

use super::super::cluster::Cluster;
use super::super::comparison::compare_replicas;
use super::super::model::{FetchedRecord, PartitionId};
use super::super::plan::{id_of, node_of};
use super::super::random::pause;
use super::client::{Client, Target, UNLIMITED_TRIES};
use super::log::Log;
use super::{committer, moves, producer, reader, scrubber, transactions};

/// Keeps a description of the current wait in `waits_for`, to be reported on a timeout.
pub(in super::super) async fn inspect(cluster: &Rc<Cluster>, waits_for: &RefCell<String>) {
    let mut client = Client::new(cluster);
    let mut image = until_healthy(&mut client, waits_for).await;
    if cluster.plan.bad_disks > 0 {
        // Abort the open transaction without waiting for its timeout.
        waits_for.replace("the last transaction is not aborted".to_owned());
        transactions::take_over(&mut client).await;
        scrubber::read_bad_disks(cluster, &image, waits_for).await;
        image = until_healthy(&mut client, waits_for).await;
    }
    let mut stored = Vec::new();
    for topic in image.topics().filter(|topic| !topic.internal) {
        for (index, _) in topic.indexed_partitions() {
            let (partition_id, name) = ((topic.id, index), &topic.name);
            waits_for.replace(format!("{name}-{index} takes no produce"));
            while cluster.state(partition_id).is_some()
                && !producer::produce(&mut client, partition_id, None, None).await
            {}
            waits_for.replace(format!(
                "{name}-{index} is not read, or a transaction stays open"
            ));
            stored.extend(read(&mut client, partition_id).await);
        }
    }
    waits_for.replace("a group has no coordinator, or an offset stays pending".to_owned());
    for group in committer::GROUPS {
        if cluster.model().groups.has_commits(group) {
            committer::check(&mut client, UNLIMITED_TRIES, Target::Group(group), group).await;
        }
    }
    let group = transactions::GROUP;
    let offset = match image.topic(OFFSETS_TOPIC) {
        Some(_) => {
            committer::fetch(&mut client, UNLIMITED_TRIES, Target::Group(group), group).await
        }
        None => None,
    };
    // Before the comparison, which copies the logs on the brokers' machines.
    cluster.nodes().for_each(|node| cluster.check_memory(node));
    for topic in image.topics() {
        for (index, _) in topic.indexed_partitions() {
            let compared = compare_replicas(cluster, (topic.id, index), waits_for).await;
            cluster.check(compared);
        }
    }
    cluster.verify(|model| {
        model.check_records(&stored)?;
        model.check_transactions(&stored, offset.flatten())?;
        model.check_commands()
    });
}

pub(in super::super) async fn until_healthy(
    client: &mut Client,
    waits_for: &RefCell<String>,
) -> Arc<MetadataImage> {
    loop {
        match healthy_image(&client.cluster) {
            Ok(image) => return image,
            Err(missing) => drop(waits_for.replace(missing)),
        }
        rescue(client).await;
        pause(20..50).await;
    }
}

/// Returns the newest image if all nodes serve, all brokers are unfenced and have applied it, and
/// every partition has a leader, a full ISR, and no move or recovery in progress.
pub(in super::super) fn healthy_image(cluster: &Cluster) -> Result<Arc<MetadataImage>, String> {
    let image = served_image(cluster)?;
    for topic in image.topics() {
        for (index, state) in topic.indexed_partitions() {
            let is_in_sync = |it: &BrokerId| {
                let (server, is_member) = (
                    &cluster.servers[node_of(*it)],
                    state.in_sync_replicas.contains(it),
                );
                match server.is_abandoned.get() {
                    true => !is_member,
                    false => server.is_in_service.get() && is_member,
                }
            };
            let lack = if state.leader.is_none() {
                "has no leader"
            } else if !state.replicas.iter().all(is_in_sync) {
                "has a replica that is not in sync"
            } else if !state.adding.is_empty()
                || !state.removing.is_empty()
                || state.successor.is_some()
            {
                "does not end its move"
            } else if state.recovering_since.is_some() {
                "does not end its recovery"
            } else {
                continue;
            };
            return Err(format!("{}-{index} {lack}: {state:?}", topic.name));
        }
    }
    Ok(image)
}

/// Whether a new cluster is healthy, and has its three voters.
pub(in super::super) fn is_complete(cluster: &Cluster) -> bool {
    healthy_image(cluster).is_ok() && cluster.model().metadata.voters().len() >= 3
}

fn served_image(cluster: &Cluster) -> Result<Arc<MetadataImage>, String> {
    let model = cluster.model();
    if let Some(node) = cluster
        .nodes()
        .find(|node| !model.process_runs.serves(*node))
    {
        return Err(format!("node {} does not start", id_of(node)));
    }
    // A pending power loss could still drop records read from a topic below `sync`.
    if cluster.servers.iter().any(|it| it.will_lose_power.get()) {
        return Err("a power cut is still to come".to_owned());
    }
    let image = model.metadata.newest().unwrap();
    for node in cluster.brokers() {
        if !image.is_live(id_of(node)) || model.metadata.applied_by(node) < image.offset {
            return Err(format!("broker {} is fenced, or behind", id_of(node)));
        }
    }
    Ok(image)
}

/// Requests an unclean election for partitions whose only complete copy was on the lost disk.
async fn rescue(client: &mut Client) {
    let Ok(image) = served_image(&client.cluster) else {
        return;
    };
    for topic in image.topics() {
        for (index, state) in topic.indexed_partitions() {
            let partition_id = (topic.id, index);
            if has_no_candidate(state) && client.cluster.model().may_need_rescue(partition_id) {
                moves::elect_uncleanly(client, partition_id, None).await;
            }
        }
    }
}

fn has_no_candidate(state: &PartitionImage) -> bool {
    state.leader.is_none() && state.in_sync_replicas.is_empty() && state.eligible.is_empty()
}

/// All records of a partition, once no transaction is open there.
pub(in super::super) async fn read(
    client: &mut Client,
    partition_id: PartitionId,
) -> Vec<FetchedRecord> {
    let mut log = Log::default();
    // A delayed request may delete the topic meanwhile.
    while client.cluster.state(partition_id).is_some() {
        let (source, isolation) = (
            (Target::Leader(partition_id), partition_id),
            IsolationLevel::ReadUncommitted,
        );
        let result = reader::fetch(client, source, &mut log, isolation, 200).await;
        let model = client.cluster.model();
        let is_stable = !log.has_open_transactions() || model.may_hang(partition_id);
        if result.is_some() && log.end >= model.partitions.committed_end(partition_id) && is_stable
        {
            break;
        }
    }
    log.records
}
