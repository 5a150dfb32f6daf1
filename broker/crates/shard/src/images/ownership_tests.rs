#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::RefCell;
use std::collections::BTreeMap;

use corelog_metadata::{
    BrokerDefaults, BrokerRegistration, MetadataImage, MetadataRecord, PartitionChange,
    PartitionImage, Slot,
};
use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex, ShardId, TopicId};
use corelog_types::TopicPartition;

use crate::images::ownership::{OwnedPartition, ShardOwnership};
use crate::testing::one_topic::INCARNATION;

const HERE: BrokerId = BrokerId::new(1);
const ELSEWHERE: BrokerId = BrokerId::new(2);

fn owner(shard: u16, shards: u16) -> ShardOwnership {
    ShardOwnership {
        broker: HERE,
        incarnation: INCARNATION,
        shard: ShardId::new(shard),
        shards,
        misplaced: RefCell::default(),
    }
}

fn topic(id: u8, name: &str, leaders: &[BrokerId]) -> MetadataRecord {
    MetadataRecord::TopicCreated {
        id: TopicId::from_bytes([id; 16]),
        name: name.to_owned(),
        internal: false,
        configs: BTreeMap::new(),
        partitions: leaders.iter().copied().map(led_by).collect(),
    }
}

fn led_by(leader: BrokerId) -> PartitionImage {
    PartitionImage {
        leader: Some(leader),
        leader_epoch: LeaderEpoch::ZERO,
        replicas: vec![leader].into(),
        in_sync_replicas: vec![leader].into(),
        partition_epoch: 0,
        ..PartitionImage::with_replicas(&[])
    }
}

fn image(records: &[MetadataRecord]) -> MetadataImage {
    empty().apply(records).unwrap()
}

fn empty() -> MetadataImage {
    MetadataImage::empty(BrokerDefaults::default())
}

fn directories(partitions: &[OwnedPartition]) -> Vec<String> {
    partitions.iter().map(OwnedPartition::directory).collect()
}

#[test]
fn every_partition_is_opened_by_exactly_one_shard() {
    let image = image(&[topic(1, "a", &[HERE; 5]), topic(2, "b", &[HERE; 3])]);
    for shards in [1, 2, 3] {
        let mut opened = Vec::new();
        for shard in 0..shards {
            let changes = owner(shard, shards).changes(&empty(), &image);
            assert!(changes.deleted.is_empty() && changes.updated.is_empty());
            opened.extend(directories(&changes.opened));
        }
        opened.sort();
        let all = ["a-0", "a-1", "a-2", "a-3", "a-4", "b-0", "b-1", "b-2"];
        assert_eq!(opened, all, "{shards} shards");
    }
}

#[test]
fn partitions_of_which_it_is_no_replica_are_not_opened() {
    let image = image(&[topic(1, "a", &[HERE, ELSEWHERE, HERE])]);
    let changes = owner(0, 1).changes(&empty(), &image);
    assert_eq!(directories(&changes.opened), ["a-0", "a-2"]);
}

#[test]
fn a_topic_created_again_is_deleted_before_it_is_opened() {
    let old = image(&[topic(1, "a", &[HERE; 2])]);
    let deleted = MetadataRecord::TopicDeleted {
        id: TopicId::from_bytes([1; 16]),
    };
    let new = old.apply(&[deleted, topic(2, "a", &[HERE])]).unwrap();
    let changes = owner(0, 1).changes(&old, &new);
    let ids: Vec<_> = changes.deleted.iter().map(|id| id.topic_id).collect();
    assert_eq!(ids, [TopicId::from_bytes([1; 16]); 2]);
    assert_eq!(directories(&changes.opened), ["a-0"]);
    assert_eq!(changes.opened[0].id.topic_id, TopicId::from_bytes([2; 16]));
}

