//! Placement on disks that fill: growth, moves under way, racks that are down, and full clusters.

use std::collections::BTreeMap;

use corelog_metadata::BalanceRule;
use corelog_protocol::BrokerId;

use super::fixture::{Fixture, MINUTE};
use super::rules::{ROTATED, assert_unmet};
use super::{id, ids};
use crate::measurements::growth_of_new_log;
use crate::{Evacuation, EvacuationPlan, Move, NewPartitions, Placer, TopicPartition, Unplaced};

/// One per cent of a disk.
pub(super) const GIB: u64 = 1 << 30;

/// Its topics get `configs`, and segments of 1 GiB.
pub(super) fn cluster(racks: &[&str], configs: &[(&'static str, &'static str)]) -> Fixture {
    let mut cluster = Fixture::new(racks, 1);
    (cluster.disk_bytes, cluster.topic_configs) = (100 * GIB, configs.into());
    cluster
}

fn start(cluster: &mut Fixture, id: TopicPartition, to: &[i32]) {
    cluster.start(&Move {
        id,
        from: cluster.state(id).replicas.clone(),
        to: ids(to).into(),
        rule: BalanceRule::Full,
        cancelled_because: None,
    });
}

#[track_caller]
fn assert_no_room(drained: Result<Vec<BrokerId>, Unplaced>, words: &str) {
    let Err(Unplaced::NoRoom(figures)) = drained else {
        panic!("{drained:?}")
    };
    assert!(figures.to_string().contains(words), "{figures}");
}

#[test]
fn a_drain_counts_growth_up_to_the_local_retention_and_a_segment() {
    let tiered = [
        ("remote.storage.enable", "true"),
        ("local.retention.bytes", "45GiB"),
    ];
    for configs in [&[("retention.bytes", "45GiB")][..], &tiered] {
        let mut cluster = cluster(&[""; 2], configs);
        cluster.create(&[[1], [2]], GIB);
        cluster.measure_after(MINUTE);
        assert_no_room(cluster.drain(1), "grow to 92.0 GiB");
        cluster.measure_after(MINUTE * 10);
        assert_eq!(cluster.drain(1), Ok(ids(&[2])), "the topic is idle");
    }
}

