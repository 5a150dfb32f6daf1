//! Places the replicas of one command to the controller.
//!
//! It runs in the controller's event loop, on the image that the command changes, so two commands
//! never count on the same free space. Only a drain or a removal visits all topics, and is
//! therefore [planned ahead](EvacuationPlan).

mod evacuation;

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_config::TopicConfig;
use corelog_metadata::{
    MetadataImage, PartitionImage, Replicas, SLOTS_LEVEL, ShardLoads, TopicImage, is_internal,
};
use corelog_protocol::{BrokerId, PartitionIndex, TopicId};
use corelog_types::TopicPartition;

pub use self::evacuation::{Evacuation, EvacuationPlan};
use crate::cluster::{Broker, Cluster, Partition};
use crate::disk::NoRoom;
use crate::measurements::{Measurements, growth_of_new_log, partitions_of};
use crate::planner::{Planner, Room, Unplaced};
use crate::slots::choose_slots;

pub struct Placer<'a> {
    image: &'a MetadataImage,
    inputs: &'a PlacerInputs,
    /// Sorted by id. Their loads include the partitions that the command has created so far.
    brokers: Vec<Broker>,
    shard_loads: ShardLoads,
}

/// What the controller knows beside the image. By default no disk is known, and none sets a limit.
#[derive(Clone, Default, Debug)]
pub struct PlacerInputs {
    pub measurements: Arc<Measurements>,
    /// The brokers that are unfit or on probation.
    pub avoided: Vec<BrokerId>,
    pub plan: Option<Arc<EvacuationPlan>>,
}

/// The partitions to add to a new or an existing topic.
#[derive(Clone, Copy, Debug)]
pub struct NewPartitions<'a> {
    pub topic: &'a str,
    pub config: &'a TopicConfig,
    pub existing: &'a [PartitionImage],
    pub count: usize,
    /// At least 1, and at most the number of brokers.
    pub factor: usize,
    /// The replicas of each, if an operator has named them.
    pub assignment: Option<&'a [Vec<BrokerId>]>,
}

/// The new broker for each replica of one that leaves.
type Replacements = BTreeMap<TopicPartition, Result<BrokerId, Unplaced>>;

impl<'a> Placer<'a> {
    pub fn new(image: &'a MetadataImage, inputs: &'a PlacerInputs) -> Self {
        let disks = inputs.measurements.disks_in(image);
        let brokers = image.brokers.values().map(|it| Broker {
            unlisted: image.load_of(it.id),
            ..Broker::registered(it, disks.get(&it.id).copied())
        });
        Self {
            image,
            inputs,
            brokers: brokers.collect(),
            shard_loads: image.shard_loads().clone(),
        }
    }

    /// Returns the replicas of each new partition. A demotion does not matter here, since an
    /// assignment outlasts it.
    ///
    /// # Errors
    /// No replica of a partition could take a record. Internal topics and those of a single broker
    /// are never refused.
    pub fn create(&mut self, new: &NewPartitions<'_>) -> Result<Vec<Replicas>, NoRoom> {
        let (topic, growth_bytes) = (Arc::from(new.topic), growth_of_new_log(new.config));
        let id = TopicPartition {
            topic_id: TopicId::ZERO,
            partition: PartitionIndex::ZERO,
        };
        let on = |replicas: Replicas| Partition {
            growth_bytes,
            ..Partition::new(Arc::clone(&topic), id, &replicas)
        };
        let mut added = new.existing.len()..new.existing.len() + new.count;
        let mut partitions =
            Vec::from_iter(new.existing.iter().map(|it| on(it.target().collect())));
        partitions.resize(added.end, on(Replicas::new()));
        let cluster = self.cluster(partitions);
        let mut planner = Planner::new(&cluster);
        let placed = match new.assignment {
            None => planner.create(added.clone(), new.factor),
            Some(named) => Vec::from_iter(added.clone().zip(named).map(|(partition, replicas)| {
                planner.assign_named(partition, replicas);
                planner.replicas(partition)
            })),
        };
        if self.brokers.len() > 1
            && !is_internal(new.topic)
            && let Some(refusal) = added.find_map(|it| planner.unwritable(it))
        {
            return Err(refusal);
        }
        for (place, id) in placed.iter().flat_map(|it| it.iter().enumerate()) {
            let broker = find(&mut self.brokers, *id);
            broker.unlisted.add_replica(place == 0);
            if let Some(disk) = &mut broker.disk {
                disk.usage.growth_bytes = disk.usage.growth_bytes.saturating_add(growth_bytes);
            }
        }
        Ok(placed)
    }

    /// Gives the `new` partitions of a topic their slots, if the feature level allows it.
    pub fn choose_slots(&mut self, topic: &str, new: &mut [PartitionImage]) {
        if self.image.feature_level >= SLOTS_LEVEL {
            let existing = self.image.topic(topic).map(|it| &**it);
            choose_slots(&mut self.shard_loads, existing, new);
        }
    }

