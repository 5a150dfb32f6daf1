//! Plans the moves between shards that relieve a busy one.
//!
//! The partitions are placed anew, the busiest first. Each keeps its slot if it fits there. The plan
//! counts only if it clearly lowers the sum of the brokers' busiest shards, so the moves come to rest.

use std::collections::BTreeMap;

use corelog_collections::{DynSort, InsertAll};
use corelog_metadata::{MetadataImage, Slot, shard_of};
use corelog_protocol::{BrokerId, ShardId};
use corelog_types::TopicPartition;

use super::choices;
use crate::measurements::{Measurements, partitions_of};

/// A shard is busy above this multiple of its broker's [goal](BrokerShards::goal).
const BUSY: f64 = 1.2;
/// A partition fits on a shard up to this multiple. The gap to [`BUSY`] absorbs varying traffic.
const FITS: f64 = 1.05;
/// The part of its load by which a plan must relieve a busy shard.
const GAIN_MIN: f64 = 0.05;
/// The lowest goal, in bytes a second. Evening out less than this is not worth a pause.
const GOAL_MIN: f64 = 1e6;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotChange {
    pub id: TopicPartition,
    pub slot: Slot,
    /// The first broker on which the partition changes its shard, with the old and the new one.
    pub relieves: (BrokerId, ShardId, ShardId),
}

impl SlotChange {
    pub fn is_shown_by(&self, image: &MetadataImage) -> bool {
        let found = image.partition(self.id.topic_id, self.id.partition);
        found.is_some_and(|(_, it)| it.slot() == Some(self.slot))
    }
}

pub(crate) struct ShardPlanner {
    brokers: Vec<BrokerShards>,
    partitions: Vec<Movable>,
}

/// Loads are bytes a second.
struct BrokerShards {
    id: BrokerId,
    /// By shard: the load of the partitions whose slot is decided, and that of all.
    decided: Vec<f64>,
    all: Vec<f64>,
    /// No placement leaves the busiest shard with less: the mean, or the busiest replica's load.
    goal: f64,
}

struct Movable {
    id: TopicPartition,
    /// The preferred leader first.
    replicas: Vec<Replica>,
}

struct Replica {
    broker: usize,
    shard: usize,
    load: f64,
}

/// A cheap test, which spares an idle cluster the plan.
pub(crate) fn may_have_busy_shard(image: &MetadataImage, measurements: &Measurements) -> bool {
    // A leader sends what is produced to at most every other broker.
    let most = measurements.total_traffic() * image.brokers.len() as f64;
    most > GOAL_MIN && image.brokers.values().any(|it| it.shards > 1)
}

impl ShardPlanner {
    pub(crate) fn new(
        image: &MetadataImage,
        measurements: &Measurements,
        is_resting: &dyn Fn(TopicPartition) -> bool,
    ) -> Self {
        let brokers = image.live_brokers().map(|it| BrokerShards {
            id: it.id,
            decided: vec![0.0; it.shards.max(1).into()],
            all: vec![0.0; it.shards.max(1).into()],
            goal: GOAL_MIN,
        });
        let (mut brokers, mut partitions) = (Vec::from_iter(brokers), Vec::new());
        let places = brokers.iter().enumerate().map(|(place, it)| (it.id, place));
        let places: BTreeMap<_, _> = places.insert_all();
        for topic in image.topics_by_id() {
            for (id, state) in partitions_of(topic) {
                let (traffic, produced) = measurements.recent_traffic(id);
                let sent_to_followers = produced * state.target().skip(1).count() as f64;
                let may_move = !topic.internal
                    && !is_resting(id)
                    && !state.is_reassigning()
                    && state.leader == state.replicas.first().copied();
                let mut replicas = Vec::new();
                for (rank, broker) in state.target().enumerate().filter(|_| traffic > 0.0) {
                    let Some(&place) = places.get(&broker) else {
                        continue;
                    };
                    let load = match rank {
                        0 => traffic + sent_to_followers,
                        _ => produced,
                    };
                    let broker = &mut brokers[place];
                    let shard = shard_of(id.topic_id, id.partition, state.slot(), broker.shards());
                    let shard = usize::from(shard.get());
                    broker.all[shard] += load;
                    broker.goal = broker.goal.max(load);
                    match may_move {
                        true => replicas.push(Replica {
                            broker: place,
                            shard,
                            load,
                        }),
                        false => broker.decided[shard] += load,
                    }
                }
                if !replicas.is_empty() {
                    partitions.push(Movable { id, replicas });
                }
            }
        }
        for broker in &mut brokers {
            let mean = broker.all.iter().sum::<f64>() / broker.all.len() as f64;
            broker.goal = broker.goal.max(mean);
        }
        partitions
            .dyn_sort_by(|one, other| other.replicas[0].load.total_cmp(&one.replicas[0].load));
        Self {
            brokers,
            partitions,
        }
    }

