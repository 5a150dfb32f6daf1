//! Broker registration, fencing and removal records.

use std::sync::Arc;

use super::*;

const BROKER: BrokerId = BrokerId::new(2);

fn registration() -> BrokerRegistration {
    BrokerRegistration {
        broker_epoch: 42,
        incarnation: Incarnation::new(0x0102_0304_0506_0708),
        directory: DirectoryId::from_bytes([0xd1; 16]),
        rack: Some("east".to_owned()),
        peer_host: "b.inside".to_owned(),
        peer_port: 9191,
        kafka: Some(KafkaPorts {
            host: "b.kafka".to_owned(),
            ports: vec![9092, 9093],
            per_shard: true,
        }),
        features: FeatureLevels {
            lowest: 1,
            highest: 2,
        },
        topic_defaults: configs(&[("log.retention.ms", "-1")]),
        fenced: true,
        ..BrokerRegistration::new(BROKER, "b.example", 9190, 4)
    }
}

fn led_by(partition: i32, leader: Option<BrokerId>) -> PartitionChange {
    PartitionChange {
        leader: Some(leader),
        ..PartitionChange::of(PartitionIndex::new(partition))
    }
}

fn one_of_each_kind() -> Vec<(&'static str, MetadataRecord)> {
    let bare = BrokerRegistration {
        rack: None,
        kafka: None,
        topic_defaults: BTreeMap::new(),
        fenced: false,
        ..registration()
    };
    let moved = PartitionChange {
        replicas: Some(vec![BROKER, BrokerId::new(3)].into()),
        in_sync_replicas: Some(vec![BROKER].into()),
        ..led_by(1, Some(BROKER))
    };
    let shrunk = PartitionChange {
        leader: None,
        in_sync_replicas: Some(vec![BrokerId::new(1)].into()),
        ..led_by(2, None)
    };
    let settings = configs(&[("log.retention.ms", "-1")]);
    vec![
        (
            "broker_registered",
            MetadataRecord::BrokerRegistered(registration()),
        ),
        (
            "broker_registered_bare",
            MetadataRecord::BrokerRegistered(bare),
        ),
        (
            "broker_changed",
            MetadataRecord::BrokerChanged {
                id: BROKER,
                fenced: true,
            },
        ),
        (
            "broker_removed",
            MetadataRecord::BrokerRemoved { id: BROKER },
        ),
        (
            "partitions_changed",
            changed(vec![led_by(0, None), moved, shrunk]),
        ),
        (
            "cluster_defaults_changed",
            MetadataRecord::ClusterDefaultsChanged { settings },
        ),
    ]
}

#[test]
fn records_have_the_bytes_of_the_fixture() {
    let fixture = include_str!("../../../../fixtures/metadata_records_v2.hex");
    assert_as_in_fixture(fixture, one_of_each_kind());
}

#[test]
fn a_change_of_leader_raises_both_epochs_and_any_other_only_the_partitions() {
    let before = empty().apply(&[created(TOPIC, "orders", 3)]).unwrap();
    let same_leader = PartitionChange {
        leader: None,
        ..led_by(1, None)
    };
    let after = before
        .apply(&[changed(vec![led_by(0, None), same_leader])])
        .unwrap();
    let partitions = after.topic("orders").unwrap().partitions.iter();
    let found = partitions.map(|it| {
        (
            it.leader.is_some(),
            it.leader_epoch.get(),
            it.partition_epoch,
        )
    });
    assert_eq!(
        found.collect::<Vec<_>>(),
        [(false, 1, 1), (true, 0, 1), (true, 0, 0)]
    );
    assert_ne!(
        after.digest(),
        before.apply(&[changed(Vec::new())]).unwrap().digest()
    );
}

#[test]
fn changes_of_what_is_not_there_are_rejected() {
    let image = empty().apply(&[created(TOPIC, "orders", 1)]).unwrap();
    let rejected = image.apply(&[changed(vec![led_by(1, None)])]);
    assert!(matches!(rejected, Err(ApplyError::UnknownPartition { .. })));
    for record in [
        MetadataRecord::BrokerChanged {
            id: BROKER,
            fenced: true,
        },
        MetadataRecord::BrokerRemoved { id: BROKER },
    ] {
        assert_eq!(
            image.apply(&[record]),
            Err(ApplyError::UnknownBroker { id: BROKER })
        );
    }
}

#[test]
fn a_topic_is_copied_once_however_many_records_change_it_and_no_other_is() {
    let other = TopicId::from_bytes([9; 16]);
    let before = [created(TOPIC, "orders", 3), created(other, "events", 1)];
    let before = empty().apply(&before).unwrap();
    let mut after = before.clone();
    let mut copies = Vec::new();
    for partition in 0..3 {
        after
            .apply_in_place(&changed(vec![led_by(partition, None)]))
            .unwrap();
        copies.push(Arc::as_ptr(after.topic("orders").unwrap()));
    }
    assert_eq!(copies, [copies[0]; 3]);
    assert_ne!(copies[0], Arc::as_ptr(before.topic("orders").unwrap()));
    let events = [&before, &after].map(|image| image.topic("events").unwrap());
    assert!(Arc::ptr_eq(events[0], events[1]));
}

#[test]
fn a_snapshot_keeps_fenced_brokers_and_the_clusters_defaults() {
    let mut records = vec![created(TOPIC, "orders", 3)];
    let kept = one_of_each_kind()
        .into_iter()
        .filter(|(name, _)| *name != "broker_removed");
    records.extend(kept.map(|(_, record)| record));
    let image = empty().apply(&records).unwrap();
    assert_eq!(from_snapshot(&image), image);
}