#[test]
fn a_log_may_exceed_its_retention_by_a_segment_and_a_batch() {
    let configs = [
        ("retention.bytes", "10MiB"),
        ("segment.bytes", "4MiB"),
        ("max.message.bytes", "2MiB"),
    ];
    let configs = BTreeMap::from(configs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let cluster = cluster(&[""], &[]);
    let config = cluster.image.topic_defaults().with_explicit(&configs);
    assert_eq!(growth_of_new_log(&config.unwrap()), 16 << 20);
}

#[test]
fn a_rate_counts_for_the_retention_time_once_it_has_lasted() {
    let mut cluster = cluster(&[""; 2], &[("retention.ms", "16h")]);
    let partitions = cluster.create(&[[1], [2]], 0);
    cluster.grow(&partitions, GIB / 20, MINUTE);
    assert_eq!(cluster.drain(1), Ok(ids(&[2])));
    cluster.grow(&partitions, GIB, MINUTE * 20);
    assert_no_room(cluster.drain(1), "grow to 98.0 GiB");
}

#[test]
fn growth_that_no_disk_could_hold_forbids_nothing_and_moves_no_replica_twice() {
    for config in [
        ("retention.ms", "-1"),
        ("retention.ms", "7d"),
        ("retention.bytes", "40GiB"),
    ] {
        let mut cluster = cluster(&[""; 2], &[config]);
        let partitions = cluster.create(&[[1]; 8], 0);
        cluster.grow(&partitions, 11 * GIB, MINUTE * 200);
        assert!(cluster.drain(1).is_ok());
        let (moves, _) = cluster.settle();
        assert!(cluster.used_bytes(id(1)) < 70 * GIB, "{config:?}");
        assert!(moves.iter().all(|it| it.to[..] == [id(2)]), "{moves:?}");
    }
}

#[test]
fn a_command_counts_the_moves_that_began_after_the_reports() {
    let mut cluster = cluster(&[""; 3], &[]);
    let partitions = cluster.create(&[[1], [2]], 50 * GIB);
    cluster.measure_after(MINUTE);
    assert_eq!(cluster.drain(2), Ok(ids(&[3])));
    start(&mut cluster, partitions[0], &[3]);
    assert_no_room(cluster.drain(2), "100.0 GiB (101 %)");
}

#[test]
fn a_broker_gets_all_or_none_of_the_replicas_that_an_operator_names() {
    let mut cluster = cluster(&[""; 3], &[]);
    let partitions = cluster.create(&[[1]; 3], 30 * GIB);
    cluster.other_bytes.insert(id(2), 40 * GIB);
    cluster.measure_after(MINUTE);
    let (inputs, takers) = (cluster.placer_inputs(), ids(&[2, 2, 3]));
    let targets = BTreeMap::from_iter(partitions.iter().copied().zip(takers.chunks(1)));
    let refusals = Placer::new(&cluster.image, &inputs).refusals(&targets);
    assert_eq!(Vec::from_iter(refusals.into_keys()), partitions[..2]);
}

#[test]
fn small_partitions_move_on_a_large_disk_that_is_nearly_full() {
    let mut cluster = cluster(&[""; 2], &[]);
    cluster.create(&[[1]], 1 << 20);
    cluster.topic_configs.push(("retention.bytes", "1GiB"));
    cluster.create(&[[2]], 0);
    cluster.other_bytes.insert(id(2), 93 * GIB);
    cluster.measure_after(MINUTE);
    assert_eq!(cluster.drain(1), Ok(ids(&[2])));
}

#[test]
fn new_partitions_go_where_their_retention_fits_and_an_unknown_disk_gets_its_share() {
    let mut cluster = cluster(&[""; 3], &[]);
    cluster.other_bytes.insert(id(1), 65 * GIB);
    cluster.false_reports.insert(id(3), None);
    cluster.measure_after(MINUTE);
    let inputs = cluster.placer_inputs();
    for (retention, counts) in [
        ("9GiB", [1, 3, 2]),
        ("17GiB", [0, 3, 3]),
        ("1TiB", [2; 3]),
        ("-1", [2; 3]),
    ] {
        let configs = BTreeMap::from([("retention.bytes".to_owned(), retention.to_owned())]);
        let config = &cluster
            .image
            .topic_defaults()
            .with_explicit(&configs)
            .unwrap();
        let new = NewPartitions {
            topic: "new",
            config,
            existing: &[],
            count: 6,
            factor: 1,
            assignment: None,
        };
        let placed = Placer::new(&cluster.image, &inputs).create(&new).unwrap();
        let count = |broker| placed.iter().filter(|it| it[0] == id(broker)).count();
        assert_eq!([1, 2, 3].map(count), counts, "{retention}");
    }
}

#[test]
fn no_limit_allows_a_copy_that_its_broker_would_stop() {
    let mut cluster = cluster(&[""; 2], &[]);
    cluster.config.balance_disk_high_percent = 100;
    cluster.create(&[[1]], 1 << 20);
    cluster.other_bytes.insert(id(2), 99 * GIB);
    cluster.measure_after(MINUTE);
    assert_no_room(cluster.drain(1), "filled to 98 %");
}

#[test]
fn a_drain_is_refused_rather_than_cost_a_rack_for_lack_of_room() {
    let mut cluster = cluster(&["a", "b", "a", "b"], &[]);
    cluster.create(&[[1, 2]], 20 * GIB);
    cluster.other_bytes.insert(id(4), 80 * GIB);
    cluster.measure_after(MINUTE);
    assert_no_room(cluster.drain(2), "share a rack");
}

#[test]
fn a_drain_that_was_planned_ahead_is_planned_again_after_another_move() {
    let mut cluster = cluster(&[""; 3], &[]);
    let partitions = cluster.create(&[[1], [2]], 50 * GIB);
    cluster.measure_after(MINUTE);
    let (mut inputs, drain) = (cluster.placer_inputs(), Evacuation::Drain(id(2)));
    inputs.plan = Some(EvacuationPlan::new(cluster.inputs().image, &inputs, drain).into());
    let taker = |it: &Fixture| Placer::new(&it.image, &inputs).evacuate(drain)[&partitions[1]];
    assert_eq!(taker(&cluster), Ok(id(3)));
    start(&mut cluster, partitions[0], &[3]);
    assert!(taker(&cluster).is_err());
}

/// Each broker has four replicas that grow to 20 GiB, and rack c has been down for 20 minutes.
fn without_rack_c() -> Fixture {
    let mut cluster = cluster(&["a", "b", "c"].repeat(2), &[("retention.bytes", "19GiB")]);
    let partitions = cluster.create(&[[1, 2, 3], [4, 5, 6]].repeat(4), 0);
    cluster.fence(3);
    cluster.fence(6);
    cluster.grow(&partitions, 10 * GIB, MINUTE * 20);
    cluster
}

#[test]
fn a_whole_rack_is_replaced_only_on_request_and_as_far_as_its_growth_fits() {
    let mut cluster = without_rack_c();
    cluster.disk_bytes *= 2;
    let round = cluster.round_after(MINUTE);
    assert!(round.moves.is_empty() && round.dead.is_empty());
    assert_unmet(
        &round,
        BalanceRule::Dead,
        "rack c",
        "balance.dead.racks.enable",
    );

    cluster.config.balance_dead_racks_enable = true;
    cluster.disk_bytes /= 2;
    let round = cluster.round_after(MINUTE);
    assert_eq!(round.moves, []);
    assert_unmet(&round, BalanceRule::Dead, "outgrow", "add a broker");

    cluster.disk_bytes *= 2;
    cluster.settle();
    assert_eq!(cluster.replica_counts(), [6, 6, 0, 6, 6, 0]);
}

#[test]
fn the_first_broker_of_a_rack_that_returns_does_not_make_the_others_dead_at_once() {
    let mut cluster = without_rack_c();
    cluster.restart(3);
    assert_eq!(cluster.round_after(MINUTE * 4).dead, []);
    assert_eq!(cluster.round_after(MINUTE).dead, [id(6)]);
}

/// Three full and demoted brokers, of which only each partition's leader is in sync.
fn full_beside_empty(empty: usize, min_in_sync: &'static str) -> Fixture {
    let mut cluster = cluster(
        &vec![""; 3 + empty],
        &[("min.insync.replicas", min_in_sync)],
    );
    for partition in cluster.create(&ROTATED.repeat(2), 100 * GIB / 6) {
        cluster.change(partition, |it| it.in_sync_replicas.truncate(1));
    }
    cluster.avoided = ids(&[1, 2, 3]);
    cluster
}

/// No replica on a full disk catches up, and a move ends only with `min_in_sync` that have.
fn assert_is_relieved(mut cluster: Fixture, min_in_sync: usize) {
    let has_room = |cluster: &Fixture, broker| cluster.used_bytes(broker) <= 90 * GIB;
    for _ in 0..4 {
        cluster.round_after(MINUTE);
        for partition in cluster.partitions() {
            let state = cluster.state(partition);
            let is_in_sync =
                |it: &BrokerId| state.in_sync_replicas.contains(it) || has_room(&cluster, *it);
            let in_sync = Vec::from_iter(state.target().filter(is_in_sync));
            if in_sync.len() >= min_in_sync {
                cluster.complete_one(partition);
                cluster.change(partition, |it| {
                    (it.leader, it.in_sync_replicas) = (Some(in_sync[0]), in_sync.into())
                });
            }
        }
    }
    assert!(
        cluster
            .image
            .brokers
            .keys()
            .all(|it| has_room(&cluster, *it)),
        "{:?}",
        cluster.replica_counts()
    );
}

#[test]
fn empty_brokers_relieve_a_cluster_whose_disks_are_all_full() {
    for (empty, min_in_sync) in [(1, "1"), (1, "2"), (3, "2"), (2, "3"), (3, "3")] {
        assert_is_relieved(
            full_beside_empty(empty, min_in_sync),
            min_in_sync.parse().unwrap(),
        );
    }
}

#[test]
fn an_unproven_election_keeps_replicas_on_their_full_disks_only_if_they_can_catch_up() {
    let after_log_comparison = |mut cluster: Fixture| {
        for partition in cluster.partitions() {
            cluster.change(partition, |it| {
                it.log_comparison_epoch = Some(it.leader_epoch)
            });
        }
        cluster
    };
    assert_is_relieved(after_log_comparison(full_beside_empty(3, "2")), 2);

    let mut cluster = cluster(&[""; 6], &[]);
    for partition in cluster.create(&ROTATED.repeat(2), 85 * GIB / 6) {
        cluster.change(partition, |it| it.in_sync_replicas.truncate(2));
    }
    assert!(
        after_log_comparison(cluster)
            .round_after(MINUTE)
            .moves
            .is_empty()
    );
}

#[test]
fn a_full_disk_keeps_a_replica_that_would_go_to_quarantine_if_others_free_enough() {
    let mut cluster = cluster(&[""; 6], &[]);
    let behind = cluster.create(&[[2, 3, 1]], 30 * GIB)[0];
    cluster.change(behind, |it| {
        it.in_sync_replicas.truncate(2);
        it.log_comparison_epoch = Some(it.leader_epoch);
    });
    cluster.create(&[[1]; 7], 10 * GIB);
    assert!(!cluster.round_after(MINUTE).moves.is_empty());
    assert!(!cluster.state(behind).is_reassigning());
}

#[test]
fn a_move_whose_remaining_replicas_have_filled_up_is_amended() {
    for empty in [1, 3] {
        let mut cluster = full_beside_empty(empty, "2");
        for (partition, [_, second, third]) in cluster.partitions().into_iter().zip(ROTATED) {
            start(&mut cluster, partition, &[second, third, 4]);
        }
        let others = cluster.partitions().split_off(3);
        cluster.pin(&others);
        assert_is_relieved(cluster, 2);
    }
}
