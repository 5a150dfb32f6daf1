//! The quorum on slow disks, and on links that are slow, partly cut or lose large packets.

use std::time::Duration;

use corelog_protocol::BrokerId;
use corelog_runtime::sim::World;
use corelog_runtime::testing::seeds;
use corelog_runtime::{random_u64, sleep};

use super::cluster::Cluster;

/// A packet holds the entry of a topic with one partition, but not of one with this many.
const MANY_PARTITIONS: usize = 200;
const PACKET_BYTES: usize = 1_000;

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

impl Cluster {
    async fn of_voters(world: &World, size: i32) -> Self {
        let cluster = Self::formed(world, size).await;
        for broker in (4..=size).map(BrokerId::new) {
            let add = async move |it: super::Quorum| it.set_wants_vote(broker, true).await;
            let (leader, _) = cluster.leader().await;
            cluster.on(leader, add).await.unwrap().unwrap();
        }
        cluster.settle().await;
        cluster
    }

    fn set_fsyncs(&self, brokers: impl IntoIterator<Item = i32>, delay: Duration) {
        for broker in brokers {
            self.machine(broker)
                .disk()
                .set_delays(delay, Duration::ZERO);
        }
    }

    fn pairs(&self) -> impl Iterator<Item = (i32, i32)> {
        let from = |one| self.brokers().map(move |other| (one, other));
        self.brokers().flat_map(from).filter(|it| it.0 != it.1)
    }

    /// Waits for a leader that commits, and checks that it stays. Returns it.
    async fn working_leader(&self, partitions: usize) -> i32 {
        let commits = async || {
            let leader = self.leader().await;
            self.create(leader.0, partitions).await?.ok()?;
            Some(leader)
        };
        let leader = self.until("a commit", commits).await;
        for _ in 0..2 {
            sleep(millis(1_500)).await;
            self.create(leader.0, partitions).await.unwrap().unwrap();
        }
        assert_eq!(self.leader().await, leader);
        leader.0
    }

    async fn until_caught_up(&self, broker: i32, leader: i32) {
        let committed = |broker| self.quorum(broker)?.committed();
        let has_all = async || (committed(broker) == committed(leader)).then_some(());
        self.until("a member to catch up", has_all).await;
    }
}

#[test]
fn a_leader_is_elected_when_all_disks_have_turned_slow_unnoticed() {
    for seed in seeds(4) {
        World::run(seed, async |world| {
            let cluster = Cluster::of_voters(&world, [3, 3, 5][seed as usize % 3]).await;
            let fsync = millis([300, 600, 1_500, 4_000][seed as usize % 4]);
            cluster.set_fsyncs(cluster.brokers(), fsync);
            cluster.machine(cluster.leader().await.0).cut_power();
            let cut_at = world.age();
            cluster.leader().await;
            assert!(world.age() - cut_at < millis(3_000) + fsync * 10);
            cluster.working_leader(1).await;
        });
    }
}

#[test]
fn timeouts_shrink_when_idle_disks_recover() {
    World::run(1, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        cluster.set_fsyncs(1..=3, millis(2_000));
        let old = cluster.working_leader(1).await;
        cluster.set_fsyncs(1..=3, Duration::ZERO);
        sleep(millis(8_000)).await;
        cluster.machine(old).disk().stall();
        let stalled_at = world.age();
        cluster.create(old, 1).await.unwrap().unwrap_err();
        assert_ne!(cluster.leader().await.0, old);
        assert!(world.age() - stalled_at < millis(2_000));
    });
}

#[test]
fn one_slow_disk_completes_a_majority() {
    for seed in seeds(2) {
        World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            let (old, _) = cluster.leader().await;
            cluster.set_fsyncs([old % 3 + 1], millis(3_000));
            cluster.machine(old).kill();
            cluster.working_leader(1).await;
        });
    }
}

#[test]
fn a_leader_is_elected_over_round_trips_of_half_a_second() {
    for seed in seeds(1) {
        World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            for (from, to) in cluster.pairs() {
                world.delay(cluster.machine(from), cluster.machine(to), millis(250));
            }
            cluster.machine(cluster.working_leader(1).await).cut_power();
            cluster.working_leader(1).await;
        });
    }
}

#[test]
fn a_partial_cut_leaves_a_leader_whose_neighbours_get_its_entries() {
    for seed in seeds(4) {
        World::run(seed, async |world| {
            let size = [3, 5][seed as usize % 2];
            let cluster = Cluster::of_voters(&world, size).await;
            let neighbours = |cuts: &[(i32, i32)], of: i32| -> Vec<i32> {
                let is_linked = |it: &i32| !cuts.contains(&(of, *it)) && !cuts.contains(&(*it, of));
                cluster.brokers().filter(is_linked).collect()
            };
            let cuts = loop {
                let cuts = cluster.pairs().filter(|_| random_u64().is_multiple_of(3));
                let cuts: Vec<_> = cuts.collect();
                if (1..=size).any(|it| neighbours(&cuts, it).len() * 2 > size as usize) {
                    break cuts;
                }
            };
            println!("seed {seed} cuts {cuts:?}");
            for (from, to) in &cuts {
                world.cut_one_way(cluster.machine(*from), cluster.machine(*to));
            }
            let leader = cluster.working_leader(1).await;
            for broker in neighbours(&cuts, leader) {
                cluster.until_caught_up(broker, leader).await;
            }
        });
    }
}

#[test]
fn a_leader_whose_large_packets_are_lost_is_replaced() {
    for seed in seeds(1) {
        World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            let (old, _) = cluster.leader().await;
            for (from, to) in cluster.pairs().filter(|it| it.0 == old) {
                world.drop_packets_above(cluster.machine(from), cluster.machine(to), PACKET_BYTES);
            }
            let new = cluster.working_leader(MANY_PARTITIONS).await;
            cluster.until_caught_up(old, new).await;
        });
    }
}

#[test]
fn the_only_voter_that_reaches_a_majority_leads_although_it_was_behind() {
    World::run(1, async |world| {
        let cluster = Cluster::of_voters(&world, 5).await;
        let (old, _) = cluster.leader().await;
        let behind = old % 5 + 1;
        world.cut(cluster.machine(old), cluster.machine(behind));
        cluster.create(old, 1).await.unwrap().unwrap();
        for (from, to) in cluster
            .pairs()
            .filter(|it| it.0 != behind && it.1 != behind)
        {
            world.cut_one_way(cluster.machine(from), cluster.machine(to));
        }
        assert_eq!(cluster.working_leader(1).await, behind);
        world.heal_all();
        cluster.settle().await;
        cluster.check_topics();
    });
}
