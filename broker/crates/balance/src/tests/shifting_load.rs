//! Leaders follow lasting changes of the load, and no others.

use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::fixture::{Fixture, MINUTE};
use super::rules::ROTATED;

const WEEK: usize = 7 * 24;

/// Runs a round after each of these `hours`, and returns the number of moves.
fn run(cluster: &mut Fixture, hours: usize) -> usize {
    let moves = (0..hours).map(|_| {
        let moves = cluster.round_after(MINUTE * 60).moves.len();
        cluster.complete();
        moves
    });
    moves.sum()
}

#[test]
fn leaders_come_to_rest_under_a_load_that_shifts_by_the_hour() {
    for seed in seeds(3) {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut cluster = Fixture::new(&[""; 3], random.random_range(1..4));
        let partitions = cluster.create(&ROTATED.repeat(random.random_range(2..6)), 1_000);
        let period: usize = *[2, 3, 8, 24].choose(random).unwrap();
        let peaks = Vec::from_iter(partitions.iter().map(|it| {
            (
                *it,
                random.random_range(0..period),
                random.random_range(1..10_000_000_u64),
            )
        }));
        let moves = Vec::from_iter((0..4 * WEEK).map(|hour| {
            for &(partition, peak, rate) in &peaks {
                let rate = if hour % period == peak {
                    rate
                } else {
                    rate / 50
                };
                cluster.traffic.insert(partition, rate);
            }
            run(&mut cluster, 1)
        }));
        let by_week = Vec::from_iter(moves.chunks(WEEK).map(|it| it.iter().sum::<usize>()));
        assert_eq!(by_week[3], 0, "seed {seed}: {by_week:?}");
    }
}

#[test]
fn a_lasting_change_moves_leaders_but_a_short_or_past_one_does_not() {
    let mut cluster = Fixture::new(&[""; 3], 1);
    let partitions = cluster.create(&ROTATED.repeat(4), 1_000);
    let load_broker_1 = |cluster: &mut Fixture, times: u64| {
        for (at, it) in partitions.iter().enumerate() {
            cluster
                .traffic
                .insert(*it, 1_000_000 * if at % 3 == 0 { times } else { 1 });
        }
    };
    load_broker_1(&mut cluster, 1);
    assert_eq!(run(&mut cluster, WEEK), 0);
    load_broker_1(&mut cluster, 5);
    assert_eq!(run(&mut cluster, 3), 0);
    // The rule is not applied during this day, nor until the load is even again.
    cluster.measure_after(MINUTE * 60 * 24);
    load_broker_1(&mut cluster, 1);
    for _ in 0..6 {
        cluster.measure_after(MINUTE * 10);
    }
    assert_eq!(run(&mut cluster, 1), 0);
    load_broker_1(&mut cluster, 5);
    assert_ne!(run(&mut cluster, 1), 0);
}

#[test]
fn noise_does_not_pass_the_fourth_of_four_busy_partitions_around() {
    for seed in seeds(3) {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut cluster = Fixture::new(&[""; 3], 1);
        let partitions = cluster.create(&ROTATED.repeat(2)[..4], 1_000);
        for _ in 0..24 {
            for it in &partitions {
                cluster
                    .traffic
                    .insert(*it, random.random_range(950_000..1_050_000));
            }
            assert_eq!(run(&mut cluster, 1), 0, "seed {seed}");
        }
    }
}
