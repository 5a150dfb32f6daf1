//! Each rule of the controller, and each fault that it must answer.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_config::ConfigLayers;
use corelog_metadata::{
    BalanceRule, BrokerDemotion, DemotionCause, DiskSpace, LoadReport, MetadataRecord, ReplicaLoad,
    SettingsOwner, shard_of,
};
use corelog_protocol::{Offset, PartitionIndex};

use super::fixture::{DISK_BYTES, Fixture, MINUTE};
use super::{id, ids};
use crate::{Balancer, Round, TopicPartition};

pub(super) const ROTATED: [[i32; 3]; 3] = [[1, 2, 3], [2, 3, 1], [3, 1, 2]];

/// `brokers` without racks, and twelve partitions on the first three.
fn on_three_of(brokers: usize) -> (Fixture, Vec<TopicPartition>) {
    let mut cluster = Fixture::new(&vec![""; brokers], 1);
    let partitions = cluster.create(&ROTATED.repeat(4), 1_000);
    (cluster, partitions)
}

/// Four brokers, of which the third has been fenced for 14 minutes. The other rules wait for it.
fn with_a_dying_broker() -> (Fixture, Vec<TopicPartition>) {
    let (mut cluster, partitions) = on_three_of(4);
    cluster.fence(3);
    assert_eq!(cluster.round_after(MINUTE * 14).moves, []);
    (cluster, partitions)
}

#[track_caller]
pub(super) fn assert_unmet(round: &Round, rule: BalanceRule, what: &str, remedy: &str) {
    let mut unmet = round.unmet.iter();
    let is_found =
        unmet.any(|it| it.rule == rule && it.what.contains(what) && it.remedy.contains(remedy));
    assert!(is_found, "{:#?}", round.unmet);
}

#[test]
fn a_new_broker_gets_its_share_of_replicas_and_leaders_by_the_fewest_copies() {
    let (mut cluster, partitions) = on_three_of(3);
    assert_eq!(cluster.stable_round().moves, []);
    cluster.add_broker("", 1);
    let early = cluster.round_after(MINUTE * 4);
    assert!(early.moves.is_empty() && early.waiting.unwrap().contains("broker 4"));

    let mut copied = Vec::new();
    for (pause, count, is_limited) in [(60, 4, true), (1, 4, true), (1, 1, false)] {
        let round = cluster.round_after(Duration::from_secs(pause));
        let copies = round
            .moves
            .iter()
            .filter(|it| it.rule == BalanceRule::Counts);
        assert_eq!(
            (copies.clone().count(), !round.deferred.is_empty()),
            (count, is_limited)
        );
        copied.extend(copies.map(|it| it.id));
        cluster.complete();
    }
    assert_eq!(copied, partitions[..9], "the smallest");
    assert_eq!(cluster.replica_counts(), [9; 4]);
    assert_eq!(cluster.leader_counts(), [3; 4]);
    let (moves, last) = cluster.settle();
    assert_eq!((moves, last.unmet, last.waiting), (vec![], vec![], None));
}

#[test]
fn deferred_moves_start_without_a_new_plan_as_copies_complete() {
    let (mut cluster, _) = on_three_of(4);
    let mut round = cluster.stable_round();
    assert_eq!(cluster.resume(&mut round), []);
    for count in [4, 1, 0] {
        cluster.complete();
        assert_eq!(cluster.resume(&mut round).len(), count);
    }
    assert_eq!(cluster.replica_counts(), [9; 4]);
    assert_eq!(cluster.leader_counts(), [3; 4]);
}

#[test]
fn a_dead_broker_is_replaced_even_in_pinned_partitions_and_the_weakest_come_first() {
    let (mut cluster, partitions) = with_a_dying_broker();
    cluster.pin(&partitions);
    cluster.change(partitions[11], |it| it.in_sync_replicas.truncate(1));
    let round = cluster.round_after(MINUTE);
    let moved = Vec::from_iter(round.moves.iter().map(|it| it.id));
    assert_eq!(moved, [11, 0, 1, 2].map(|at| partitions[at]));
    assert_eq!(round.dead, [id(3)]);
    let first = &round.moves[0];
    assert_eq!(
        first.rule.reason(&first.from, &first.to),
        "replaces dead broker 3"
    );
    cluster.settle();
    assert_eq!(cluster.replica_counts(), [12, 12, 0, 12]);
}

