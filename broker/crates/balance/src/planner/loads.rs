//! What the planned assignments put on each broker, core and disk.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_metadata::{BrokerLoad, shard_of};

use super::Assignment;
use crate::cluster::{Cluster, Partition};
use crate::disk::Disk;

/// The least that a partition weighs, in bytes a second, so that idle ones are spread too.
const WEIGHT_MIN: u64 = 10_000;

pub(super) struct Loads<'a> {
    cluster: &'a Cluster,
    pub replicas: Counts,
    pub leaders: Counts,
    /// By broker and shard.
    cores: Vec<Vec<CoreLoad>>,
    /// By broker: the weight of the partitions whose preferred leader it is.
    led: Vec<u64>,
    recently_led: Vec<u64>,
    /// By broker.
    disks: Vec<DiskLoad>,
}

/// Sums of the partitions' weights.
#[derive(Clone, Copy, Default)]
pub(super) struct CoreLoad {
    pub held: u64,
    pub led: u64,
    pub recently_led: u64,
}

/// Used bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct DiskLoad {
    /// When all moves have completed.
    settled: i128,
    /// If all copies arrive before anything is deleted.
    peak: i128,
    /// When all moves have completed, and the topics have reached their retention.
    pub grown: i128,
}

impl DiskLoad {
    /// The most that the moves themselves take.
    pub(super) fn highest(self) -> i128 {
        self.peak.max(self.settled)
    }

    fn plus(self, other: Self, times: i128) -> Self {
        Self {
            settled: self.settled + other.settled * times,
            peak: self.peak + other.peak * times,
            grown: self.grown + other.grown * times,
        }
    }
}

impl<'a> Loads<'a> {
    pub(super) fn new(cluster: &'a Cluster, assignments: &[Assignment]) -> Self {
        let mut numbers = BTreeMap::new();
        let topics = cluster.partitions.iter().map(|it| {
            let next = numbers.len();
            *numbers.entry(&*it.topic).or_insert(next)
        });
        let topics: Rc<[usize]> = topics.collect();
        let brokers = cluster.brokers.iter();
        let counts = |count: fn(BrokerLoad) -> usize| {
            let unlisted = cluster.brokers.iter().map(|it| count(it.unlisted) as i64);
            Counts::new(Rc::clone(&topics), numbers.len(), unlisted.collect())
        };
        let disks = brokers.clone().map(|it| {
            it.disk
                .map_or_else(DiskLoad::default, |Disk { usage, .. }| {
                    let peak = i128::from(usage.used_bytes) + i128::from(usage.incoming_bytes);
                    let settled = peak - i128::from(usage.outgoing_bytes);
                    let grown = settled + i128::from(usage.growth_bytes);
                    DiskLoad {
                        settled,
                        peak,
                        grown,
                    }
                })
        });
        let mut loads = Self {
            cluster,
            replicas: counts(|it| it.replicas),
            leaders: counts(|it| it.leaders),
            led: vec![0; brokers.len()],
            recently_led: vec![0; brokers.len()],
            disks: disks.collect(),
            cores: Vec::from_iter(brokers.map(|it| vec![CoreLoad::default(); it.shards.into()])),
        };
        for (partition, assignment) in assignments.iter().enumerate() {
            loads.count(partition, assignment, 1);
        }
        loads
    }

    pub(super) fn change(&mut self, partition: usize, before: &[usize], after: &[usize]) {
        for (assignment, by) in [(before, -1), (after, 1)] {
            self.count(partition, assignment, by);
            for &broker in assignment {
                self.disks[broker] =
                    self.disks[broker].plus(self.bytes_of(partition, broker), by.into());
            }
        }
    }

    fn count(&mut self, partition: usize, assignment: &[usize], by: i64) {
        let weight = self.weight(partition).cast_signed() * by;
        let add = |sum: &mut u64| *sum = sum.saturating_add_signed(weight);
        let recent = self.recent_weight(partition).cast_signed() * by;
        let add_recent = |sum: &mut u64| *sum = sum.saturating_add_signed(recent);
        for (place, &broker) in assignment.iter().enumerate() {
            let shard = self.shard(partition, broker);
            self.replicas.add(partition, broker, by);
            add(&mut self.cores[broker][shard].held);
            if place == 0 {
                self.leaders.add(partition, broker, by);
                add(&mut self.cores[broker][shard].led);
                add(&mut self.led[broker]);
                add_recent(&mut self.cores[broker][shard].recently_led);
                add_recent(&mut self.recently_led[broker]);
            }
        }
    }

