#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod running_source;

use std::collections::BTreeMap;
use std::ops::Range;

use corelog_metadata::{
    BrokerDefaults, MetadataImage, MetadataRecord, PartitionImage, RemoteRange, RemoteRecord,
};
use corelog_objects::SimulatedStore;
use corelog_protocol::native::{DescribeRemoteLogsResponse, TieredTopic};
use corelog_protocol::record::{BatchBuilder, patch_base_offset};
use corelog_protocol::{
    BrokerId, Compression, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId,
};
use corelog_remote::*;
use futures_util::FutureExt;

use super::*;

const TOPIC: TopicId = TopicId::from_bytes([1; 16]);
const FIRST: PartitionIndex = PartitionIndex::ZERO;

/// Without latency, no call of a simulated store waits.
fn now<T>(call: impl Future<Output = T>) -> T {
    call.now_or_never().unwrap()
}

fn offsets(range: Range<i64>) -> Range<Offset> {
    Offset::new(range.start)..Offset::new(range.end)
}

/// Topic `orders` with log 1, of which offsets 1 to 2 are recorded.
fn snapshot() -> ClusterSnapshot {
    let range = RemoteRange {
        start: Offset::new(1),
        end: Offset::new(3),
        last_epoch: None,
    };
    let configs = [("remote.storage.enable", "true"), ("retention.ms", "-1")];
    let records = [
        MetadataRecord::TopicCreated {
            id: TOPIC,
            name: "orders".to_owned(),
            internal: false,
            configs: configs
                .map(|(name, value)| (name.into(), value.into()))
                .into(),
            partitions: vec![PartitionImage::with_replicas(&[BrokerId::new(1)])],
        },
        RemoteRecord::Created {
            topic_id: TOPIC,
            log_id: corelog_metadata::LogId::new(1),
        }
        .into(),
        RemoteRecord::Changed {
            topic_id: TOPIC,
            ranges: vec![(FIRST, range)],
        }
        .into(),
    ];
    let mut image = MetadataImage::from_records(7, 1, &records, BrokerDefaults::default()).unwrap();
    image.cluster_id = "old".into();
    snapshot_of(&image, 0)
}

/// Puts an object of one record of epoch 2, as the leader of epoch 3, and returns its key.
fn upload(store: &ClusterStore, offset: i64) -> String {
    upload_merged(store, offset..offset + 1)
}

fn upload_merged(store: &ClusterStore, range: Range<i64>) -> String {
    let mut builder = ObjectBuilder::new(Offset::new(range.start), LeaderEpoch::new(3));
    for offset in range {
        let mut batch = BatchBuilder::new(Compression::None, 0);
        batch
            .append(Timestamp::new(1), None, Some(b"a"), &[])
            .unwrap();
        let mut batch = batch.finish(None).to_vec();
        patch_base_offset(&mut batch, Offset::new(offset), LeaderEpoch::new(2));
        builder.push(&batch).unwrap();
    }
    let built = builder.finish([]).unwrap();
    let key = store
        .cluster
        .log("orders", LogId(1))
        .object(FIRST, &built.object.name);
    now(store.store.put(&key, built.chunks)).unwrap();
    key
}

/// The store of a cluster that has uploaded offsets 0 to 5, and the keys of their objects.
fn filled(seed: u64) -> (SimulatedStore, ClusterStore, Vec<String>) {
    let simulated = SimulatedStore::new(seed);
    let store = ClusterStore::new(simulated.clone().into(), ClusterPrefix::new("old"));
    let file = TopicFile::new("old", "orders", TOPIC, LogId(1));
    now(store
        .store
        .put(&file.prefix().topic_file(), vec![file.encode()]))
    .unwrap();
    now(store.write_snapshot(&snapshot())).unwrap();
    let keys = Vec::from_iter((0..6).map(|offset| upload(&store, offset)));
    (simulated, store, keys)
}

fn plan(store: &ClusterStore) -> TopicPlan {
    let (catalog, _) = now(store.catalog(&[])).unwrap();
    let source = catalog.choose("orders", None).unwrap();
    TopicPlan::new(source, &RestoreOptions::default(), Timestamp::new(0))
}