#[test]
fn the_moves_for_a_broker_that_returns_are_cancelled() {
    let (mut cluster, partitions) = with_a_dying_broker();
    cluster.round_after(MINUTE);
    cluster.complete_one(partitions[0]);
    cluster.restart(3);
    let cancelled = cluster.round_after(MINUTE).moves;
    assert_eq!(cancelled.len(), 3);
    for it in cancelled {
        assert_eq!(it.cancelled_because.unwrap(), "broker 3 has returned");
    }
    assert_eq!(cluster.replica_counts(), [12, 12, 11, 1]);
    for at in 1..4 {
        let replicas = &cluster.state(partitions[at]).replicas;
        assert_eq!(replicas[..], ids(&ROTATED[at % 3]));
    }
}

#[test]
fn moves_that_have_lost_their_leader_do_not_keep_others_from_their_target() {
    let (mut cluster, replicated) = on_three_of(4);
    for stranded in cluster.create(&[[3]; 4], 1_000) {
        cluster.change(stranded, |it| {
            it.replicas.insert(0, id(4));
            it.adding.push(id(4));
            it.removing.push(id(3));
            it.placement.moved_by = Some(BalanceRule::Counts);
        });
    }
    cluster.fence(3);
    cluster.settle();
    for it in replicated {
        assert_eq!(cluster.state(it).in_sync_replicas.len(), 3);
    }
}

#[test]
fn a_partition_rests_only_after_a_move_that_the_controller_accepted() {
    let (mut cluster, partitions) = on_three_of(4);
    for it in partitions {
        cluster.change(it, |it| it.placement.moved_by = Some(BalanceRule::Counts));
    }
    cluster.round_after(Duration::ZERO);
    let measurements = cluster.measure_after(MINUTE * 60);
    let dropped = cluster
        .balancer
        .round(&cluster.inputs(), measurements)
        .moves;
    assert!(!dropped.is_empty());
    (cluster.balancer).observe_moves(&cluster.image, &dropped, cluster.now);
    let accepted = cluster.round_after(MINUTE).moves;
    assert_eq!(accepted, dropped);

    // The moves end before a round sees them, and the same ones are needed again.
    cluster.complete();
    for undone in &accepted {
        cluster.change(undone.id, |it| {
            it.replicas.clone_from(&undone.from);
            it.in_sync_replicas.clone_from(&undone.from);
            it.leader = undone.from.first().copied();
        });
    }
    let next = cluster.round_after(MINUTE).moves;
    assert!(!next.is_empty());
    assert!((next.iter()).all(|it| accepted.iter().all(|moved| moved.id != it.id)));
}

#[test]
fn a_new_controller_waits_anew_and_knows_the_moves_of_the_last() {
    let (mut cluster, _) = with_a_dying_broker();
    cluster.round_after(MINUTE);
    (cluster.balancer, cluster.now) = (Balancer::default(), Duration::ZERO);
    cluster.measurements = Default::default();
    assert_eq!(cluster.round_after(Duration::ZERO).dead, []);
    cluster.restart(3);
    cluster.round_after(MINUTE);
    assert_eq!(cluster.replica_counts(), [12, 12, 12, 0]);
}

#[test]
fn nobody_is_replaced_while_over_a_third_are_down() {
    let (mut cluster, _) = on_three_of(5);
    cluster.fence(2);
    cluster.fence(3);
    let round = cluster.round_after(MINUTE * 20);
    assert!(round.moves.is_empty() && round.dead.is_empty());
    assert_unmet(&round, BalanceRule::Dead, "2 of 5", "check the network");

    cluster.restart(2);
    cluster.settle();
    cluster.fence(2);
    cluster.settle();
    assert_eq!(
        cluster.replica_counts(),
        [12, 0, 0, 12, 12],
        "one after the other"
    );
}