    /// A replica that was there before the plan adds nothing to the peak.
    fn bytes_of(&self, partition: usize, broker: usize) -> DiskLoad {
        let partition = &self.cluster.partitions[partition];
        let is_there = (partition.replicas).contains(&self.cluster.brokers[broker].id);
        let settled = i128::from(partition.size_bytes);
        let peak = if is_there { 0 } else { settled };
        let grown = settled + i128::from(partition.growth_bytes);
        DiskLoad {
            settled,
            peak,
            grown,
        }
    }

    pub(super) fn disk(&self, broker: usize) -> DiskLoad {
        self.disks[broker]
    }

    /// The broker's disk with one more replica of the partition.
    pub(super) fn disk_with(&self, partition: usize, broker: usize) -> DiskLoad {
        self.disks[broker].plus(self.bytes_of(partition, broker), 1)
    }

    /// Whether the broker's disk will exceed `percent` when all moves have completed.
    pub(super) fn stays_above(&self, broker: usize, percent: u16) -> bool {
        let disk = self.cluster.brokers[broker].disk;
        disk.is_some_and(|it| self.disks[broker].settled > it.bytes_at(percent))
    }

    pub(super) fn weight(&self, partition: usize) -> u64 {
        self.cluster.partitions[partition].traffic.max(WEIGHT_MIN)
    }

    pub(super) fn led_by(&self, broker: usize) -> u64 {
        self.led[broker]
    }

    pub(super) fn recent_weight(&self, partition: usize) -> u64 {
        self.cluster.partitions[partition]
            .recent_traffic
            .max(WEIGHT_MIN)
    }

    pub(super) fn recently_led_by(&self, broker: usize) -> u64 {
        self.recently_led[broker]
    }

    /// The core that has, or would have, the partition on this broker.
    pub(super) fn core(&self, partition: usize, broker: usize) -> CoreLoad {
        self.cores[broker][self.shard(partition, broker)]
    }

    fn shard(&self, partition: usize, broker: usize) -> usize {
        let Partition { id, slot, .. } = self.cluster.partitions[partition];
        let shards = self.cluster.brokers[broker].shards;
        shard_of(id.topic_id, id.partition, slot, shards)
            .get()
            .into()
    }
}

/// Replicas or leaders, by broker.
pub(super) struct Counts {
    /// By partition.
    topics: Rc<[usize]>,
    /// By topic, and sorted by broker. Most topics have few of a large cluster's brokers.
    by_topic: Vec<Vec<(usize, i64)>>,
    in_all: Vec<i64>,
    /// The topic of the last [`Counts::least`], and its result.
    least: Cell<Option<(usize, (i64, i64))>>,
}

impl Counts {
    fn new(topics: Rc<[usize]>, topic_count: usize, in_all: Vec<i64>) -> Self {
        Self {
            topics,
            by_topic: vec![Vec::new(); topic_count],
            in_all,
            least: Cell::new(None),
        }
    }

    fn add(&mut self, partition: usize, broker: usize, by: i64) {
        let of_topic = &mut self.by_topic[self.topics[partition]];
        match of_topic.binary_search_by_key(&broker, |it| it.0) {
            Ok(at) => of_topic[at].1 += by,
            Err(at) => of_topic.insert(at, (broker, by)),
        }
        self.in_all[broker] += by;
        self.least.set(None);
    }

    /// The broker's count for the partition's topic, and its total.
    pub(super) fn of(&self, partition: usize, broker: usize) -> (i64, i64) {
        let of_topic = &self.by_topic[self.topics[partition]];
        let found = of_topic.binary_search_by_key(&broker, |it| it.0);
        (found.map_or(0, |at| of_topic[at].1), self.in_all[broker])
    }

    /// The lowest counts among `takers`, which must be the same in each call.
    pub(super) fn least(&self, partition: usize, takers: &[usize]) -> Option<(i64, i64)> {
        let topic = self.topics[partition];
        if self.least.get().is_none_or(|(known, _)| known != topic) {
            let least = takers.iter().map(|it| self.of(partition, *it)).min()?;
            self.least.set(Some((topic, least)));
        }
        self.least.get().map(|(_, least)| least)
    }
}

/// Whether a move between brokers with these [counts](Counts::of) strictly reduces the imbalance:
/// that of the topic, or else the overall one without harm to the topic's.
pub(super) fn is_evened(from: (i64, i64), to: (i64, i64)) -> bool {
    (from.0 - to.0, from.1 - to.1) > (1, 1)
}
