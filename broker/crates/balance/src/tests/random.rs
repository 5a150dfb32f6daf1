//! The balancer on random clusters. The checks share no code with the planner.

use std::collections::BTreeSet;
use std::time::Duration;

use corelog_metadata::{BalanceRule, MetadataImage};
use corelog_protocol::BrokerId;
use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::fixture::{DISK_BYTES, Fixture, MINUTE};
use super::id;
use crate::canary::Canary;
use crate::copies::copying;
use crate::urgency::Urgency;
use crate::{Move, Round, TopicPartition, copies_under_way};

const LOW: u64 = DISK_BYTES * 70 / 100;
const HIGH: u64 = DISK_BYTES * 80 / 100;
const ROUNDS_MAX: usize = 200;

macro_rules! ensure {
    ($holds:expr, $($words:tt)+) => {
        if !$holds {
            return Err(format!($($words)+));
        }
    };
}

#[test]
fn a_random_cluster_comes_to_rest_and_keeps_the_rules() {
    let mut rules = BTreeSet::new();
    for seed in seeds(60) {
        rules.extend(run(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault}")));
    }
    let is_replay = std::env::var_os("CORELOG_TEST_SEEDS").is_some();
    assert!(
        is_replay || rules.len() == BalanceRule::ALL.len(),
        "{rules:?}"
    );
}

#[test]
fn the_canaries_are_caught() {
    for (canary, words) in [
        (Canary::MovesUnderWayNotCounted, "a second round moves"),
        (Canary::PinIgnored, "is pinned"),
    ] {
        canary.assert_is_caught(60, run, |it| it.contains(words));
    }
}

/// Returns the rules that moved something.
fn run(seed: u64) -> Result<BTreeSet<BalanceRule>, String> {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut cluster = draw(random);
    let mut rules = BTreeSet::new();
    for _ in 0..ROUNDS_MAX {
        let (before, is_idle) = (
            cluster.image.clone(),
            copies_under_way(&cluster.image).is_empty(),
        );
        let time = *[MINUTE, MINUTE * 60].choose(random).unwrap();
        // Copies make progress, however many rounds they take.
        cluster.copied = corelog_protocol::Offset::new(cluster.copied.get() + 1);
        let mut round = cluster.round_after(time);
        for it in &round.moves {
            check_move(&cluster, &before, it).map_err(|why| format!("{it:?}: {why}"))?;
            rules.insert(it.rule);
        }
        // The round after a cancellation plans that partition anew.
        let has_cancelled = round.moves.iter().any(|it| it.cancelled_because.is_some());
        if round.deferred.is_empty() && !has_cancelled {
            let again = cluster.round_after(Duration::ZERO).moves;
            ensure!(again.is_empty(), "a second round moves {again:?}");
        }
        if is_idle && round.moves.is_empty() && round.waiting.is_none() && time > MINUTE {
            return check_rest(&cluster, &round).map(|()| rules);
        }
        for id in cluster.partitions() {
            if random.random_bool(0.7) {
                cluster.complete_one(id);
            }
        }
        if random.random_bool(0.5) {
            for it in cluster.resume(&mut round) {
                check_move(&cluster, &before, &it).map_err(|why| format!("{it:?}: {why}"))?;
            }
        }
    }
    Err("the cluster does not come to rest".to_owned())
}

fn draw(random: &mut StdRng) -> Fixture {
    let racks = *[&[""][..], &[""], &["a", "b"], &["a", "b", "c", "d"]]
        .choose(random)
        .unwrap();
    let brokers = random.random_range(3..9);
    let mut cluster = Fixture::new(&[], 1);
    // Many racks have one broker.
    cluster.config.balance_dead_racks_enable = true;
    for _ in 0..brokers {
        cluster.add_broker(
            racks.choose(random).unwrap(),
            *[1, 2, 2, 4].choose(random).unwrap(),
        );
    }
    // The last brokers are new.
    let mut old = Vec::from_iter(1..=random.random_range(3..=brokers));
    for _ in 0..random.random_range(1..5) {
        let factor = *[1, 2, 3, 3].choose(random).unwrap();
        let partitions = (0..random.random_range(1..13)).map(|_| {
            old.shuffle(random);
            old[..factor].to_vec()
        });
        for partition in cluster.create(&Vec::from_iter(partitions), 0) {
            let [size, traffic] = [(); 2].map(|()| *[0, 1, 1, 30].choose(random).unwrap());
            cluster
                .sizes
                .insert(partition, size * random.random_range(0..2_000));
            cluster
                .traffic
                .insert(partition, traffic * random.random_range(0..100_000));
            if random.random_bool(0.1) {
                cluster.pin(&[partition]);
            }
        }
    }
    for broker in 1..=brokers {
        if random.random_bool(0.3) {
            let used = random.random_range(DISK_BYTES * 6 / 10..DISK_BYTES * 9 / 10);
            let other = used.saturating_sub(cluster.used_bytes(id(broker)));
            cluster.other_bytes.insert(id(broker), other);
        }
    }
    let broker = random.random_range(1..=brokers);
    match random.random_range(0..6) {
        0 | 1 => cluster.fence(broker),
        2 => cluster.avoided.push(id(broker)),
        3 => cluster.set_drain(broker, true, false),
        _ => {}
    }
    cluster
}

fn takes(cluster: &Fixture, broker: BrokerId) -> bool {
    let registered = &cluster.image.brokers[&broker];
    !registered.fenced && !registered.draining && !cluster.avoided.contains(&broker)
}

fn racks(cluster: &Fixture, brokers: &[BrokerId]) -> usize {
    let rack = |it: &BrokerId| cluster.image.brokers[it].rack.as_deref().ok_or(*it);
    BTreeSet::from_iter(brokers.iter().map(rack)).len()
}

/// No partition here can spare two replicas.
fn needs_another_rack(cluster: &Fixture, before: &[BrokerId], after: &[BrokerId]) -> bool {
    let rack = |it: &BrokerId| cluster.image.brokers[it].rack.as_deref().ok_or(*it);
    after.iter().any(|broker| {
        let count = |all: &[BrokerId]| all.iter().filter(|it| rack(it) == rack(broker)).count();
        count(before) < 2 && count(after) >= 2
    })
}

fn check_move(cluster: &Fixture, before: &MetadataImage, it: &Move) -> Result<(), String> {
    let (_, was) = before.partition(it.id.topic_id, it.id.partition).unwrap();
    let is_repair = it.rule == BalanceRule::Dead;
    ensure!(was.leader.is_some(), "it has no leader");
    if it.cancelled_because.is_some() {
        ensure!(was.origin().eq(it.to.iter().copied()), "it is not restored");
        return Ok(());
    }
    let mut leaving = it.from.iter().filter(|broker| !it.to.contains(broker));
    let moves_a_replacement = it.rule == BalanceRule::Racks
        && was.departs_from_pin()
        && leaving.all(|it| !was.placement.original_order.contains(it));
    ensure!(
        is_repair || moves_a_replacement || !was.placement.is_pinned,
        "it is pinned"
    );
    ensure!(
        it.rule != BalanceRule::Counts || !needs_another_rack(cluster, &it.from, &it.to),
        "the loss of another rack would stop it"
    );
    ensure!(
        BTreeSet::from_iter(&it.to).len() == was.replication_factor(),
        "the factor changes"
    );
    ensure!(
        is_repair || racks(cluster, &it.to) >= racks(cluster, &it.from),
        "a rack is lost"
    );
    for &new in it.to.iter().filter(|broker| !it.from.contains(broker)) {
        ensure!(takes(cluster, new), "broker {new} must get nothing");
        let urgency = |id| Urgency::of_copy(&cluster.image, id, new);
        let is_rival = |id: &TopicPartition| {
            let state = cluster.state(*id);
            let is_copied = state.leader.is_some() && copying(state).any(|it| it == new);
            is_copied && cluster.sizes[id] > 0 && urgency(*id) <= urgency(it.id)
        };
        ensure!(
            cluster.partitions().into_iter().filter(is_rival).count() <= 4,
            "broker {new} copies too many"
        );
        let arriving = cluster.partitions().into_iter();
        let arriving = arriving.filter(|id| cluster.state(*id).adding.contains(&new));
        let arriving = Vec::from_iter(arriving);
        let has_repair =
            |id: &TopicPartition| cluster.state(*id).placement.moved_by == Some(BalanceRule::Dead);
        let limit = if arriving.iter().any(has_repair) {
            HIGH
        } else {
            LOW
        };
        let peak =
            cluster.used_bytes(new) + arriving.iter().map(|id| cluster.sizes[id]).sum::<u64>();
        ensure!(peak <= limit, "broker {new} is filled to {peak}");
    }
    Ok(())
}

/// No single move could mend a rule, and what is broken has a remedy.
fn check_rest(cluster: &Fixture, round: &Round) -> Result<(), String> {
    let image = &cluster.image;
    let is_reported = |rule| round.unmet.iter().any(|it| it.rule == rule);
    for &broker in image.brokers.keys().filter(|it| image.is_live(**it)) {
        let is_full = cluster.used_bytes(broker) > HIGH;
        ensure!(
            !is_full || is_reported(BalanceRule::Full),
            "broker {broker} is full unreported"
        );
    }
    for partition in cluster.partitions() {
        let (state, size) = (cluster.state(partition), cluster.sizes[&partition]);
        let is_whole = state.replicas.iter().all(|it| image.is_live(*it));
        ensure!(
            is_whole || is_reported(BalanceRule::Dead),
            "{state:?} is short unreported"
        );
        let counts = |broker: BrokerId| {
            let topic = &image.topic_by_id(partition.topic_id).unwrap().partitions;
            let of_topic = topic
                .iter()
                .filter(|it| it.replicas.contains(&broker))
                .count();
            (of_topic as i64, image.load_of(broker).replicas as i64)
        };
        let takers = image.brokers.keys().copied();
        for to in takers.filter(|it| takes(cluster, *it) && !state.replicas.contains(it)) {
            let filled = cluster.used_bytes(to) + size;
            ensure!(
                is_whole || state.leader.is_none() || filled > HIGH,
                "{to} could mend {state:?}"
            );
            for &from in state.replicas.iter().filter(|_| is_whole) {
                let after = state
                    .replicas
                    .iter()
                    .map(|it| if *it == from { to } else { *it });
                let after = Vec::from_iter(after);
                let gained = racks(cluster, &after).cmp(&racks(cluster, &state.replicas));
                let gap = (counts(from).0 - counts(to).0, counts(from).1 - counts(to).1);
                let rule = match gained {
                    _ if gained.is_lt() => continue,
                    _ if gained.is_gt() => BalanceRule::Racks,
                    _ if cluster.used_bytes(from) > HIGH && size > 0 => BalanceRule::Full,
                    _ if needs_another_rack(cluster, &state.replicas, &after) => continue,
                    _ if takes(cluster, from) && gap > (1, 1) => BalanceRule::Counts,
                    _ => continue,
                };
                let is_blocked = state.placement.is_pinned || filled > LOW;
                ensure!(
                    is_blocked && (is_reported(rule) || is_reported(BalanceRule::Racks)),
                    "{rule:?} could move {state:?} from {from} to {to}"
                );
            }
        }
    }
    check_leaders(cluster)
}

/// Measured traffic only approaches the true one, so this allows a tenth more.
fn check_leaders(cluster: &Fixture) -> Result<(), String> {
    let weight = |id: &TopicPartition| cluster.traffic[id].max(10_000) as f64;
    let cores = |broker: BrokerId| f64::from(cluster.image.brokers[&broker].shards);
    let partitions = cluster.partitions();
    let led = |broker: BrokerId| -> f64 {
        let led = partitions
            .iter()
            .filter(|it| cluster.state(**it).replicas[0] == broker);
        led.map(weight).sum()
    };
    let takers = cluster
        .image
        .brokers
        .keys()
        .copied()
        .filter(|it| takes(cluster, *it));
    let mean = takers.clone().map(led).sum::<f64>() / takers.map(cores).sum::<f64>();
    for partition in &partitions {
        let state = cluster.state(*partition);
        let (leader, is_whole) = (
            state.replicas[0],
            state.in_sync_replicas.len() == state.replicas.len(),
        );
        let load = led(leader) / cores(leader) / 1.1;
        if is_whole && !state.placement.is_pinned && takes(cluster, leader) && load > mean * 1.2 {
            for &other in state.replicas[1..].iter().filter(|it| takes(cluster, **it)) {
                let after = (led(other) + weight(partition)) / cores(other);
                ensure!(
                    after.total_cmp(&load).is_ge(),
                    "broker {other} could lead {state:?}"
                );
            }
        }
    }
    Ok(())
}
