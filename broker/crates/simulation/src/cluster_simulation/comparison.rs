//! Reads the logs of a partition's replicas, and compares them record by record.
//!
//! A replica may lack a record of another only if the record is below its start, which the model
//! must account for, or if compaction may have removed it.

use std::cell::RefCell;
use std::collections::BTreeMap;

use corelog_log::PartitionLog;
use corelog_protocol::record::{BatchView, EndMarker, split_batches};
use corelog_protocol::{Offset, ProducerId, TransactionOutcome};

use super::cluster::Cluster;
use super::model::{PartitionId, ensure};
use super::plan::{Node, id_of, node_of};
use super::random::pause;

/// What a replica holds from its start to its high watermark.
#[derive(Default)]
struct Content {
    start: Offset,
    /// Compaction has dropped no tombstone from here on.
    dropped_tombstones_end: Offset,
    /// The batches of a log without compaction, by their last offset.
    batches: BTreeMap<Offset, Vec<u8>>,
    /// The records of a compacted log, whose replicas rewrite batches at different times.
    records: BTreeMap<Offset, Record>,
    open_transactions: BTreeMap<ProducerId, Vec<Offset>>,
}

struct Record {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    /// The offset of its commit marker, or its own outside a transaction.
    committed_at: Option<Offset>,
}

/// Waits until every replica's high watermark has reached what is committed now, and compares them
/// up to there. Producers may go on meanwhile.
pub(super) async fn compare_replicas(
    cluster: &Cluster,
    id: PartitionId,
    waits_for: &RefCell<String>,
) -> Result<(), String> {
    let end = cluster.model().partitions.committed_end(id);
    let name = cluster.model().name_of(id).to_owned();
    let mut replicas = loop {
        match read_replicas(cluster, id, end).await {
            Ok(replicas) => break replicas,
            Err(why) => drop(waits_for.replace(format!("the replica of {name} on {why}"))),
        }
        pause(10..50).await;
    };
    if cluster.model().repairs(id).has_rebuilt_markers {
        (replicas.iter_mut()).for_each(|(_, content)| content.reduce_abort_markers());
    }
    for (node, content) in &replicas {
        cluster.model().check_start(id, *node, content.start)?;
        for (other, expected) in replicas.iter().filter(|it| it.0 != *node) {
            if let Some(offset) = content.first_lacking(expected, end) {
                let (broker, other) = (id_of(*node), id_of(*other));
                return Err(format!(
                    "the replicas of {name} differ: broker {broker} lacks what broker {other} has at offset {offset}"
                ));
            }
        }
    }
    Ok(())
}

/// Compares a new copy of a compacted log with its source byte for byte, once it is complete. Neither
/// may have been compacted since the copy began.
pub(super) async fn compare_copy(
    cluster: &Cluster,
    id: PartitionId,
    source: Node,
    copy: Node,
) -> Result<(), String> {
    let end = cluster.model().partitions.committed_end(id);
    let read = async |node| loop {
        match read_replica(cluster, id, node, end, false).await {
            Ok(content) => return content,
            Err(_) => pause(10..50).await,
        }
    };
    let (expected, found) = (read(source).await, read(copy).await);
    let differs = (found.first_lacking(&expected, end)).or(expected.first_lacking(&found, end));
    ensure!(
        differs.is_none(),
        "the new copy on broker {} differs from its source at {differs:?}",
        id_of(copy)
    );
    let views = found
        .batches
        .values()
        .map(|it| BatchView::parse(it).unwrap().0);
    if (views.clone().zip(views.skip(1))).any(|(one, next)| one.next_offset() < next.base_offset())
    {
        cluster.model().count("copies with gaps");
    }
    Ok(())
}

async fn read_replicas(
    cluster: &Cluster,
    id: PartitionId,
    end: Offset,
) -> Result<Vec<(Node, Content)>, String> {
    let state = cluster.state(id);
    let nodes = state.iter().flat_map(|it| &it.replicas);
    let nodes = nodes.copied().map(node_of);
    let is_compacted = nodes.clone().any(|it| may_be_compacted(cluster, id, it));
    let mut replicas = Vec::new();
    for node in nodes.filter(|it| !cluster.servers[*it].is_abandoned.get()) {
        replicas.push((
            node,
            read_replica(cluster, id, node, end, is_compacted).await?,
        ));
    }
    Ok(replicas)
}

async fn read_replica(
    cluster: &Cluster,
    id: PartitionId,
    node: Node,
    end: Offset,
    is_compacted: bool,
) -> Result<Content, String> {
    let failed = |why: &str| format!("broker {} {why}", id_of(node));
    let log = cluster.model().replicas.log(id, node);
    let log = log.ok_or_else(|| failed("is not open"))?;
    let reading = async move { Content::read(&log, end, is_compacted).await };
    let content = cluster.machine(node).run(reading).await;
    let content = content.ok_or_else(|| failed("has ended"))?;
    content.map_err(|why| failed(&why))
}