#[test]
fn only_what_changed_is_touched() {
    let old = image(&[topic(1, "a", &[HERE]), topic(2, "b", &[HERE])]);
    let changed = MetadataRecord::TopicConfigChanged {
        id: TopicId::from_bytes([2; 16]),
        configs: BTreeMap::from([("durability".to_owned(), "written".to_owned())]),
    };
    let new = old.apply(&[changed, topic(3, "c", &[HERE])]).unwrap();
    let changes = owner(0, 1).changes(&old, &new);
    assert!(changes.deleted.is_empty());
    assert_eq!(directories(&changes.updated), ["b-0"]);
    assert_eq!(directories(&changes.opened), ["c-0"]);
}

#[test]
fn added_partitions_are_opened_and_the_others_stay_open() {
    let old = image(&[topic(1, "a", &[HERE; 3]), topic(2, "b", &[HERE])]);
    let added = MetadataRecord::PartitionsAdded {
        id: TopicId::from_bytes([1; 16]),
        first: PartitionIndex::new(3),
        partitions: [HERE, ELSEWHERE, HERE].map(led_by).to_vec(),
    };
    let new = old.apply(&[added]).unwrap();
    for shards in [1, 2, 3] {
        let (mut opened, mut updated) = (Vec::new(), Vec::new());
        for shard in 0..shards {
            let changes = owner(shard, shards).changes(&old, &new);
            assert!(changes.deleted.is_empty());
            opened.extend(directories(&changes.opened));
            updated.extend(directories(&changes.updated));
        }
        opened.sort();
        assert_eq!(opened, ["a-3", "a-5"], "{shards} shards");
        assert!(updated.is_empty(), "{shards} shards: {updated:?}");
    }
}

#[test]
fn a_new_registration_updates_the_leader_epoch() {
    let old = image(&[topic(1, "a", &[HERE])]);
    let registered =
        MetadataRecord::BrokerRegistered(BrokerRegistration::new(HERE, "localhost", 9190, 1));
    let new = old.apply(&[registered]).unwrap();
    let changes = owner(0, 1).changes(&old, &new);
    assert!(changes.opened.is_empty());
    assert_eq!(changes.updated[0].state().leader_epoch, LeaderEpoch::new(1));
    assert_eq!(changes.updated[0].id.partition, PartitionIndex::new(0));
}

#[test]
fn shards_that_skip_different_images_agree_on_the_owner_until_it_moves() {
    let mut images = vec![empty(), image(&[topic(1, "a", &[HERE])])];
    let id = TopicPartition {
        topic_id: TopicId::from_bytes([1; 16]),
        partition: PartitionIndex::ZERO,
    };
    let first = images[1].shard_of(id.topic_id, id.partition, 4);
    for shard in [1, 2, 0, 3].map(|it| ShardId::new((first.get() + it) % 4)) {
        let last = images.last().unwrap();
        let before = last.partition(id.topic_id, id.partition).unwrap().1;
        let mut after = before.clone();
        after.placement.moved_slot = Some(Slot::within(Slot::of_shard(shard, 4), 0, 0));
        let changed = MetadataRecord::PartitionsChanged {
            id: id.topic_id,
            changes: vec![PartitionChange::between(id.partition, before, &after)],
        };
        images.push(last.apply(&[changed]).unwrap());
    }
    let last = images.last().unwrap();
    for seen in 0..1 << 4 {
        let (ownership, mut old) = (owner(first.get(), 4), &images[0]);
        let skipped = |number: usize| number < 5 && seen >> (number - 1) & 1 == 0;
        for new in (1..=5).filter(|it| !skipped(*it)).map(|it| &images[it]) {
            ownership.keep_owners(old, new);
            assert!(ownership.changes(old, new).deleted.is_empty());
            ownership.forget_placed(new, new);
            assert_eq!(ownership.owner_in(new, id), first, "{seen:04b}");
            old = new;
        }
        let to = last.shard_of(id.topic_id, id.partition, 4);
        assert_eq!(ownership.due_moves(last), [(to, vec![id])].into());
        ownership.set_owner(id, to);
        ownership.forget_placed(last, last);
        assert!(ownership.misplaced.borrow().is_empty());
    }
}
