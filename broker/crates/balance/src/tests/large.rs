//! The balancer on 30 brokers. `CORELOG_TEST_PARTITIONS` sets the size, and `--nocapture` shows how
//! long planning takes.

use std::time::{Duration, Instant};

use corelog_metadata::BalanceRule;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fixture::{Fixture, MINUTE};
use super::id;
use crate::Round;

const RACKS: [&str; 3] = ["a", "b", "c"];
const BROKERS_PER_RACK: i32 = 10;
const SHARDS: u16 = 16;

#[test]
fn a_large_cluster_drains_fills_and_replaces_a_broker() {
    let partitions = std::env::var("CORELOG_TEST_PARTITIONS").map_or(600, |it| it.parse().unwrap());
    for per_topic in [1, 100, partitions] {
        println!("{partitions} partitions, {per_topic} in each topic:");
        let mut cluster = draw(partitions / per_topic, per_topic);
        timed_round("an even cluster", &mut cluster, Duration::ZERO);
        timed_round("uneven traffic", &mut cluster, MINUTE * 5);

        let targets = timed("a drain", || cluster.drain(1).unwrap());
        assert_eq!(targets.len(), cluster.replica_counts()[0]);

        cluster.add_broker(RACKS[0], SHARDS);
        let round = timed_round("a new broker", &mut cluster, MINUTE * 5);
        let copies = round.moves.iter();
        let copies = Vec::from_iter(copies.filter(|it| it.rule == BalanceRule::Counts));
        assert!(copies.iter().any(|it| it.to.contains(&id(31))));
        assert!(!round.deferred.is_empty());

        cluster.fence(1);
        let round = timed_round("a dead broker", &mut cluster, MINUTE * 15);
        assert_eq!(round.moves[0].rule, BalanceRule::Dead);
    }
}

/// Each partition has a replica in each rack, and one in a hundred is busy.
fn draw(topics: usize, per_topic: usize) -> Fixture {
    let random = &mut StdRng::seed_from_u64(0);
    let mut cluster = Fixture::new(&RACKS.repeat(BROKERS_PER_RACK as usize), SHARDS);
    let brokers = cluster.image.brokers.len() as i32;
    let mut replicas = (0..).map(|first| [0, 1, 2].map(|it| (first + it) % brokers + 1));
    for _ in 0..topics {
        for partition in cluster.create(&Vec::from_iter(replicas.by_ref().take(per_topic)), 0) {
            cluster.sizes.insert(partition, random.random_range(1..50));
            if random.random_bool(0.01) {
                let traffic = random.random_range(0..10_000_000);
                cluster.traffic.insert(partition, traffic);
            }
        }
    }
    cluster
}

/// Starts none of the moves.
fn timed_round(what: &str, cluster: &mut Fixture, after: Duration) -> Round {
    let (measurements, inputs) = (cluster.measure_after(after), cluster.inputs());
    let round = timed(what, || cluster.balancer.round(&inputs, measurements));
    println!("    {} moves", round.moves.len() + round.deferred.len());
    round
}

#[expect(clippy::disallowed_methods, reason = "the time is only printed")]
fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = work();
    println!("  {what}: {} ms", began.elapsed().as_millis());
    result
}
