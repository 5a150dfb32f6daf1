//! The final check: waits until the cluster has fully recovered, reads all its data, and compares
//! the replicas.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use corelog_log::PartitionLog;
use corelog_metadata::{MetadataImage, OFFSETS_TOPIC, PartitionImage};
use corelog_protocol::record::{EndMarker, split_batches};
use corelog_protocol::{BrokerId, IsolationLevel, Offset, TransactionOutcome};

use super::super::cluster::Cluster;
use super::super::model::{FetchedRecord, PartitionId};
use super::super::plan::{Node, id_of, node_of};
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
            let name = topic.partition_dir_name(index);
            let compared = compare_replicas(cluster, (topic.id, index), &name, waits_for).await;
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
                moves::elect(client, partition_id, true).await;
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

/// Batches by offset; for a compacted topic, the latest committed offset and value by key.
type Content = BTreeMap<Vec<u8>, (Offset, Vec<u8>)>;

/// Waits until every replica's high watermark has caught up, and checks that they are equal, apart
/// from compaction.
pub(in super::super) async fn compare_replicas(
    cluster: &Cluster,
    partition_id: PartitionId,
    name: &str,
    waits_for: &RefCell<String>,
) -> Result<(), String> {
    let end = cluster.model().partitions.committed_end(partition_id);
    'again: loop {
        let Some(state) = cluster.state(partition_id) else {
            return Ok(());
        };
        let mut first: Option<(Node, Content)> = None;
        let nodes = state.replicas.iter().copied().map(node_of);
        let is_compacted = (nodes.clone()).any(|it| may_be_compacted(cluster, partition_id, it));
        let start = compared_start(cluster, partition_id, nodes.clone());
        for node in nodes.filter(|it| !cluster.servers[*it].is_abandoned.get()) {
            let content =
                match content_at(cluster, partition_id, node, start..end, is_compacted).await {
                    Ok(content) => content,
                    Err(why) => {
                        waits_for.replace(format!(
                            "the replica of {name} on broker {} {why}",
                            id_of(node)
                        ));
                        pause(10..50).await;
                        continue 'again;
                    }
                };
            let (other, expected) = first.get_or_insert_with(|| (node, content.clone()));
            let mut keys = expected.keys().chain(content.keys());
            if let Some(key) = keys.find(|key| expected.get(*key) != content.get(*key)) {
                let [one, another] = [&*expected, &content].map(|it| it.get(key).map(|it| it.0));
                let ids = [*other, node].map(id_of);
                return Err(format!(
                    "the replicas of {name} on {ids:?} differ, at offsets {one:?} and {another:?}"
                ));
            }
        }
        return Ok(());
    }
}

/// Each replica of a tiered partition has a local start of its own.
fn compared_start(
    cluster: &Cluster,
    partition_id: PartitionId,
    nodes: impl Iterator<Item = Node>,
) -> Offset {
    let model = cluster.model();
    let is_tiered = model
        .metadata
        .newest()
        .unwrap()
        .remote
        .log_id(partition_id.0)
        .is_some();
    let logs =
        nodes.filter_map(|node| model.replicas.log(partition_id, node).filter(|_| is_tiered));
    let deletable = model.partitions.deletable_below(partition_id);
    logs.map(|it| it.log_start_offset())
        .fold(deletable, Offset::max)
}

/// Internal topics never fill a segment here, but a truncation closes one, which is then compacted.
fn may_be_compacted(cluster: &Cluster, partition_id: PartitionId, node: Node) -> bool {
    let model = cluster.model();
    let image = model.metadata.newest().unwrap();
    let is_internal = image
        .topics()
        .any(|it| it.id == partition_id.0 && it.internal);
    let log = model.replicas.log(partition_id, node);
    model.partitions.is_compacted(partition_id)
        || is_internal && log.is_some_and(|it| it.segments().len() > 1)
}

async fn content_at(
    cluster: &Cluster,
    partition_id: PartitionId,
    node: Node,
    Range { start, end }: Range<Offset>,
    is_compacted: bool,
) -> Result<Content, String> {
    let reading = {
        let model = cluster.model();
        let log = model
            .replicas
            .log(partition_id, node)
            .ok_or("is not open")?;
        async move { content(&log, start, end, is_compacted).await }
    };
    cluster
        .machine(node)
        .run(reading)
        .await
        .ok_or("has ended")?
}

async fn content(
    log: &PartitionLog,
    start: Offset,
    end: Offset,
    is_compacted: bool,
) -> Result<Content, String> {
    if log.high_watermark() < end {
        return Err(format!(
            "is committed up to {}, not {end}",
            log.high_watermark()
        ));
    }
    let (mut content, mut from, mut scratch) = (Content::new(), start, Vec::new());
    let mut transactions = BTreeMap::<_, Content>::new();
    while from < end {
        let read = log.read(from, end, 1 << 20).await;
        let read = read.map_err(|error| format!("cannot be read at {from}: {error}"))?;
        if read.is_empty() {
            break;
        }
        for batch in split_batches(&read.to_bytes()) {
            let batch = batch.and_then(|it| it.verify_crc().map(|()| it));
            let batch = batch.map_err(|error| format!("is damaged: {error}"))?;
            let offset = batch.base_offset();
            if !is_compacted {
                content.insert(
                    offset.get().to_be_bytes().into(),
                    (offset, batch.bytes().to_vec()),
                );
                continue;
            }
            if let Some(marker) = EndMarker::of(&batch) {
                let records = transactions.remove(&marker.producer_id).unwrap_or_default();
                for (key, record) in records {
                    let is_latest = content.get(&key).is_none_or(|it| it.0 < record.0);
                    if is_latest && marker.outcome == TransactionOutcome::Commit {
                        content.insert(key, record);
                    }
                }
                continue;
            }
            let latest = match batch.producer_id().filter(|_| batch.is_transactional()) {
                Some(producer) => transactions.entry(producer).or_default(),
                None => &mut content,
            };
            for record in batch
                .records(&mut scratch, 1 << 20)
                .unwrap()
                .map(Result::unwrap)
            {
                latest.insert(
                    record.key.unwrap().to_vec(),
                    (record.offset, record.value.unwrap_or_default().to_vec()),
                );
            }
        }
        from = read.next_offset;
    }
    Ok(content)
}