fn new_cluster() -> DescribeRemoteLogsResponse {
    let mut cluster = DescribeRemoteLogsResponse::default();
    cluster.cluster_id = "new".to_owned();
    cluster
}

fn damage(store: &SimulatedStore, key: &str) {
    store.change_objects(|objects| {
        let mut bytes = objects[key].to_vec();
        bytes[40] ^= 1;
        objects.insert(key.to_owned(), bytes.into());
    });
}

#[test]
fn a_snapshot_has_the_recorded_offsets_and_the_inherited_retention() {
    let topic = snapshot().topics.remove(0);
    assert_eq!(topic.ranges, BTreeMap::from([(FIRST, offsets(1..3))]));
    assert_eq!(
        Vec::from_iter(topic.inherited.keys()),
        ["cleanup.policy", "retention.bytes"]
    );
    assert_eq!(
        (topic.log_id, topic.replication_factor),
        (Some(LogId(1)), 1)
    );
}

/// Scenario: a sweep after the last snapshot has deleted only some of its objects.
#[test]
fn a_gap_below_a_start_marker_is_no_loss() {
    let (simulated, store, keys) = filled(0);
    let marker = store
        .cluster
        .log("orders", LogId(1))
        .start_marker(FIRST, Offset::new(4));
    simulated.change_objects(|objects| drop(objects.insert(marker, Default::default())));
    assert_eq!(plan(&store).partitions[0].offsets, offsets(1..6));
    simulated.change_objects(|objects| drop(objects.remove(&keys[2])));
    let plan = plan(&store);
    assert_eq!(plan.partitions[0].offsets, offsets(4..6));
    assert_eq!(plan.warnings, []);
}

#[test]
fn a_day_of_snapshots_is_kept_and_a_later_one_is_not_displaced() {
    let (_, store, _) = filled(0);
    let write = |metadata_offset| {
        now(store.write_snapshot(&ClusterSnapshot {
            metadata_offset,
            ..snapshot()
        }))
    };
    let kept = 8..8 + SNAPSHOTS_KEPT as u64;
    kept.clone().for_each(|offset| write(offset).unwrap());
    assert!(matches!(write(1), Err(BackupError::LaterSnapshot(_))));
    assert_eq!(now(store.snapshot_offsets()).unwrap(), Vec::from_iter(kept));
}

/// Scenario: the metadata has gone back, and has reached the last snapshot's offset again.
#[test]
fn a_snapshot_of_other_uploads_is_not_replaced_at_its_own_offset() {
    let (simulated, store, _) = filled(0);
    now(store.write_snapshot(&snapshot())).unwrap();
    let mut gone_back = snapshot();
    gone_back.topics[0].ranges.insert(FIRST, offsets(0..1));
    let written = now(store.write_snapshot(&gone_back));
    assert!(matches!(written, Err(BackupError::LaterSnapshot(_))));
    assert_eq!(
        now(store.catalog(&[])).unwrap().0.snapshot,
        Some(snapshot())
    );

    damage(&simulated, &gone_back.key());
    now(store.write_snapshot(&gone_back)).unwrap();
}

#[test]
fn a_deleted_topic_is_described_by_the_last_intact_snapshot_that_has_it() {
    let (simulated, store, _) = filled(0);
    let mut later = snapshot();
    later.metadata_offset = 8;
    now(store.write_snapshot(&later)).unwrap();
    damage(&simulated, &later.key());
    (later.metadata_offset, later.topics, later.dropped_logs) = (9, Vec::new(), vec![LogId(1)]);
    now(store.write_snapshot(&later)).unwrap();

    let (catalog, unreadable) = now(store.catalog(&["orders".to_owned()])).unwrap();
    assert_eq!(catalog.logs[0].state, LogState::Dropped);
    assert_eq!(catalog.logs[0].described, snapshot().topics.pop());
    assert_eq!(unreadable[0].key, store.cluster.snapshot(8));
}

