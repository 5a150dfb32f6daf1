use std::collections::BTreeSet;

use corelog_config::ConfigLayers;
use corelog_metadata::{shard_of, topic_defaults_of};

use super::added_partitions::more;
use super::brokers::{cluster_of, fenced, started};
use super::fixture::Fixture;
use super::*;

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
    let (image, _) = create(
        &image_of_brokers(&[1, 2, 3]),
        &[topic_of("a", 7), topic_of("b", 1)],
    );
    let (image, _) = create(&image, &[topic_of("c", 1), topic_of("d", 3)]);
    assert_eq!(homes(&image, "a"), [1, 1, 1, 2, 2, 3, 3]);
    assert_eq!([homes(&image, "b"), homes(&image, "c")], [[2], [3]]);
    assert_eq!(homes(&image, "d"), [1, 2, 3]);
}

#[test]
fn what_a_broker_gets_of_a_topic_spreads_over_its_shards() {
    let (image, _) = create(&image_of_brokers(&[1, 2, 3]), &[topic_of("a", 9)]);
    let topic = image.topic("a").unwrap();
    let partitions = topic.indexed_partitions();
    let cores = partitions.map(|(index, it)| (it.leader, shard_of(topic.id, index, it.slot(), 3)));
    assert_eq!(cores.collect::<BTreeSet<_>>().len(), 9);
}

#[test]
fn few_partitions_go_to_different_racks() {
    let racks = [(1, "x"), (2, "x"), (3, "y"), (4, "y"), (5, "z"), (6, "z")];
    let image = cluster_of(racks.map(|(id, rack)| BrokerRegistration {
        rack: Some(rack.to_owned()),
        ..started(id, 1)
    }));
    let (image, _) = create(&image, &[topic_of("a", 3), topic_of("b", 3)]);
    assert_eq!(
        [homes(&image, "a"), homes(&image, "b")],
        [[1, 3, 5], [2, 4, 6]]
    );
}

