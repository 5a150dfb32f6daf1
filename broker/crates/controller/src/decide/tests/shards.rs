//! New topics spread evenly over each broker's shards, and an operator moves partitions between them.

use std::collections::BTreeSet;

use corelog_metadata::command::{NamedPartition, ShardMove};
use corelog_protocol::{PartitionIndex, ShardId};

use super::*;

fn register(image: &MetadataImage, broker: i32, shards: u16) -> MetadataImage {
    let registration = BrokerRegistration::new(BrokerId::new(broker), "h", 1, shards);
    let level = SLOTS_LEVEL;
    let records = [
        MetadataRecord::BrokerRegistered(registration),
        MetadataRecord::FeatureLevelRaised { level },
    ];
    image.apply(&records).unwrap()
}

fn cluster(shards: &[u16]) -> MetadataImage {
    let brokers = (1..).zip(shards);
    brokers.fold(image_of_brokers(&[]), |image, (id, shards)| {
        register(&image, id, *shards)
    })
}

fn topics(prefix: &str, count: usize, partitions: i32) -> Vec<NewTopic> {
    let new = |number| NewTopic {
        replication_factor: Some(1),
        ..topic_of(&format!("{prefix}{number}"), partitions)
    };
    (0..count).map(new).collect()
}

/// How many more replicas a broker's fullest shard has than its emptiest.
fn imbalance(image: &MetadataImage, broker: i32) -> usize {
    let broker = &image.brokers[&BrokerId::new(broker)];
    let mut counts = vec![0; broker.shards.into()];
    for topic in image.topics() {
        for (index, partition) in topic.indexed_partitions() {
            let shard = image.shard_of(topic.id, index, broker.shards);
            counts[usize::from(shard.get())] +=
                usize::from(partition.replicas.contains(&broker.id));
        }
    }
    let loads = image.shard_loads().of(broker.id);
    assert_eq!(
        loads.iter().map(|it| it.replicas).collect::<Vec<_>>(),
        counts
    );
    assert!(counts.iter().any(|it| *it > 0));
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

#[test]
fn small_topics_spread_evenly_whether_created_singly_or_together() {
    let empty = register(&image_of_brokers(&[]), 1, 24);
    for (count, partitions, allowed) in [(100, 1, 1), (40, 3, 1)] {
        let topics = topics("t", count, partitions);
        assert!(imbalance(&create(&empty, &topics).0, 1) <= allowed);
        let singly = topics
            .chunks(1)
            .fold(empty.clone(), |image, one| create(&image, one).0);
        assert!(imbalance(&singly, 1) <= allowed);
    }
}

#[test]
fn brokers_with_different_shard_counts_are_each_even() {
    let image = register(&register(&image_of_brokers(&[]), 1, 6), 2, 16);
    let (image, _) = create(&image, &topics("t", 96, 1));
    assert_eq!([imbalance(&image, 1), imbalance(&image, 2)], [0, 0]);
}

#[test]
fn new_topics_even_out_deletions_and_a_changed_shard_count() {
    let (image, _) = create(&cluster(&[2]), &topics("old", 24, 1));
    let image = register(&image, 1, 8);
    let deleted = image
        .topics()
        .take(7)
        .map(|it| MetadataRecord::TopicDeleted { id: it.id });
    let image = image.apply(&deleted.collect::<Vec<_>>()).unwrap();
    assert!(imbalance(&image, 1) > 0);
    let (image, _) = create(&image, &topics("new", 63, 1));
    assert_eq!(imbalance(&image, 1), 0);
}

#[test]
fn a_topic_spreads_over_the_shards_that_a_restart_adds() {
    for (before, after, allowed) in [(1, 16, 0), (2, 8, 0), (4, 64, 0), (2, 3, 1), (8, 12, 1)] {
        let (image, _) = create(&cluster(&[before]), &topics("t", 1, 64));
        let imbalance = imbalance(&register(&image, 1, after), 1);
        assert!(imbalance <= allowed, "{before} to {after}: {imbalance}");
    }
}

fn leading_shards(image: &MetadataImage) -> usize {
    let topic = image.topic("t").unwrap();
    let leaders = topic.indexed_partitions().map(|(index, it)| {
        let leader = &image.brokers[&it.leader.unwrap()];
        (leader.id, image.shard_of(topic.id, index, leader.shards))
    });
    BTreeSet::from_iter(leaders).len()
}

#[test]
fn partitions_that_are_assigned_to_brokers_in_turn_use_all_shards() {
    let replicas =
        |first: i32| Vec::from_iter((first..first + 3).map(|it| BrokerId::new(it % 4 + 1)));
    let new = NewTopic {
        assignment: Some((0..32).map(replicas).collect()),
        ..topic("t")
    };
    assert_eq!(leading_shards(&create(&cluster(&[8; 4]), &[new]).0), 32);
}

#[test]
fn unequal_brokers_lead_and_follow_on_all_their_shards() {
    let new = NewTopic {
        replication_factor: Some(3),
        ..topic_of("t", 96)
    };
    let (image, _) = create(&cluster(&[32, 31, 24]), &[new]);
    assert_eq!(leading_shards(&image), 32 + 31 + 24);
    for broker in 1..=3 {
        assert!(imbalance(&image, broker) <= 3, "broker {broker}");
    }
}

#[test]
fn nothing_has_a_slot_below_the_feature_level() {
    let (image, _) = create(&image_of_brokers(&[1]), &topics("t", 1, 4));
    let partitions = &image.topic("t0").unwrap().partitions;
    assert!(partitions.iter().all(|it| it.slot().is_none()));
    let refusal = move_to(&image, "t0", 1).1.unwrap_err();
    assert!(refusal.message.contains("--finalize"), "{refusal}");
}

fn move_to(
    image: &MetadataImage,
    topic: &str,
    shard: u16,
) -> (MetadataImage, Result<(), TopicError>) {
    let command = Command::MoveToShards {
        partitions: vec![ShardMove {
            partition: NamedPartition {
                topic: topic.to_owned(),
                partition: PartitionIndex::ZERO,
            },
            shard: ShardId::new(shard),
        }],
        validate_only: false,
    };
    let (next, Outcome::MoveToShards(mut results)) = run(image, &command) else {
        panic!("the outcome is of another command");
    };
    (next, results.remove(0))
}

#[test]
fn a_partition_of_an_earlier_level_stays_until_it_is_moved() {
    let (old, _) = create(&image_of_brokers(&[1]), &topics("t", 1, 1));
    let (mut image, id) = (register(&old, 1, 5), old.topic("t0").unwrap().id);
    let state = |image: &MetadataImage| image.topic("t0").unwrap().partitions[0].clone();
    let (before, home) = (state(&image), image.shard_of(id, PartitionIndex::ZERO, 5));
    assert_eq!(state(&move_to(&image, "t0", home.get()).0), before);
    for shard in [4, 0, 2] {
        let result;
        (image, result) = move_to(&image, "t0", shard);
        assert_eq!(result, Ok(()));
        assert_eq!(image.shard_of(id, PartitionIndex::ZERO, 5).get(), shard);
        assert_eq!(
            image.shard_loads().of(BrokerId::new(1))[usize::from(shard)].leaders,
            1
        );
        assert_eq!(state(&image).leader_epoch, before.leader_epoch);
    }
}

#[test]
fn a_move_to_no_shard_or_of_a_coordinator_is_refused() {
    let (image, _) = create(&cluster(&[4]), &[topic("t"), topic(OFFSETS_TOPIC)]);
    let refusal = move_to(&image, "t", 4).1.unwrap_err();
    assert!(refusal.message.ends_with("from 0 to 3"), "{refusal}");
    let refusal = move_to(&image, OFFSETS_TOPIC, 1).1.unwrap_err();
    assert_eq!(refusal.code, ErrorCode::InvalidTopicException);
}
