//! New topics spread evenly over each broker's shards.

use corelog_metadata::shard_of;

use super::*;

fn register(image: &MetadataImage, broker: i32, shards: u16) -> MetadataImage {
    let registration = BrokerRegistration::new(BrokerId::new(broker), "h", 1, shards);
    image
        .apply(&[MetadataRecord::BrokerRegistered(registration)])
        .unwrap()
}

fn topics(prefix: &str, count: usize, partitions: i32) -> Vec<NewTopic> {
    let new = |number| NewTopic {
        partitions: Some(partitions),
        replication_factor: Some(1),
        ..topic(&format!("{prefix}{number}"))
    };
    (0..count).map(new).collect()
}

/// How many more replicas a broker's fullest shard has than its emptiest.
fn imbalance(image: &MetadataImage, broker: i32) -> usize {
    let broker = &image.brokers[&BrokerId::new(broker)];
    let mut counts = vec![0; broker.shards.into()];
    for topic in image.topics() {
        for (index, partition) in topic.indexed_partitions() {
            let shard = shard_of(topic.id, index, broker.shards);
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
    for (count, partitions, allowed) in [(100, 1, 1), (40, 3, 2)] {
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
    let (image, _) = create(&image_of_brokers(&[1]), &topics("old", 24, 1));
    let image = register(&image, 1, 8);
    let deleted = image
        .topics()
        .take(8)
        .map(|it| MetadataRecord::TopicDeleted { id: it.id });
    let image = image.apply(&deleted.collect::<Vec<_>>()).unwrap();
    assert!(imbalance(&image, 1) > 0);
    let (image, _) = create(&image, &topics("new", 64, 1));
    assert_eq!(imbalance(&image, 1), 0);
}
