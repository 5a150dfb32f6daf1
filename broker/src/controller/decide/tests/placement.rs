use std::collections::BTreeSet;

use super::brokers::{cluster_of, fenced, started};
use super::*;
use crate::metadata::shard_of;

fn of(name: &str, partitions: i32) -> NewTopic {
    NewTopic {
        partitions: Some(partitions),
        ..topic(name)
    }
}

fn assigned(brokers: &[&[i32]]) -> Option<Vec<Vec<BrokerId>>> {
    let ids = |ids: &&[i32]| ids.iter().copied().map(BrokerId::new).collect();
    Some(brokers.iter().map(ids).collect())
}

/// The broker of each partition.
fn homes(image: &MetadataImage, name: &str) -> Vec<i32> {
    let partitions = image.topic(name).unwrap().partitions.iter();
    partitions.map(|it| it.leader.unwrap().get()).collect()
}

#[test]
fn a_topic_spreads_evenly_and_what_is_left_goes_to_who_holds_least() {
    let (image, _) = create(&image_of_brokers(&[1, 2, 3]), &[of("a", 7), of("b", 1)]);
    let (image, _) = create(&image, &[of("c", 1), of("d", 3)]);
    assert_eq!(homes(&image, "a"), [1, 1, 1, 2, 2, 3, 3]);
    assert_eq!([homes(&image, "b"), homes(&image, "c")], [[2], [3]]);
    assert_eq!(homes(&image, "d"), [1, 2, 3]);
}

#[test]
fn what_a_broker_gets_of_a_topic_spreads_over_its_shards() {
    let (image, _) = create(&image_of_brokers(&[1, 2, 3]), &[of("a", 9)]);
    let topic = image.topic("a").unwrap();
    let partitions = topic.indexed_partitions();
    let cores = partitions.map(|(index, it)| (it.leader, shard_of(topic.id, index, 3)));
    assert_eq!(cores.collect::<BTreeSet<_>>().len(), 9);
}

#[test]
fn few_partitions_go_to_different_racks() {
    let racks = [(1, "x"), (2, "x"), (3, "y"), (4, "y"), (5, "z"), (6, "z")];
    let image = cluster_of(racks.map(|(id, rack)| BrokerRegistration {
        rack: Some(rack.to_owned()),
        ..started(id, 1)
    }));
    let (image, _) = create(&image, &[of("a", 3), of("b", 3)]);
    assert_eq!(
        [homes(&image, "a"), homes(&image, "b")],
        [[1, 3, 5], [2, 4, 6]]
    );
}

#[test]
fn a_fenced_broker_gets_no_partitions() {
    let image = fenced(&image_of_brokers(&[1, 2, 3]), 2);
    let (next, _) = create(&image, &[of(OFFSETS_TOPIC, 4)]);
    assert_eq!(homes(&next, OFFSETS_TOPIC), [1, 1, 3, 3]);
    let (_, outcomes) = create(&fenced(&fenced(&image, 1), 3), &[topic("a")]);
    assert_eq!(refusal(&outcomes[0]).0, ErrorCode::InvalidReplicationFactor);
}

#[test]
fn partitions_go_where_they_are_assigned() {
    let image = fenced(&image_of_brokers(&[1, 2, 3]), 2);
    let on = |brokers| NewTopic {
        assignment: assigned(brokers),
        ..topic("a")
    };
    let impossible: [&[&[i32]]; 4] = [&[&[1], &[2]], &[&[4]], &[&[1, 3]], &[&[]]];
    for brokers in impossible {
        let (_, outcomes) = create(&image, &[on(brokers)]);
        assert_eq!(
            refusal(&outcomes[0]).0,
            ErrorCode::InvalidReplicaAssignment,
            "{brokers:?}"
        );
    }
    let (image, _) = create(&image, &[on(&[&[3], &[3]])]);
    assert_eq!(homes(&image, "a"), [3, 3]);

    let grow = |count, brokers| {
        let more = MorePartitions {
            name: "a".to_owned(),
            count,
            assignment: assigned(brokers),
        };
        let command = Command::CreatePartitions {
            topics: vec![more],
            validate_only: false,
        };
        homes(&run(&image, &command).0, "a")
    };
    assert_eq!(grow(4, &[&[3], &[1]]), [3, 3, 3, 1]);
    assert_eq!(grow(4, &[&[3]]), [3, 3], "one of two is not assigned");
    assert_eq!(homes(&more(&image, &[("a", 4)]).0, "a"), [3, 3, 1, 1]);
}
