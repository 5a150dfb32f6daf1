//! Computes which partitions a new metadata image opens, updates or deletes on one shard.
//!
//! A shard holds a partition because its broker is a replica, regardless of leadership. The files
//! are removed only when the topic is deleted or the replica is reassigned.
//!
//! A new slot changes no owner by itself. Every shard remembers the old owner until that has
//! [moved](crate::shard_moves) the partition, so all agree although each may skip images.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_metadata::{Incarnation, MetadataImage, PartitionImage, Slot, TopicImage, shard_of};
use corelog_protocol::{BrokerId, PartitionIndex, RouteHint, ShardId};
use corelog_replica::partition::{Assignment, Leader};
use corelog_replica::replication::ReplicationRole;
use corelog_types::TopicPartition;

use crate::canary::{Canary, is_planted};

/// Selects a shard's partitions: those that its broker replicates and that map to this shard.
#[derive(Debug)]
pub(crate) struct ShardOwnership {
    pub(crate) broker: BrokerId,
    /// Identifies this run of the broker process.
    pub(crate) incarnation: Incarnation,
    pub(crate) shard: ShardId,
    pub(crate) shards: u16,
    /// The owners of the partitions that are not on the shard of their slot.
    pub(crate) misplaced: RefCell<BTreeMap<TopicPartition, ShardId>>,
}

/// The difference between two images. Apply deletions before openings, because a recreated topic
/// reuses its predecessor's directory names.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) deleted: Vec<TopicPartition>,
    /// Their role or configuration may have changed. Each partition detects that itself.
    pub(crate) updated: Vec<OwnedPartition>,
    pub(crate) opened: Vec<OwnedPartition>,
}

#[derive(Clone, Debug)]
pub(crate) struct OwnedPartition {
    pub(crate) id: TopicPartition,
    pub(crate) topic: Arc<TopicImage>,
}

impl OwnedPartition {
    /// The partition's directory under `data/`, named as in Kafka.
    pub(crate) fn directory(&self) -> String {
        self.topic.partition_dir_name(self.id.partition)
    }

    pub(crate) fn state(&self) -> &PartitionImage {
        let state = self.topic.partition(self.id.partition);
        state.expect("it was found in this topic")
    }
}

impl ShardOwnership {
    /// The shard of this broker that has the partition, or would have its replica.
    #[inline]
    pub(crate) fn owner(&self, id: TopicPartition, slot: Option<Slot>) -> ShardId {
        let misplaced = self.misplaced.borrow().get(&id).copied();
        misplaced.unwrap_or_else(|| shard_of(id.topic_id, id.partition, slot, self.shards))
    }

    #[inline]
    pub(crate) fn owner_in(&self, image: &MetadataImage, id: TopicPartition) -> ShardId {
        let found = image.partition(id.topic_id, id.partition);
        self.owner(id, found.and_then(|(_, it)| it.slot()))
    }

    /// Remembers the owners of the partitions to which `new` gives another shard. Must precede any
    /// other use of `new`, except at startup, where all shards have the same image.
    pub(crate) fn keep_owners(&self, old: &MetadataImage, new: &MetadataImage) {
        for topic in new.topics_differing_from(old) {
            let (old_topic, partitions) = (old.topic_by_id(topic.id), topic.indexed_partitions());
            for (partition, state) in partitions.filter(|it| it.1.placement.moved_slot.is_some()) {
                let known = old_topic.and_then(|it| it.partition(partition));
                let before = known.map_or(state.placement.first_slot, PartitionImage::slot);
                if before != state.slot() {
                    let topic_id = topic.id;
                    let id = TopicPartition {
                        topic_id,
                        partition,
                    };
                    self.set_owner(id, self.owner(id, before));
                }
            }
        }
    }

    pub(crate) fn set_owner(&self, id: TopicPartition, owner: ShardId) {
        self.misplaced.borrow_mut().insert(id, owner);
    }

    /// Forgets the owners that follow from both images, and those of deleted topics. `latest` is the
    /// image that is being applied, or else the `published` one again.
    pub(crate) fn forget_placed(&self, published: &MetadataImage, latest: &MetadataImage) {
        self.misplaced.borrow_mut().retain(|id, owner| {
            let follows_from =
                |image: &MetadataImage| match image.partition(id.topic_id, id.partition) {
                    Some((_, it)) => {
                        shard_of(id.topic_id, id.partition, it.slot(), self.shards) == *owner
                    }
                    None => image.is_deleted(id.topic_id),
                };
            !(follows_from(published) && follows_from(latest))
        });
    }

    /// This shard's partitions that `image` puts on other shards, by those shards.
    pub(crate) fn due_moves(
        &self,
        image: &MetadataImage,
    ) -> BTreeMap<ShardId, Vec<TopicPartition>> {
        let mut due = BTreeMap::<_, Vec<_>>::new();
        let misplaced = self.misplaced.borrow();
        for (&id, _) in misplaced.iter().filter(|(_, it)| **it == self.shard) {
            if let Some(to) = self.due_move(image, id) {
                due.entry(to).or_default().push(id);
            }
        }
        due
    }

    pub(crate) fn due_move(&self, image: &MetadataImage, id: TopicPartition) -> Option<ShardId> {
        let (_, state) = image.partition(id.topic_id, id.partition)?;
        let to = shard_of(id.topic_id, id.partition, state.slot(), self.shards);
        (to != self.shard).then_some(to)
    }