#[test]
fn a_fenced_broker_gets_no_partitions() {
    let image = fenced(&image_of_brokers(&[1, 2, 3]), 2);
    let (next, _) = create(&image, &[topic_of(OFFSETS_TOPIC, 4)]);
    assert_eq!(homes(&next, OFFSETS_TOPIC), [1, 1, 3, 3]);
    let (_, outcomes) = create(&fenced(&fenced(&image, 1), 3), &[topic("a")]);
    assert_eq!(
        rejection(&outcomes[0]).0,
        ErrorCode::InvalidReplicationFactor
    );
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
            rejection(&outcomes[0]).0,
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

fn replicas(fixture: &Fixture, name: &str) -> Vec<Vec<i32>> {
    let partitions = fixture.image.topic(name).unwrap().partitions.iter();
    partitions
        .map(|it| it.replicas.iter().map(|it| it.get()).collect())
        .collect()
}

#[test]
fn a_topic_gets_three_replicas_or_as_many_as_there_are_brokers_and_from_three_on_needs_two() {
    for (brokers, factor, minimum) in [(1, 1, 1), (2, 2, 1), (3, 3, 2), (5, 3, 2)] {
        let mut fixture = Fixture::of(brokers);
        let created = fixture.create(topic("t")).unwrap();
        let described = created
            .configs
            .iter()
            .find(|it| it.name == "min.insync.replicas");
        assert_eq!(created.replication_factor, factor);
        assert_eq!(described.unwrap().value, minimum.to_string());
        assert_eq!(
            fixture.image.topic("t").unwrap().config.min_insync_replicas,
            minimum
        );
    }
}

#[test]
fn what_somebody_has_set_counts_also_where_it_is_the_built_in_value() {
    let mut layers = ConfigLayers::new();
    layers.flag("min.insync.replicas", "1").unwrap();
    layers.flag("default.replication.factor", "3").unwrap();
    let config = layers.build().unwrap();
    let mut fixture = Fixture::of(0);
    for broker in 1..=3 {
        let factor = ControllerConfig::from(&config).replication_factor_in(&fixture.image, "t");
        assert_eq!(factor, 3, "and refused until there are three");
        fixture.add(BrokerRegistration {
            topic_defaults: topic_defaults_of(&config),
            ..started(broker, 1)
        });
    }
    fixture.create(topic("t")).unwrap();
    assert_eq!(
        fixture.image.topic("t").unwrap().config.min_insync_replicas,
        1
    );
}

#[test]
fn replicas_and_the_load_of_a_failed_broker_spread_evenly() {
    for (brokers, factor) in [(3, 2), (3, 3), (4, 3), (5, 3), (7, 2)] {
        let mut fixture = Fixture::of(brokers);
        let created = fixture.create(NewTopic {
            replication_factor: Some(factor),
            ..topic_of("t", brokers * 12)
        });
        created.unwrap();
        let placed = replicas(&fixture, "t");
        let spread = |count: &dyn Fn(i32) -> usize| {
            let counts = (2..=brokers).map(count);
            counts.clone().max().unwrap() - counts.min().unwrap()
        };
        let held = spread(&|broker| placed.iter().filter(|it| it.contains(&broker)).count());
        let inherited = spread(&|broker| placed.iter().filter(|it| it[..2] == [1, broker]).count());
        assert!(
            held <= 2 && inherited <= 3,
            "{held}, {inherited}: {placed:?}"
        );
        let is_distinct = |it: &Vec<i32>| BTreeSet::from_iter(it).len() == factor as usize;
        assert!(placed.iter().all(is_distinct), "{placed:?}");
    }
}

#[test]
fn the_replicas_of_a_partition_are_in_different_racks() {
    let racks = ["x", "x", "x", "y", "y", "z"];
    let mut fixture = Fixture::of(0);
    for (broker, rack) in (1..).zip(racks) {
        fixture.add(BrokerRegistration {
            rack: Some(rack.to_owned()),
            ..started(broker, 1)
        });
    }
    fixture.create(topic_of("t", 12)).unwrap();
    for brokers in replicas(&fixture, "t") {
        let its_racks = brokers.iter().map(|it| racks[*it as usize - 1]);
        assert_eq!(its_racks.collect::<BTreeSet<_>>().len(), 3, "{brokers:?}");
    }
}

#[test]
fn a_broker_that_is_away_or_drained_gets_replicas_only_where_the_others_are_too_few() {
    let mut fixture = Fixture::of(4);
    fixture.fence(1);
    fixture.create(topic_of("a", 3)).unwrap();
    assert!(!replicas(&fixture, "a").concat().contains(&1));
    fixture.drain(2, Drain::Leaders).unwrap();
    let created = fixture.create(NewTopic {
        replication_factor: Some(4),
        ..topic_of("t", 1)
    });
    created.unwrap();
    assert_eq!(fixture.state(), "3 leads [3,4,2,1] sync [3,4,2]");
}

#[test]
fn a_partition_that_is_created_below_min_isr_has_its_fenced_replicas_in_the_elr() {
    let mut fixture = Fixture::of(3);
    fixture.fence_together(&[2, 3]);
    let created = fixture.create(NewTopic {
        assignment: assigned(&[&[1, 2, 3]]),
        ..topic("t")
    });
    created.unwrap();
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1] eligible [2,3]");
    fixture.image = more(&fixture.image, &[("t", 2)]).0;
    let added = &fixture.image.topic("t").unwrap().partitions[1];
    assert_eq!(added.eligible.len(), 2);
    fixture.fence(1);
    fixture.unfence(2);
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2] eligible [3,1]");
}

#[test]
fn all_partitions_of_a_topic_get_the_same_number_of_replicas() {
    let mut fixture = Fixture::on(&[1, 2], &[]);
    fixture.image = more(&fixture.image, &[("t", 3)]).0;
    assert_eq!(replicas(&fixture, "t").concat().len(), 6);
    let uneven = fixture.create(NewTopic {
        assignment: assigned(&[&[1, 2], &[3]]),
        ..topic("a")
    });
    assert!(rejection(&uneven).1.contains("give all the same number"));
}