#[test]
fn a_replica_that_cannot_be_replaced_stays_with_its_cause() {
    let mut cluster = Fixture::new(&[""; 4], 1);
    let partitions = cluster.create(&[&[3][..], &[1, 2, 3, 4], &[1, 2, 3], &[1, 3]], 10_000);
    cluster.change(partitions[3], |it| {
        it.replicas.push(id(2));
        it.adding.push(id(2));
    });
    cluster.other_bytes.insert(id(4), DISK_BYTES * 785 / 1_000);
    cluster.fence(3);
    let round = cluster.round_after(MINUTE * 15);
    assert_eq!(round.moves, []);
    for (what, remedy) in [
        ("no leader to copy from: t0-0", "--unclean"),
        ("no other broker can take them: t0-1", "add a broker"),
        ("beyond 80 %: t0-2", "enlarge"),
        ("under way: t0-3", "--cancel"),
    ] {
        assert_unmet(&round, BalanceRule::Dead, what, remedy);
    }
    cluster.other_bytes.insert(id(4), DISK_BYTES * 775 / 1_000);
    assert_eq!(cluster.round_after(MINUTE).moves[0].to[..], ids(&[1, 2, 4]));
}

#[test]
fn a_drain_does_not_pass_over_a_broker_that_has_joined_since_the_last_round() {
    let mut cluster = Fixture::new(&["a", "b", "c", "a"], 1);
    cluster.create(&[[1, 2, 3]], 1_000);
    cluster.round_after(MINUTE);
    cluster.add_broker("c", 1);
    assert_eq!(cluster.drain(3), Ok(ids(&[5])), "4 would cost a rack");
}

#[test]
fn a_drained_broker_is_never_dead() {
    let (mut cluster, _) = on_three_of(4);
    cluster.set_drain(3, true, false);
    cluster.fence(3);
    let (moves, round) = cluster.settle();
    assert_eq!(moves, []);
    assert_unmet(&round, BalanceRule::Dead, "drained", "undrain 3");
}

#[test]
fn a_partition_gains_a_rack_and_keeps_it_although_counts_are_uneven() {
    let mut cluster = Fixture::new(&["a", "a", "b", "c"], 1);
    let partitions = cluster.create(&ROTATED.repeat(2), 1_000);
    cluster.pin(&partitions[5..]);
    let (moves, round) = cluster.settle();
    let copies = moves.iter().filter(|it| it.rule != BalanceRule::Leaders);
    assert_eq!(
        Vec::from_iter(copies.map(|it| it.rule)),
        [BalanceRule::Racks; 5]
    );
    assert_eq!(cluster.replica_counts()[2..], [6, 5]);
    assert_unmet(&round, BalanceRule::Racks, "pinned: t0-5", "--balance");
}

#[test]
fn a_full_disk_gives_its_largest_replicas_that_fit_until_it_is_at_the_low_limit() {
    let mut cluster = Fixture::new(&[""; 2], 1);
    cluster.config.balance_copies_max = 1;
    let partitions = cluster.create(&[[1]; 5], 0);
    let sizes = [400_000, 60_000, 50_000, 40_000, 1_000];
    cluster.sizes.extend(partitions.iter().copied().zip(sizes));
    cluster.other_bytes = BTreeMap::from([(id(1), 249_000), (id(2), 400_000)]);
    assert_eq!(cluster.round_after(MINUTE).moves, [], "at the high limit");
    cluster.other_bytes.insert(id(1), 250_000);
    for moved in [&partitions[1..2], &partitions[2..3], &[]] {
        let moves = cluster.round_after(MINUTE / 2).moves;
        assert_eq!(Vec::from_iter(moves.iter().map(|it| it.id)), moved);
        assert!(moves.iter().all(|it| it.rule == BalanceRule::Full));
        cluster.complete();
    }
    cluster.other_bytes = BTreeMap::from([(id(1), 500_000), (id(2), 590_000)]);
    let round = cluster.round_after(MINUTE);
    assert_unmet(
        &round,
        BalanceRule::Full,
        "broker 1 stays above 80 %",
        "enlarge",
    );
}

#[test]
fn a_replica_that_has_left_a_full_disk_does_not_return_at_once() {
    let mut cluster = Fixture::new(&[""; 2], 1);
    cluster.create(&[[1], [2]], 1_000);
    let pinned = cluster.partitions()[1];
    cluster.pin(&[pinned]);
    cluster.other_bytes.insert(id(1), DISK_BYTES * 8 / 10);
    assert_eq!(cluster.round_after(MINUTE).moves[0].rule, BalanceRule::Full);
    cluster.complete();
    cluster.other_bytes.clear();
    assert_eq!(cluster.round_after(MINUTE * 59).moves, []);
    assert_eq!(
        cluster.round_after(MINUTE).moves[0].rule,
        BalanceRule::Counts
    );
}