    pub(crate) fn plan(mut self) -> Vec<SlotChange> {
        let before = self.busiest_shards();
        let with_goal = before.iter().zip(&self.brokers);
        let busy = with_goal.filter(|(load, broker)| **load > broker.goal * BUSY);
        let Some(least_busy) = busy.map(|(load, _)| *load).reduce(f64::min) else {
            return Vec::new();
        };
        let partitions = std::mem::take(&mut self.partitions);
        let changes = Vec::from_iter(partitions.iter().filter_map(|it| self.place(it)));
        let after = self.busiest_shards();
        let gain = before.iter().sum::<f64>() - after.iter().sum::<f64>();
        match gain >= least_busy * GAIN_MIN && highest(&after) <= highest(&before) * (1.0 + 1e-9) {
            true => changes,
            false => Vec::new(),
        }
    }

    /// By broker.
    fn busiest_shards(&self) -> Vec<f64> {
        self.brokers.iter().map(|it| highest(&it.all)).collect()
    }

    fn place(&mut self, partition: &Movable) -> Option<SlotChange> {
        let replicas = &partition.replicas;
        for it in replicas {
            self.brokers[it.broker].all[it.shard] -= it.load;
        }
        let slot = self.better_slot(partition);
        let mut relieves = None;
        for it in replicas {
            let broker = &mut self.brokers[it.broker];
            let shard = slot.map_or(it.shard, |slot| broker.shard_at(slot));
            broker.decided[shard] += it.load;
            broker.all[shard] += it.load;
            if shard != it.shard {
                let [from, to] = [it.shard, shard].map(|it| ShardId::new(it as u16));
                relieves.get_or_insert((broker.id, from, to));
            }
        }
        Some(SlotChange {
            id: partition.id,
            slot: slot?,
            relieves: relieves?,
        })
    }

    fn better_slot(&self, partition: &Movable) -> Option<Slot> {
        let replicas = &partition.replicas;
        let (staying, _) = self.cost(replicas, None);
        if staying <= FITS {
            return None;
        }
        let shard_counts =
            Vec::from_iter(replicas.iter().map(|it| self.brokers[it.broker].shards()));
        let costs =
            choices(&shard_counts).map(|(first, it)| (self.cost(replicas, Some(first)), it));
        let ((moving, _), range) = costs.min_by(|(one, _), (other, _)| {
            one.0.total_cmp(&other.0).then(one.1.total_cmp(&other.1))
        })?;
        let number = partition.id.partition.get() as usize;
        (moving < staying).then(|| Slot::within(range, number, 1))
    }

    /// The fullest of the replicas' shards at this slot, or at their present one, as a multiple of its
    /// goal. The first figure leaves out the lighter partitions, which can still give way.
    fn cost(&self, replicas: &[Replica], slot: Option<Slot>) -> (f64, f64) {
        replicas.iter().fold((FITS, 0.0), |(decided, all), it| {
            let broker = &self.brokers[it.broker];
            let shard = slot.map_or(it.shard, |slot| broker.shard_at(slot));
            let fill = |loads: &[f64]| (loads[shard] + it.load) / broker.goal;
            (
                fill(&broker.decided).max(decided),
                fill(&broker.all).max(all),
            )
        })
    }
}

impl BrokerShards {
    fn shards(&self) -> u16 {
        self.all.len() as u16
    }

    fn shard_at(&self, slot: Slot) -> usize {
        slot.shard(self.shards()).get().into()
    }
}

fn highest(loads: &[f64]) -> f64 {
    loads.iter().copied().fold(0.0, f64::max)
}
