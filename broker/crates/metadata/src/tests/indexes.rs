//! An image's counts and its index of colliding names follow its topics.

use corelog_protocol::{BrokerId, PartitionIndex};

use super::{TOPIC, added, brokers, changed, created, empty};
use crate::{MetadataRecord, PartitionChange, PartitionImage, Replicas};

fn reassigned(replicas: Option<Replicas>, removing: Option<Replicas>) -> MetadataRecord {
    changed(vec![PartitionChange {
        replicas,
        removing,
        ..PartitionChange::of(PartitionIndex::ZERO)
    }])
}

#[test]
fn counts_follow_creation_reassignment_and_deletion() {
    let replicated = PartitionImage::with_replicas(&brokers(&[2, 1]));
    let mut image = empty();
    for (record, partitions, loads) in [
        (created(TOPIC, "orders", 2), 2, [(2, 2), (0, 0)]),
        (added(2, vec![replicated]), 3, [(2, 3), (1, 1)]),
        (
            reassigned(Some(brokers(&[2, 1])), None),
            3,
            [(1, 3), (2, 2)],
        ),
        (reassigned(None, Some(brokers(&[1]))), 3, [(1, 2), (2, 2)]),
        (MetadataRecord::TopicDeleted { id: TOPIC }, 0, [(0, 0); 2]),
    ] {
        image.apply_in_place(&record).unwrap();
        let found = [1, 2].map(|id| image.load_of(BrokerId::new(id)));
        assert_eq!(found.map(|it| (it.leaders, it.replicas)), loads);
        assert_eq!(image.partition_count(), partitions);
    }
    assert_eq!(image.counts, empty().counts);
}

#[test]
fn a_name_collides_until_its_topic_is_deleted() {
    let mut image = empty();
    image.apply_in_place(&created(TOPIC, "a.b_c", 1)).unwrap();
    assert_eq!(image.colliding_topic("a_b.c").unwrap().id, TOPIC);
    assert!(image.colliding_topic("a-b.c").is_none());
    let deleted = MetadataRecord::TopicDeleted { id: TOPIC };
    image.apply_in_place(&deleted).unwrap();
    assert!(image.colliding_topic("a_b.c").is_none());
    assert_eq!(image.collision_keys, empty().collision_keys);
}