#[test]
fn leaders_are_spread_by_traffic_and_then_rest() {
    let (mut cluster, partitions) = on_three_of(3);
    let led_by_1 = [0, 3, 6].map(|at| partitions[at]);
    cluster.traffic.extend(led_by_1.map(|it| (it, 5_000_000)));
    let moves = cluster.stable_round().moves;
    assert!(moves.iter().all(|it| it.rule == BalanceRule::Leaders));
    let mut leaders = led_by_1.map(|it| cluster.state(it).replicas[0]);
    leaders.sort_unstable();
    assert_eq!(leaders[..], ids(&[1, 2, 3]));

    // A single busy partition cannot be spread.
    cluster.complete();
    cluster.traffic.insert(moves[0].id, 500_000_000);
    let soon = cluster.round_after(MINUTE * 30).moves;
    assert!(
        soon.iter()
            .all(|it| moves.iter().all(|earlier| earlier.id != it.id))
    );
    let (_, round) = cluster.settle();
    assert_unmet(&round, BalanceRule::Leaders, "as busy", "more partitions");
}

#[test]
fn at_most_a_thousand_leaders_move_together() {
    let mut cluster = Fixture::new(&[""; 2], 1);
    for _ in 0..101 {
        cluster.create(&[[1, 2]; 20], 0);
    }
    let round = cluster.stable_round();
    assert_eq!((round.moves.len(), round.deferred.len()), (1_000, 10));
}

#[test]
fn a_busy_core_is_relieved_although_the_brokers_are_even() {
    let mut cluster = Fixture::new(&[""; 2], 2);
    // Each broker leads every other partition, and so all on one core.
    let partitions = cluster.create(&[[1, 2], [2, 1]].repeat(8), 1_000);
    cluster
        .traffic
        .extend(partitions.iter().map(|it| (*it, 1_000_000)));
    cluster.settle();
    let mut led = BTreeMap::<_, u32>::new();
    for it in partitions {
        let core = (
            cluster.state(it).leader,
            shard_of(it.topic_id, it.partition, None, 2),
        );
        *led.entry(core).or_default() += 1;
    }
    assert_eq!(Vec::from_iter(led.into_values()), [4; 4]);
}

#[test]
fn among_equal_brokers_the_one_with_the_quieter_core_takes_a_replica() {
    for busy in [2, 3] {
        let mut cluster = Fixture::new(&[""; 4], 2);
        let leaving = cluster.create(&[[1, 4]], 1_000)[0];
        let others = cluster.create(&[[2], [2], [3], [3]], 1_000);
        cluster.pin(&others);
        let shard = |it: &TopicPartition| shard_of(it.topic_id, it.partition, None, 2);
        // Both brokers have the same traffic, but only one on the core that matters.
        for it in others {
            let is_on_busy = cluster.state(it).leader == Some(id(busy));
            if is_on_busy == (shard(&it) == shard(&leaving)) {
                cluster.traffic.insert(it, 1_000_000);
            }
        }
        cluster.stable_round();
        assert_eq!(cluster.drain(4), Ok(ids(&[5 - busy])));
    }
}

#[test]
fn a_broker_that_is_slow_on_probation_or_of_unknown_load_gets_nothing() {
    fn report(used_bytes: u64, free_bytes: u64, size_bytes: u64) -> Option<LoadReport> {
        let replica = ReplicaLoad {
            partition: PartitionIndex::ZERO,
            size_bytes,
            log_end_offset: Offset::ZERO,
            traffic_bytes: u64::MAX,
        };
        Some(LoadReport {
            disk: Some(DiskSpace {
                used_bytes,
                free_bytes,
            }),
            topics: vec![(corelog_protocol::TopicId::ZERO, vec![replica])],
        })
    }
    let assert_gets_nothing = |mut cluster: Fixture| {
        cluster.settle();
        cluster.fence(3);
        let (moves, round) = cluster.settle();
        assert_eq!(moves, []);
        assert_eq!(cluster.replica_counts(), [12, 12, 12, 0]);
        round
    };
    let (mut on_probation, _) = on_three_of(4);
    on_probation.avoided.push(id(4));
    assert_gets_nothing(on_probation);

    let (mut slow, _) = on_three_of(4);
    let demotion = Some(BrokerDemotion {
        cause: DemotionCause::SlowDisk,
        reason: String::new(),
        probation_ms: 1,
    });
    slow.apply(MetadataRecord::BrokerDemoted {
        id: id(4),
        demotion,
    });
    assert_gets_nothing(slow);

    let absurd = [
        report(0, 0, 0),
        report(1, u64::MAX, 0),
        report(1, 1 << 30, u64::MAX),
    ];
    for report in [None, Some(LoadReport::default())]
        .into_iter()
        .chain(absurd)
    {
        let (mut cluster, _) = on_three_of(4);
        cluster.false_reports.insert(id(4), report);
        let round = assert_gets_nothing(cluster);
        assert_unmet(&round, BalanceRule::Counts, "missing or absurd", "df");
    }
}