    /// Visits only the topics that changed, unless this broker's registration did.
    pub(crate) fn changes(&self, old: &MetadataImage, new: &MetadataImage) -> Changes {
        let mut changes = Changes::default();
        let is_in = |topic: Option<&Arc<TopicImage>>, id: TopicPartition| {
            topic.is_some_and(|topic| self.holds(topic, id.partition))
        };
        for topic in old.topics_differing_from(new) {
            let new_topic = new.topic_by_id(topic.id);
            let ids = self.partitions(topic).map(|owned| owned.id);
            changes
                .deleted
                .extend(ids.filter(|id| !is_in(new_topic, *id)));
        }
        let may_lead_as_before = self.is_registered(old) == self.is_registered(new);
        let topics = match may_lead_as_before {
            true => new.topics_differing_from(old),
            false => new.topics().collect(),
        };
        for topic in topics {
            let old_topic = old.topic_by_id(topic.id);
            // One ISR change must not touch the topic's thousands of other partitions.
            let like_before =
                old_topic.filter(|old| may_lead_as_before && old.config == topic.config);
            for (index, state) in topic.indexed_partitions() {
                if like_before.is_some_and(|old| old.partition(index) == Some(state)) {
                    continue;
                }
                let Some(owned) = self.owned(topic, index) else {
                    continue;
                };
                match is_in(old_topic, owned.id) {
                    true => changes.updated.push(owned),
                    false => changes.opened.push(owned),
                }
            }
        }
        changes
    }

    /// The partitions of `topic` that are this shard's.
    pub(crate) fn partitions(
        &self,
        topic: &Arc<TopicImage>,
    ) -> impl Iterator<Item = OwnedPartition> {
        topic
            .indexed_partitions()
            .filter_map(move |(index, _)| self.owned(topic, index))
    }

    /// The partition, if it is this shard's.
    pub(crate) fn owned(
        &self,
        topic: &Arc<TopicImage>,
        index: PartitionIndex,
    ) -> Option<OwnedPartition> {
        self.holds(topic, index).then(|| OwnedPartition {
            id: TopicPartition {
                topic_id: topic.id,
                partition: index,
            },
            topic: Arc::clone(topic),
        })
    }

    /// The local replica's assignment. `owned` must come from `image`.
    pub(crate) fn assignment<'a>(
        &self,
        image: &MetadataImage,
        owned: &'a OwnedPartition,
    ) -> Assignment<'a> {
        let state = owned.state();
        Assignment {
            broker: self.broker,
            leader: self.leader(image, owned.id, state),
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            replicas: &state.replicas,
            min_in_sync: owned.topic.min_in_sync(state),
            in_sync_replicas: &state.in_sync_replicas,
            is_recovering: state.recovering_since.is_some(),
            mirror: owned.topic.mirror_epochs(),
            reversed_end: owned.topic.reversed_end(owned.id.partition),
        }
    }

    /// The local replica's replication role. It has none until this incarnation is registered,
    /// because leaders identify a follower by its broker epoch.
    pub(crate) fn replication_role(
        &self,
        image: &MetadataImage,
        owned: &OwnedPartition,
    ) -> Option<ReplicationRole> {
        let state = owned.state();
        if state.replicas.len() == 1 || !self.is_registered(image) {
            return None;
        }
        match self.leader(image, owned.id, state) {
            Leader::This => Some(ReplicationRole::Lead(state.leader_epoch)),
            Leader::Other(leader) => Some(ReplicationRole::Follow(leader, state.leader_epoch)),
            Leader::Nobody => None,
        }
    }

    /// The partition's leader. Leadership is not inherited from an earlier incarnation of this
    /// broker: the cluster may have moved on, and two incarnations must never append in the same
    /// epoch.
    pub(crate) fn leader(
        &self,
        image: &MetadataImage,
        id: TopicPartition,
        state: &PartitionImage,
    ) -> Leader {
        match state.leader {
            Some(leader) if leader != self.broker => {
                route_to(image, leader, id).map_or(Leader::Nobody, Leader::Other)
            }
            Some(_) if self.is_registered(image) => Leader::This,
            Some(_) | None => Leader::Nobody,
        }
    }

    fn holds(&self, topic: &TopicImage, index: PartitionIndex) -> bool {
        let is_replica = |state: &PartitionImage| match is_planted(Canary::DeletedWhenNotLed) {
            true => state.leader == Some(self.broker),
            false => state.replicas.contains(&self.broker),
        };
        let id = TopicPartition {
            topic_id: topic.id,
            partition: index,
        };
        let state = topic.partition(index);
        state.is_some_and(|it| is_replica(it) && self.owner(id, it.slot()) == self.shard)
    }

    /// Whether the image contains this incarnation's registration, and so is at least that recent.
    pub(crate) fn is_registered(&self, image: &MetadataImage) -> bool {
        let registration = image.brokers.get(&self.broker);
        registration.is_some_and(|it| it.incarnation == self.incarnation)
            || is_planted(Canary::LeadsBeforeRegistration)
    }
}

/// Locates a broker's replica, using the shard count from its registration.
pub(crate) fn route_to(
    image: &MetadataImage,
    broker: BrokerId,
    id: TopicPartition,
) -> Option<RouteHint> {
    let shards = image.brokers.get(&broker)?.shards;
    let shard = image.shard_of(id.topic_id, id.partition, shards);
    Some(RouteHint { broker, shard })
}
