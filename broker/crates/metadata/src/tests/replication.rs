//! The records of feature level 2.

use super::*;

/// No partition has all of this at once.
fn with_every_field() -> PartitionImage {
    PartitionImage {
        leader: Some(BrokerId::new(2)),
        leader_epoch: LeaderEpoch::new(1),
        replicas: brokers(&[4, 2, 3, 1]),
        in_sync_replicas: brokers(&[2]),
        partition_epoch: 1,
        eligible: brokers(&[3]),
        last_known_leader: Some(BrokerId::new(1)),
        adding: brokers(&[4]),
        removing: brokers(&[1]),
        recovering_since: Some(LeaderEpoch::new(1)),
        successor: Some(BrokerId::new(4)),
        is_leader_transferred: true,
        ..plain()
    }
}

fn one_of_each_kind() -> Vec<(&'static str, MetadataRecord)> {
    let id = BrokerId::new(2);
    let drained = BrokerRegistration {
        draining: true,
        ..BrokerRegistration::new(id, "h", 9190, 4)
    };
    let changes = vec![
        PartitionChange::between(PartitionIndex::ZERO, &plain(), &with_every_field()),
        PartitionChange::of(PartitionIndex::new(1)),
    ];
    let added = added(1, vec![with_every_field(), plain()]);
    let (draining, stopping) = (false, true);
    vec![
        (
            "feature_level_raised",
            MetadataRecord::FeatureLevelRaised { level: 2 },
        ),
        (
            "broker_drained",
            MetadataRecord::BrokerDrained {
                id,
                draining,
                stopping,
            },
        ),
        (
            "broker_registered",
            MetadataRecord::BrokerRegistered(drained),
        ),
        ("partitions_added", added),
        ("partitions_changed", changed(changes)),
        (
            "topic_created",
            created_with(TOPIC, "t", vec![with_every_field(), plain()]),
        ),
    ]
}

#[test]
fn records_have_the_bytes_of_the_fixture() {
    let fixture = include_str!("../../../../fixtures/metadata_records_level_2.hex");
    assert_as_in_fixture(fixture, one_of_each_kind());
}

#[test]
fn the_change_between_two_partitions_leads_from_one_to_the_other() {
    let back = PartitionImage {
        leader_epoch: LeaderEpoch::new(2),
        partition_epoch: 2,
        ..plain()
    };
    let mut partition = plain();
    for wanted in [with_every_field(), back] {
        let change = PartitionChange::between(PartitionIndex::ZERO, &partition, &wanted);
        partition.change(&change).unwrap();
        assert_eq!(partition, wanted);
    }
}

#[test]
fn a_log_of_a_level_that_this_build_lacks_is_not_read() {
    let level = FeatureLevels::OWN.highest + 1;
    let mut bytes = Vec::new();
    encode_record(&MetadataRecord::FeatureLevelRaised { level }, &mut bytes);
    let rejected = decode_record(&bytes).unwrap_err();
    assert!(rejected.to_string().contains("feature level"), "{rejected}");
}

#[test]
fn a_demotion_survives_a_snapshot_and_ends_with_the_next_registration() {
    let id = BrokerId::new(2);
    let demotion = BrokerDemotion {
        cause: DemotionCause::SlowDisk,
        reason: "slow".to_owned(),
        probation_ms: 6_000,
    };
    let [demoted, restored] =
        [Some(demotion), None].map(|demotion| MetadataRecord::BrokerDemoted { id, demotion });
    let registered = MetadataRecord::BrokerRegistered(BrokerRegistration::new(id, "h", 9190, 4));
    let empty = MetadataImage::empty(BrokerDefaults::default());
    let image = empty.apply([&registered, &demoted]).unwrap();
    assert_eq!(empty.apply(&image.to_records()).unwrap().demotions.len(), 1);
    for end in [
        &restored,
        &registered,
        &MetadataRecord::BrokerRemoved { id },
    ] {
        assert!(image.apply([end]).unwrap().demotions.is_empty());
    }
    let fixture = include_str!("../../../../fixtures/metadata_records_demotion.hex");
    assert_as_in_fixture(fixture, vec![("demoted", demoted), ("restored", restored)]);
}
