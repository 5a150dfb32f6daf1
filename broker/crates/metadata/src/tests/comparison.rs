//! The records of feature level 3, and the released replicas of level 6.

use corelog_protocol::Offset;

use super::*;

/// No partition has all of this at once.
fn with_every_field() -> PartitionImage {
    let epochs =
        [(0, 0), (4, 70)].map(|(epoch, start)| (LeaderEpoch::new(epoch), Offset::new(start)));
    let logs = [
        (
            2,
            Some(LogSummary::new(Offset::new(5), Offset::new(90), &epochs)),
        ),
        (3, None),
    ];
    let report = |(broker, log)| LogReport {
        broker: BrokerId::new(broker),
        log,
    };
    PartitionImage {
        partition_epoch: 1,
        unverified: [BrokerId::new(2)][..].into(),
        last_known_eligible: [BrokerId::new(3)][..].into(),
        log_reports: logs.map(report).into(),
        log_comparison_epoch: Some(LeaderEpoch::ZERO),
        ..plain()
    }
}

#[test]
fn records_have_the_bytes_of_the_fixture() {
    let change = PartitionChange::between(PartitionIndex::ZERO, &plain(), &with_every_field());
    let mut partition = plain();
    partition.change(&change).unwrap();
    assert_eq!(partition, with_every_field());

    let changed = changed(vec![change]);
    let created = created_with(TOPIC, "t", vec![with_every_field(), plain()]);
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_level_3.hex"),
        vec![("partitions_changed", changed), ("topic_created", created)],
    );
}

#[test]
fn released_replicas_have_the_bytes_of_the_fixture() {
    let moved = PartitionImage {
        released: [BrokerId::new(4)][..].into(),
        ..plain()
    };
    let changed = first_changed(&plain(), &moved);
    let added = added(0, vec![moved]);
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_released.hex"),
        vec![("partitions_changed", changed), ("partitions_added", added)],
    );
}
