//! Moves between shards relieve a busy shard, and come to rest.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_metadata::{MetadataRecord, SLOTS_LEVEL, Slot};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::fixture::{Fixture, MINUTE};
use crate::{SlotChange, TopicPartition};

const MB: u64 = 1_000_000;

fn cluster(shards: &[u16]) -> Fixture {
    let mut cluster = Fixture::new(&[], 1);
    let level = SLOTS_LEVEL;
    cluster.apply(MetadataRecord::FeatureLevelRaised { level });
    shards.iter().for_each(|it| cluster.add_broker("", *it));
    cluster.disk_bytes = 1 << 60;
    cluster
}

impl Fixture {
    /// Lets an hour pass, in which half of the traffic is produced.
    fn balance_shards(&mut self) -> Vec<SlotChange> {
        self.measure_after(Duration::ZERO);
        for (id, rate) in &self.traffic {
            *self.sizes.get_mut(id).unwrap() += rate / 2 * 3_600;
        }
        let (measurements, inputs) = (self.measure_after(MINUTE * 60), self.inputs());
        let changes = self.balancer.plan_slots(&inputs, &measurements);
        self.balancer.observe_slot_changes(&changes, &inputs);
        for it in &changes {
            self.put_on(it.id, it.slot);
        }
        changes
    }

    fn put_on(&mut self, id: TopicPartition, slot: Slot) {
        self.change(id, |it| it.placement.moved_slot = Some(slot));
    }

    /// The highest ratio of a broker's busiest shard to a lower bound for any placement.
    fn worst_shard(&self) -> f64 {
        let ratios = self.image.brokers.values().map(|broker| {
            let (mut shards, mut heaviest) = (BTreeMap::<_, u64>::new(), 0);
            for (id, rate) in &self.traffic {
                let replicas = &self.state(*id).replicas;
                let load = match replicas.iter().position(|it| *it == broker.id) {
                    Some(0) => rate + rate / 2 * (replicas.len() as u64 - 1),
                    Some(_) => rate / 2,
                    None => continue,
                };
                let shard = self
                    .image
                    .shard_of(id.topic_id, id.partition, broker.shards);
                *shards.entry(shard).or_default() += load;
                heaviest = heaviest.max(load);
            }
            let mean = shards.values().sum::<u64>() / u64::from(broker.shards);
            *shards.values().max().unwrap() as f64 / mean.max(heaviest) as f64
        });
        ratios.fold(0.0, f64::max)
    }
}

/// Topics of twelve partitions, whose traffic follows Zipf's law.
fn skewed(shards: &[u16], topics: u64, seed: u64) -> Fixture {
    let (mut cluster, mut random) = (cluster(shards), StdRng::seed_from_u64(seed));
    let brokers = shards.len() as i32;
    let mut ranks = Vec::from_iter(1..=topics);
    ranks.shuffle(&mut random);
    for rank in ranks {
        let replicas =
            |first| Vec::from_iter((first..first + brokers.min(3)).map(|it| it % brokers + 1));
        for id in cluster.create(&Vec::from_iter((0..12).map(replicas)), 0) {
            let rate = 200 * MB / (rank + 4) * random.random_range(50..150) / 100;
            cluster.traffic.insert(id, rate);
        }
    }
    cluster
}

#[test]
fn skewed_traffic_leaves_no_shard_a_quarter_above_the_best_placement() {
    for (shards, topics) in [(&[192][..], 100), (&[192; 3], 150), (&[32, 31, 24, 8], 40)] {
        let mut cluster = skewed(shards, topics, topics);
        let before = cluster.worst_shard();
        let moves = cluster.balance_shards().len();
        let after = cluster.worst_shard();
        println!("{shards:?}: {before:.2} before, and {after:.2} after {moves} moves");
        assert!(
            before > 1.25 && after <= 1.25,
            "{shards:?}: {before} to {after}"
        );
        assert!(
            moves < cluster.traffic.len() * 3 / 4,
            "{shards:?}: {moves} moves"
        );
        assert_eq!(cluster.balance_shards(), [], "{shards:?}");
    }
}

#[test]
fn traffic_that_varies_by_a_twentieth_moves_nothing() {
    let (mut cluster, mut random) = (skewed(&[16; 3], 12, 1), StdRng::seed_from_u64(1));
    assert_ne!(cluster.balance_shards(), []);
    let usual = cluster.traffic.clone();
    for _ in 0..10 {
        for (id, rate) in &usual {
            let varied = rate * random.random_range(95..=105) / 100;
            cluster.traffic.insert(*id, varied);
        }
        assert_eq!(cluster.balance_shards(), []);
    }
}

/// `count` partitions on shard 0 of broker 1, each with `rate`.
fn crowded(shards: u16, count: usize, rate: u64) -> Fixture {
    let mut cluster = cluster(&[shards]);
    for id in cluster.create(&vec![[1]; count], 0) {
        cluster.put_on(id, Slot(0));
        cluster.traffic.insert(id, rate);
    }
    cluster
}

#[test]
fn only_a_move_that_helps_is_made() {
    assert_eq!(crowded(4, 4, 10 * MB).balance_shards().len(), 3);
    assert_eq!(crowded(4, 4, MB / 10).balance_shards(), [], "it is idle");
    assert_eq!(crowded(4, 1, 100 * MB).balance_shards(), []);
    let mut cluster = crowded(2, 3, 10 * MB);
    assert_eq!(cluster.balance_shards().len(), 1);
    assert_eq!(cluster.balance_shards(), [], "one shard must have two");
}

#[test]
fn followers_count() {
    let mut cluster = cluster(&[1, 4]);
    for id in cluster.create(&[[1, 2]; 4], 0) {
        cluster.put_on(id, Slot(0));
        cluster.traffic.insert(id, 10 * MB);
    }
    assert_eq!(cluster.balance_shards().len(), 3);
}

#[test]
fn a_partition_rests_after_its_move() {
    let mut cluster = crowded(2, 2, 10 * MB);
    cluster.config.balance_backoff = MINUTE * 90;
    let moved = cluster.balance_shards()[0].id;
    cluster.put_on(moved, Slot(0));
    let next = cluster.balance_shards();
    assert!(matches!(next[..], [it] if it.id != moved), "{next:?}");
}

#[test]
fn nothing_moves_while_balancing_is_off() {
    let mut cluster = crowded(4, 4, 10 * MB);
    cluster.config.auto_balance_enable = false;
    assert_eq!(cluster.balance_shards(), []);
}