#[test]
fn a_copy_that_stands_still_is_cancelled_and_its_target_rests() {
    let (mut cluster, _) = with_a_dying_broker();
    cluster.round_after(MINUTE);
    for offset in [1, 2, 3] {
        cluster.copied = Offset::new(offset);
        assert_eq!(cluster.round_after(MINUTE * 20).moves, [], "it is slow");
    }
    assert_eq!(cluster.round_after(MINUTE * 9).moves, []);
    let cancelled = cluster.round_after(MINUTE).moves;
    assert!(
        cancelled[0]
            .cancelled_because
            .as_ref()
            .unwrap()
            .contains("broker 4 stood still")
    );
    assert_eq!(cluster.replica_counts(), [12, 12, 12, 0]);
    let resting = cluster.round_after(MINUTE * 59);
    assert_eq!(resting.moves, []);
    assert_unmet(&resting, BalanceRule::Counts, "stood still", "in 60 s");
    assert_eq!(cluster.round_after(MINUTE).moves.len(), 4);
}

#[test]
fn a_rolling_restart_moves_nothing_even_in_an_uneven_cluster() {
    let (mut cluster, _) = on_three_of(4);
    for broker in 1..=4 {
        cluster.set_drain(broker, false, true);
        assert_eq!(cluster.round_after(MINUTE * 6).moves, []);
        cluster.fence(broker);
        assert_eq!(cluster.round_after(MINUTE * 14).moves, []);
        cluster.restart(broker);
        cluster.complete();
        assert_eq!(cluster.round_after(MINUTE * 4).moves, []);
    }
    // Between two rounds.
    cluster.restart(1);
    assert_eq!(cluster.round_after(MINUTE * 4).moves, []);
    assert_ne!(cluster.round_after(MINUTE).moves, []);
}

#[test]
fn an_upgraded_cluster_moves_nothing_until_it_is_asked_to() {
    let ask_dynamically = |cluster: &mut Fixture| {
        cluster.apply(MetadataRecord::SettingsChanged {
            owner: SettingsOwner::AllBrokers,
            settings: BTreeMap::from([("auto.balance.enable".to_owned(), "true".to_owned())]),
        });
    };
    let ask_in_the_file = |cluster: &mut Fixture| {
        let mut layers = ConfigLayers::new();
        layers.flag("auto.balance.enable", "true").unwrap();
        cluster.config = layers.build().unwrap();
    };
    for ask in [ask_dynamically as fn(&mut Fixture), ask_in_the_file] {
        let mut cluster = Fixture::upgraded(&[""; 5], 1);
        cluster.create(&ROTATED.repeat(4), 1_000);
        cluster.other_bytes.insert(id(1), DISK_BYTES * 9 / 10);
        cluster.fence(3);
        let (moves, round) = cluster.settle();
        assert!(moves.is_empty() && round.dead.is_empty() && round.unmet.is_empty());
        ask(&mut cluster);
        cluster.settle();
        assert_eq!(cluster.replica_counts(), [0, 12, 0, 12, 12]);
    }
}

#[test]
fn nothing_moves_below_the_feature_level_of_pins() {
    let (mut cluster, _) = on_three_of(4);
    cluster.image.feature_level = 5;
    let (moves, round) = cluster.settle();
    assert!(moves.is_empty() && round.waiting.unwrap().contains("--finalize"));
}