#[test]
fn repeated_runs_on_a_failing_store_give_exact_copies_and_leave_the_source() {
    for seed in 0..40 {
        let (simulated, store, keys) = filled(seed);
        let (before, plan) = (simulated.objects(), plan(&store));
        simulated.change_faults(|it| {
            (it.throttle_chance, it.lost_answer_chance) = (0.2, 0.2);
            (it.late_put_chance, it.bit_flip_chance) = (0.2, 0.2);
        });
        let transfer = match seed % 2 {
            0 => Transfer::WithinStore,
            _ => Transfer::To(simulated.clone().into()),
        };
        let run = |_| {
            let copy = LogCopy::new(&plan, &store, &transfer, &new_cluster());
            now(copy.unwrap().unwrap().run(drop)).ok()
        };
        let request = (0..100).find_map(run).unwrap();
        let it = request.partitions[0];
        assert_eq!(
            (it.start_offset..it.end_offset, it.last_epoch),
            (offsets(1..6), Some(LeaderEpoch::new(2)))
        );
        assert_eq!(request.leader_epoch.get(), 4);

        simulated.heal();
        let mut after = simulated.objects();
        let copy = ClusterPrefix::new("new").log("orders", LogId(request.log_id));
        for key in &keys[1..] {
            let copied = key.replace("old/orders.0000000000000001", copy.as_str());
            assert_eq!(
                after.remove(&copied).as_ref(),
                before.get(key),
                "seed {seed}"
            );
        }
        after.remove(&copy.topic_file()).unwrap();
        assert_eq!(after, before, "seed {seed}");
    }
}

#[test]
fn a_repeat_after_both_logs_have_grown_keeps_the_first_runs_end() {
    let (_, store, _) = filled(0);
    let (first, mut cluster) = (plan(&store), new_cluster());
    let copy = LogCopy::new(&first, &store, &Transfer::WithinStore, &cluster);
    let request = now(copy.unwrap().unwrap().run(drop)).unwrap();
    let mut topic = TieredTopic::default();
    (topic.name, topic.id, topic.log_id) = ("orders".to_owned(), TOPIC, Some(request.log_id));
    topic.partitions = request.partitions;
    topic.partitions[0].end_offset = Offset::new(50);
    cluster.topics.push(topic);
    upload(&store, 6);

    let second = plan(&store);
    let copy = LogCopy::new(&second, &store, &Transfer::WithinStore, &cluster)
        .unwrap()
        .unwrap();
    assert_eq!(copy.restored_id(), Some(TOPIC));
    assert_eq!(
        now(copy.finish(TOPIC)).unwrap().ranges[&FIRST],
        offsets(1..6)
    );
}

#[test]
fn verifying_names_gaps_and_damage_from_the_start_on() {
    let (simulated, store, keys) = filled(0);
    simulated.change_objects(|it| drop(it.remove(&keys[2])));
    damage(&simulated, &keys[0]);
    damage(&simulated, &keys[4]);
    let log = now(store.catalog(&[])).unwrap().0.logs.remove(0);
    let verified = now(store.verify(&log, &snapshot().topics[0].ranges, true)).unwrap();
    let found = verified
        .findings
        .into_iter()
        .map(|it| (it.offsets, it.damage.map(|it| it.0)));
    assert_eq!(
        Vec::from_iter(found),
        [
            (offsets(2..3), None),
            (offsets(4..5), Some(keys[4].clone()))
        ]
    );
}

#[test]
fn a_wiped_cluster_that_kept_its_id_neither_writes_nor_is_restored_into() {
    let (_, store, _) = filled(0);
    assert!(!now(store.is_claimed(TOPIC)).unwrap());
    now(store.claim(TOPIC)).unwrap();
    assert!(now(store.is_claimed(TOPIC)).unwrap());
    let refused = now(store.is_claimed(TopicId::from_bytes([2; 16])));
    assert!(matches!(refused, Err(BackupError::EarlierCluster(_))));

    let check = |cluster: &_| now(store.check_target(&Transfer::WithinStore, cluster));
    let mut cluster = new_cluster();
    check(&cluster).unwrap();
    cluster.cluster_id = "old".to_owned();
    assert!(matches!(
        check(&cluster),
        Err(BackupError::EarlierCluster(_))
    ));
    cluster.topics.push(TieredTopic::default());
    cluster.topics[0].log_id = Some(1);
    check(&cluster).unwrap();
}
