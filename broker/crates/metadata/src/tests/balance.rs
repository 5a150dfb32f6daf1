//! The records of automatic balancing, from feature level 6.

use super::*;

fn placed(is_pinned: bool, moved_by: Option<BalanceRule>) -> PartitionImage {
    PartitionImage {
        placement: Placement {
            is_pinned,
            moved_by,
            original_order: moved_by.iter().map(|_| BrokerId::new(1)).collect(),
            ..Placement::default()
        },
        ..PartitionImage::with_replicas(&[BrokerId::new(1)])
    }
}

#[test]
fn records_have_the_bytes_of_the_fixture() {
    let pinned = placed(true, None);
    let change = |(index, rule)| {
        PartitionChange::between(
            PartitionIndex::new(index),
            &pinned,
            &placed(false, Some(rule)),
        )
    };
    let changed = changed((0..).zip(BalanceRule::ALL).map(change).collect());
    let added = added(0, vec![pinned]);
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_balance.hex"),
        vec![
            ("partitions_changed", changed),
            ("partitions_added", added),
            ("balanced_by_default", MetadataRecord::BalancedByDefault),
        ],
    );
}

#[test]
fn the_moves_of_drains_have_the_bytes_of_the_fixture() {
    let (before, mut drained) = (placed(true, None), placed(true, None));
    let [from, to] = [1, 2].map(BrokerId::new);
    drained.placement.drain_moves = vec![DrainMove { from, to }];
    let changed = first_changed(&before, &drained);
    let added = added(0, vec![drained]);
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_drain.hex"),
        vec![("partitions_changed", changed), ("partitions_added", added)],
    );
}

#[test]
fn a_snapshot_keeps_whether_the_cluster_balances_by_default() {
    let config = corelog_config::BrokerConfig::default();
    for records in [&[][..], &[MetadataRecord::BalancedByDefault]] {
        let image = empty().apply(records).unwrap();
        assert_eq!(
            from_snapshot(&image).balances_unless_changed(&config),
            !records.is_empty()
        );
    }
}

#[test]
fn slots_have_the_bytes_of_the_fixture() {
    let mut created = placed(false, None);
    created.placement.first_slot = Some(Slot(u16::MAX));
    let mut moved = created.clone();
    moved.placement.moved_slot = Some(Slot(0));
    assert_eq!(moved.slot(), Some(Slot(0)));
    let changed = first_changed(&created, &moved);
    let added = added(0, vec![created]);
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_slots.hex"),
        vec![("partitions_changed", changed), ("partitions_added", added)],
    );
}
