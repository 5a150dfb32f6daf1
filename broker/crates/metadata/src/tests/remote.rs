//! The records of tiered storage, from feature level 6.

use corelog_protocol::Offset;

use super::*;

const LOG: LogId = LogId::new(0x00f1_0203_0405_0607);

fn range(
    partition: i32,
    start: i64,
    end: i64,
    epoch: Option<i32>,
) -> (PartitionIndex, RemoteRange) {
    let range = RemoteRange {
        start: Offset::new(start),
        end: Offset::new(end),
        last_epoch: epoch.map(LeaderEpoch::new),
    };
    (PartitionIndex::new(partition), range)
}

fn log_created() -> MetadataRecord {
    RemoteRecord::Created {
        topic_id: TOPIC,
        log_id: LOG,
    }
    .into()
}

fn log_changed(ranges: Vec<(PartitionIndex, RemoteRange)>) -> MetadataRecord {
    RemoteRecord::Changed {
        topic_id: TOPIC,
        ranges,
    }
    .into()
}

fn log_dropped(log_id: LogId) -> MetadataRecord {
    MetadataRecord::Remote(RemoteRecord::Dropped(DroppedLog {
        topic_id: TOPIC,
        log_id,
        topic: "orders".to_owned(),
        dropped_at_ms: 1_000,
        emptied_at_ms: Some(2_000),
    }))
}

/// A topic with 40 partitions that all have a range, and an earlier log that was dropped.
fn tiered() -> MetadataImage {
    let topic = MetadataRecord::TopicCreated {
        id: TOPIC,
        name: "orders".to_owned(),
        internal: false,
        configs: [("remote.storage.enable".to_owned(), "true".to_owned())].into(),
        partitions: vec![partition(0); 40],
    };
    let ranges = log_changed((0..40).map(|it| range(it, 0, 7, Some(0))).collect());
    let records = [topic, log_dropped(LogId::new(1)), log_created(), ranges];
    empty().apply(&records).unwrap()
}

#[test]
fn records_have_the_bytes_of_the_fixture() {
    assert_eq!(LOG.to_string(), "00f1020304050607");
    let ranges = vec![range(0, 10, 90, Some(3)), range(1, 5, 5, None)];
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_remote.hex"),
        vec![
            ("created", log_created()),
            ("changed", log_changed(ranges)),
            ("dropped", log_dropped(LOG)),
            ("forgotten", RemoteRecord::Forgotten { log_id: LOG }.into()),
            ("incarnation", RemoteRecord::Incarnation(TOPIC).into()),
        ],
    );
}

#[test]
fn a_snapshot_keeps_logs_ranges_and_dropped_logs() {
    let image = tiered();
    assert_eq!(from_snapshot(&image).remote, image.remote);
    assert_eq!(
        (image.remote.logs().len(), image.remote.dropped().len()),
        (1, 1)
    );
}

#[test]
fn a_new_end_changes_its_partition_and_no_topic() {
    let before = tiered();
    let after = before
        .apply(&[log_changed(vec![range(17, 0, 9, Some(0))])])
        .unwrap();
    assert!(after.topics_differing_from(&before).is_empty());
    assert!(after.remote.logs_differing_from(&before.remote).is_empty());
    let changed = after.remote.ranges_differing_from(&before.remote);
    assert_eq!(changed, [(TOPIC, PartitionIndex::new(17))]);
}

#[test]
fn a_dropped_log_takes_its_ranges_along() {
    let before = tiered();
    let after = before.apply(&[log_dropped(LOG)]).unwrap();
    assert_eq!(after.remote.logs_differing_from(&before.remote), [TOPIC]);
    assert_eq!(after.remote.ranges_differing_from(&before.remote).len(), 40);
    let late = after.apply(&[log_changed(vec![range(0, 0, 9, None)])]);
    assert_eq!(late, Err(ApplyError::NoRemoteLog { id: TOPIC }));
}

#[test]
fn a_static_default_does_not_compact_a_tiered_topic() {
    let settings = [("log.cleanup.policy".to_owned(), "compact,delete".to_owned())].into();
    let image = tiered()
        .apply(&[MetadataRecord::ClusterDefaultsChanged { settings }])
        .unwrap();
    let topic = image.topic("orders").unwrap();
    assert_eq!(
        topic.config.cleanup_policy,
        corelog_config::CleanupPolicy::DELETE
    );
    let described = image.describe_topic(topic);
    let policy = described.iter().find(|it| it.name == "cleanup.policy");
    assert_eq!(policy.unwrap().value, "delete");
}

#[test]
fn the_incarnation_outlasts_its_log() {
    let forgotten = |log_id| MetadataRecord::from(RemoteRecord::Forgotten { log_id });
    let image = tiered().apply(&[log_dropped(LOG), forgotten(LOG), forgotten(LogId::new(1))]);
    let again = from_snapshot(&image.unwrap());
    assert_eq!(again.remote.incarnation(), Some(TOPIC));
}

#[test]
fn the_lease_has_the_bytes_of_the_fixture_and_outlasts_a_snapshot() {
    let record = MetadataRecord::from(RemoteRecord::Lease(StoreLease {
        revision: 9,
        renewals: vec![LeaseRenewal::new(10, 1), LeaseRenewal::new(11, 6)],
        confirmed_holder: Some(11),
        is_taking_over: true,
        taken_over_epoch: Some(LeaderEpoch::new(3)),
    }));
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_lease.hex"),
        vec![("lease", record.clone())],
    );
    let image = tiered().apply(&[record]).unwrap();
    assert_eq!(from_snapshot(&image).remote, image.remote);
}