    /// Finds another broker for each partition that has the leaving one among its target replicas.
    pub fn evacuate(&self, evacuation: Evacuation) -> Replacements {
        let plan = self.inputs.plan.as_ref();
        if let Some(planned) = plan.and_then(|it| it.replacements(self.image, evacuation)) {
            return planned.clone();
        }
        match evacuation {
            Evacuation::Drain(broker) => self.replace(broker, |_| false),
            Evacuation::Removal(broker) => self.replace(broker, |it| it.replicas[..] == [broker]),
        }
    }

    fn replace(&self, broker: BrokerId, is_lost: impl Fn(&PartitionImage) -> bool) -> Replacements {
        let topics = || self.image.topics_by_id();
        let lost = Vec::from_iter(topics().flat_map(|it| &it.partitions).map(is_lost));
        let mut cluster = self.cluster(topics().flat_map(|it| self.partitions(it)).collect());
        for (partition, _) in cluster.partitions.iter_mut().zip(&lost).filter(|it| *it.1) {
            partition.size_bytes = 0;
        }
        for it in &mut cluster.brokers {
            it.avoid_if(
                self.inputs.avoided.contains(&it.id) || self.image.demotions.contains_key(&it.id),
            );
        }
        let mut planner = Planner::new(&cluster);
        let held = planner.largest_first(|it| cluster.partitions[it].replicas.contains(&broker));
        let replacements = held.into_iter().map(|partition| {
            let mut others = planner.replicas(partition);
            others.retain(|it| *it != broker);
            planner.assign_named(partition, &others);
            let taker = match lost[partition] {
                true => Ok(planner.start_on_leader(partition, 1)),
                false => planner.add_replica(partition, &[broker], Room::BelowCeiling),
            };
            (cluster.partitions[partition].id, taker)
        });
        replacements.insert_all()
    }

    /// The target replicas of each partition of an internal topic: `factor` of them, as far as
    /// brokers serve. Space only ranks these, because the offsets need their replicas.
    pub fn grow(&self, topic: &TopicImage, factor: usize) -> Vec<Replicas> {
        let cluster = self.cluster(self.partitions(topic).collect());
        let mut planner = Planner::new(&cluster);
        let targets = topic
            .partitions
            .iter()
            .enumerate()
            .map(|(partition, state)| {
                let more = std::iter::from_fn(|| {
                    planner
                        .add_replica(partition, &state.replicas, Room::Any)
                        .ok()
                });
                let missing = factor.saturating_sub(state.target().count());
                state.target().chain(more.take(missing)).collect()
            });
        targets.collect()
    }

    /// Those of an operator's reassignments that do not fit. A broker gets all the replicas that
    /// are meant for it, or none.
    pub fn refusals(
        &self,
        targets: &BTreeMap<TopicPartition, &[BrokerId]>,
    ) -> BTreeMap<TopicPartition, NoRoom> {
        let known = targets.iter().filter_map(|(id, target)| {
            let (topic, state) = self.image.partition(id.topic_id, id.partition)?;
            Some((
                self.inputs.measurements.partition(*id, topic, state),
                (state, *target),
            ))
        });
        let (partitions, moves): (Vec<_>, Vec<_>) = known.unzip();
        let cluster = self.cluster(partitions);
        let mut planner = Planner::new(&cluster);
        for (partition, (_, target)) in moves.iter().enumerate() {
            planner.assign_named(partition, target);
        }
        let mut refusals = BTreeMap::new();
        // A move that is refused frees nothing, so others may not fit any more.
        loop {
            let brokers = self.brokers.iter();
            let overfilled: BTreeMap<_, _> = brokers
                .filter_map(|it| Some((it.id, planner.overfilled(it.id)?)))
                .insert_all();
            let before = refusals.len();
            for (at, (partition, (state, target))) in
                cluster.partitions.iter().zip(&moves).enumerate()
            {
                let mut new = target.iter().filter(|it| !state.replicas.contains(it));
                if let Some(refusal) = new.find_map(|it| overfilled.get(it)) {
                    refusals.entry(partition.id).or_insert(*refusal);
                    planner.assign_named(at, &partition.replicas);
                }
            }
            if refusals.len() == before {
                return refusals;
            }
        }
    }

    fn partitions(&self, topic: &TopicImage) -> impl Iterator<Item = Partition> {
        partitions_of(topic)
            .map(move |(id, state)| self.inputs.measurements.partition(id, topic, state))
    }

    /// A cluster that lists only `partitions`, and of their replicas those on registered brokers.
    fn cluster(&self, mut partitions: Vec<Partition>) -> Cluster {
        let mut brokers = self.brokers.clone();
        for Partition { replicas, .. } in &mut partitions {
            let leader = replicas.first().copied();
            replicas.retain(|it| self.image.brokers.contains_key(it));
            for id in &*replicas {
                find(&mut brokers, *id)
                    .unlisted
                    .remove_replica(leader == Some(*id));
            }
        }
        Cluster::new(brokers, partitions, self.inputs.measurements.limits)
    }
}

fn find(brokers: &mut [Broker], id: BrokerId) -> &mut Broker {
    let at = brokers.binary_search_by_key(&id, |it| it.id);
    &mut brokers[at.expect("the broker is registered")]
}