/// Internal topics never fill a segment here, but a truncation closes one, which is then compacted.
fn may_be_compacted(cluster: &Cluster, id: PartitionId, node: Node) -> bool {
    let model = cluster.model();
    let image = model.metadata.newest().unwrap();
    let is_internal = image.topic_by_id(id.0).is_some_and(|it| it.internal);
    let log = model.replicas.log(id, node);
    model.partitions.is_compacted(id)
        || is_internal && log.is_some_and(|it| it.segments().len() > 1)
}

impl Content {
    async fn read(log: &PartitionLog, end: Offset, is_compacted: bool) -> Result<Self, String> {
        let (mut from, committed) = (log.log_start_offset(), log.high_watermark());
        ensure!(
            committed >= end,
            "is committed up to {committed}, not {end}"
        );
        let mut content = Self {
            start: from,
            dropped_tombstones_end: log.dropped_tombstones_end(),
            ..Self::default()
        };
        // Records beyond `end` account for what compaction has removed before it.
        while from < log.high_watermark() {
            let read = log.read(from, log.high_watermark(), 1 << 20).await;
            let read = read.map_err(|error| format!("cannot be read at {from}: {error}"))?;
            if read.is_empty() {
                break;
            }
            for batch in split_batches(&read.to_bytes()) {
                let batch = batch.and_then(|it| it.verify_crc().map(|()| it));
                let batch = batch.map_err(|error| format!("is damaged: {error}"))?;
                if is_compacted {
                    content.add_records(&batch);
                } else {
                    (content.batches).insert(batch.last_offset(), batch.bytes().to_vec());
                }
            }
            from = read.next_offset;
        }
        Ok(content)
    }

    fn add_records(&mut self, batch: &BatchView<'_>) {
        if let Some(marker) = EndMarker::of(batch) {
            let offsets = self.open_transactions.remove(&marker.producer_id);
            let offsets = offsets.filter(|_| marker.outcome == TransactionOutcome::Commit);
            for offset in offsets.unwrap_or_default() {
                self.records.get_mut(&offset).unwrap().committed_at = Some(batch.base_offset());
            }
            return;
        }
        let transaction = batch.producer_id().filter(|_| batch.is_transactional());
        for record in batch.records(&mut Vec::new(), 1 << 20).unwrap() {
            let record = record.unwrap();
            if let Some(producer) = transaction {
                let offsets = self.open_transactions.entry(producer).or_default();
                offsets.push(record.offset);
            }
            let kept = Record {
                key: record.key.unwrap().to_vec(),
                value: record.value.map(<[u8]>::to_vec),
                committed_at: transaction.is_none().then_some(record.offset),
            };
            self.records.insert(record.offset, kept);
        }
    }

    /// Keeps only the producer of each abort marker.
    fn reduce_abort_markers(&mut self) {
        for bytes in self.batches.values_mut() {
            let marker = EndMarker::of(&BatchView::parse(bytes).unwrap().0);
            if let Some(marker) = marker.filter(|it| it.outcome == TransactionOutcome::Abort) {
                *bytes = marker.producer_id.to_string().into_bytes();
            }
        }
    }

    /// The first offset below `end` at which this replica should hold what `other` does, and does not.
    fn first_lacking(&self, other: &Self, end: Offset) -> Option<Offset> {
        let compared = self.start.max(other.start).min(end)..end;
        let mut batches = other.batches.range(compared.clone());
        let batch = batches.find(|(offset, bytes)| self.batches.get(offset) != Some(bytes));
        let is_committed = |it: &Record| it.committed_at.is_some_and(|at| at < end);
        let record = other.records.range(compared).find(|&(offset, theirs)| {
            let replaces = |it: &Record| it.key == theirs.key && it.committed_at.is_some();
            match self.records.get(offset) {
                Some(own) => {
                    (&own.key, &own.value, is_committed(own))
                        != (&theirs.key, &theirs.value, is_committed(theirs))
                }
                None => {
                    let mut dropped = (other.records.range(offset..))
                        .take_while(|it| *it.0 < self.dropped_tombstones_end);
                    is_committed(theirs)
                        && !self.records.range(offset..).any(|it| replaces(it.1))
                        && !dropped.any(|(_, it)| replaces(it) && it.value.is_none())
                }
            }
        });
        batch.map(|it| *it.0).or(record.map(|it| *it.0))
    }
}
