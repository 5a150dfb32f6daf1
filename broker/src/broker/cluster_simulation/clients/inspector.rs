//! The last client: it waits until the healed cluster is whole, and reads all that it holds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use corelog_protocol::native::{FetchRequest, FetchResponse};
use corelog_protocol::record::split_batches;
use corelog_protocol::{
    ErrorCode, FetchPartition, IsolationLevel, Offset, ProducerId, TransactionOutcome,
};

use super::super::chance::pause;
use super::super::cluster::Cluster;
use super::super::model::{Fate, Place, Stored, Value};
use super::super::plan::id_of;
use super::client::{Client, FOR_EVER, Target};
use super::{committer, producer, transactions};
use crate::metadata::MetadataImage;

/// Tells in `waits_for` what it is at, for the case that this never ends.
pub(in super::super) async fn inspect(cluster: &Rc<Cluster>, waits_for: &RefCell<String>) {
    let mut client = Client::new(cluster);
    let image = loop {
        match whole_image(cluster) {
            Ok(image) => break image,
            Err(missing) => drop(waits_for.replace(missing)),
        }
        pause(20..50).await;
    };
    let mut stored = Vec::new();
    for topic in image.topics().filter(|topic| !topic.internal) {
        for (index, _) in topic.indexed_partitions() {
            let (place, name) = ((topic.id, index), &topic.name);
            waits_for.replace(format!("{name}-{index} takes no produce"));
            while exists(cluster, place) && !producer::produce(&mut client, place, None, None).await
            {
            }
            waits_for.replace(format!(
                "{name}-{index} is not read, or a transaction stays open"
            ));
            stored.extend(read(&mut client, place).await);
        }
    }
    waits_for.replace("a group has no coordinator, or an offset stays pending".to_owned());
    let known = cluster.model().commits.groups();
    for group in committer::GROUPS {
        if known.iter().any(|it| it == group) {
            committer::check(&mut client, FOR_EVER, group).await;
        }
    }
    let group = transactions::GROUP;
    let offset = committer::fetch(&mut client, FOR_EVER, group)
        .await
        .unwrap();
    let offsets = BTreeMap::from([(group.to_owned(), offset)]);
    let checked = cluster.model().check_records(&stored, &offsets);
    cluster.check(checked);
    let checked = cluster.model().check_commands();
    cluster.check(checked);
}

/// The newest image, if all nodes serve, all brokers are live and have applied it, and all partitions are led.
fn whole_image(cluster: &Cluster) -> Result<Arc<MetadataImage>, String> {
    let model = cluster.model();
    if let Some(node) = cluster.nodes().find(|node| !model.lives.serves(*node)) {
        return Err(format!("node {} does not start", id_of(node)));
    }
    // That may take back what was read of a topic below `sync`.
    if cluster.servers.iter().any(|it| it.will_lose_power.get()) {
        return Err("a power cut is still to come".to_owned());
    }
    let image = model.metadata.newest().unwrap();
    for node in cluster.brokers() {
        if !image.is_live(id_of(node)) || model.metadata.applied_by(node) < image.offset {
            return Err(format!("broker {} is fenced, or behind", id_of(node)));
        }
    }
    let is_in_service = |leader| cluster.brokers().any(|node| id_of(node) == leader);
    for topic in image.topics() {
        if !(topic.partitions.iter()).all(|it| it.leader.is_some_and(is_in_service)) {
            return Err(format!("a partition of {} has no leader", topic.name));
        }
    }
    Ok(image)
}

/// A deletion may have been on its way.
fn exists(cluster: &Cluster, (topic, _): Place) -> bool {
    let newest = cluster.model().metadata.newest();
    newest.unwrap().topic_by_id(topic).is_some()
}

/// All records of a partition, once no transaction is open there.
async fn read(client: &mut Client, place: Place) -> Vec<Stored> {
    let mut log = Log::default();
    while exists(&client.cluster, place) {
        let request = FetchRequest {
            max_wait_ms: 200,
            min_bytes: 1,
            max_bytes: 1 << 20,
            isolation: IsolationLevel::ReadUncommitted,
            partitions: vec![FetchPartition {
                topic_id: place.0,
                partition: place.1,
                leader_epoch: None,
                last_fetched_epoch: None,
                fetch_offset: Offset::new(log.end),
                max_bytes: 1 << 20,
            }],
        };
        let error_of = |it: &FetchResponse| it.partitions[0].error;
        let Some(answer) = client
            .ask(1, (Target::Leader(place), &request, &[]), error_of)
            .await
        else {
            continue;
        };
        let told = &answer.message.partitions[0];
        if told.error != ErrorCode::None {
            client.expect("a fetch", told.error, &[]);
            break;
        }
        log.take(place, &answer.payload);
        let is_stable = log.open.is_empty() || client.cluster.model().has_lost_a_coordinator();
        if log.end == told.high_watermark.get() && is_stable {
            break;
        }
    }
    log.records
}

#[derive(Default)]
struct Log {
    records: Vec<Stored>,
    end: i64,
    /// The places among the records of those that wait for a marker.
    open: BTreeMap<ProducerId, Vec<usize>>,
}

impl Log {
    fn take(&mut self, place: Place, batches: &[u8]) {
        let mut scratch = Vec::new();
        for batch in split_batches(batches) {
            let batch = batch.unwrap();
            batch.verify_crc().unwrap();
            assert_eq!(batch.base_offset().get(), self.end, "a log has no gaps");
            self.end = batch.next_offset().get();
            let transaction = batch.producer_id().filter(|_| batch.is_transactional());
            for record in batch.records(&mut scratch, 1 << 20).unwrap() {
                let record = record.unwrap();
                if batch.is_control() {
                    self.end_transaction(transaction.unwrap(), record.key.unwrap());
                    continue;
                }
                if let Some(producer) = transaction {
                    self.open
                        .entry(producer)
                        .or_default()
                        .push(self.records.len());
                }
                self.records.push(Stored {
                    place,
                    offset: record.offset,
                    value: Value::from_le_bytes(*record.value.unwrap().first_chunk().unwrap()),
                    fate: transaction.map_or(Fate::Plain, |_| Fate::Open),
                });
            }
        }
    }

    /// A marker's key is a version and a type, of two bytes each.
    fn end_transaction(&mut self, producer: ProducerId, key: &[u8]) {
        let outcome = [TransactionOutcome::Abort, TransactionOutcome::Commit][usize::from(key[3])];
        for place in self.open.remove(&producer).unwrap_or_default() {
            self.records[place].fate = Fate::Ended(outcome);
        }
    }
}
