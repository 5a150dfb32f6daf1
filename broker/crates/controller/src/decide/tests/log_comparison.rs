//! Elections at feature level 3, after crashes on disks that may have lost acknowledged records.

use corelog_metadata::{LogSummary, ShutdownKind};
use corelog_protocol::Offset;

use super::fixture::{Fixture, id, ids, log};
use super::*;

const MINIMUM_1: &[(&str, &str)] = &[("min.insync.replicas", "1")];

/// All three crash. The controller fences the leader, then 2, then 3.
fn crashed(configs: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::on(&[1, 2, 3], configs).comparing();
    fixture.fence_in_turn(&[1, 2, 3]);
    fixture
}

/// Restarts the broker after a crash, and reports a log of `end` records in epoch 0.
fn returns(fixture: &mut Fixture, broker: i32, end: i64) {
    fixture.restart(broker, ShutdownKind::Killed);
    fixture.report(broker, Some(log(&[(0, 0)], end)));
}

#[test]
fn a_complete_log_leads_whichever_disk_is_bad_and_whoever_starts_first() {
    let orders = [
        [1, 2, 3],
        [1, 3, 2],
        [2, 1, 3],
        [2, 3, 1],
        [3, 1, 2],
        [3, 2, 1],
    ];
    for configs in [&[], MINIMUM_1] {
        for (order, bad) in orders.iter().flat_map(|it| [(it, 1), (it, 2), (it, 3)]) {
            let mut fixture = crashed(configs);
            for broker in *order {
                returns(&mut fixture, broker, if broker == bad { 300 } else { 600 });
            }
            let (it, state) = (fixture.partition(), fixture.state());
            assert!(
                it.leader.is_some_and(|it| it != id(bad)),
                "{order:?} {bad}: {state}"
            );
            assert_eq!(it.recovering_since, None, "{state}");
            assert_eq!(it.log_comparison_epoch, Some(it.leader_epoch), "{state}");
        }
    }
}

#[test]
fn the_election_waits_for_an_absent_eligible_replica_until_the_operator_gives_it_up() {
    let mut fixture = crashed(&[]);
    returns(&mut fixture, 2, 300);
    returns(&mut fixture, 1, 600);
    assert_eq!(
        fixture.state(),
        "nobody leads [1,2,3] eligible [2,3] unverified [2]"
    );
    assert_eq!(
        fixture
            .partition()
            .missing_log_reporters()
            .collect::<Vec<_>>(),
        ids(&[3])
    );

    let mut by_setting = fixture.clone();
    by_setting.set("unclean.leader.election.enable", Some("true"));
    let warning = fixture.elect(true, None).unwrap().warning.unwrap();
    assert!(
        warning.contains("if instead broker 3 can be started"),
        "{warning}"
    );
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1] recovering");
    assert_eq!(by_setting.state(), fixture.state());
}

#[test]
fn a_clean_stop_needs_no_comparison_unless_a_crash_came_before_it() {
    let mut fixture = crashed(&[]);
    fixture.restart(2, ShutdownKind::Killed);
    fixture.restart(2, ShutdownKind::Stopped);
    assert_eq!(fixture.partition().leader, None);
    fixture.restart(3, ShutdownKind::Stopped);
    assert_eq!(
        fixture.state(),
        "3 leads [1,2,3] sync [3] eligible [2] unverified [2]"
    );
    assert_eq!(fixture.partition().log_comparison_epoch, None);
    fixture.join(2);
    assert_eq!(fixture.state(), "3 leads [1,2,3] sync [3,2]");
}

#[test]
fn an_older_directory_is_not_eligible() {
    let mut fixture = crashed(&[]);
    fixture.roll_back(3);
    fixture.report(3, Some(log(&[(0, 0), (1, 90)], 95)));
    assert_eq!(
        fixture.state(),
        "nobody leads [1,2,3] eligible [2] last [3]"
    );
    returns(&mut fixture, 2, 100);
    assert_eq!(fixture.partition().leader, Some(id(2)));
}

#[test]
fn a_replica_that_is_not_eligible_wins_only_by_extending_the_best_log() {
    let deleted = |log| LogSummary {
        log_start_offset: Offset::new(50),
        ..log
    };
    for (eligible, other, leader) in [
        (log(&[(0, 0)], 100), log(&[(0, 0), (1, 100)], 105), 1),
        (log(&[(0, 0), (2, 100)], 100), log(&[(0, 0)], 105), 1),
        (log(&[(0, 0)], 100), log(&[(0, 0), (1, 90)], 105), 2),
        (deleted(log(&[(0, 0)], 100)), log(&[(0, 0)], 105), 2),
    ] {
        let mut fixture = crashed(&[]);
        for (broker, log) in [(1, &other), (2, &eligible), (3, &eligible)] {
            fixture.restart(broker, ShutdownKind::PowerLost);
            fixture.report(broker, Some(log.clone()));
        }
        assert_eq!(fixture.partition().leader, Some(id(leader)), "{other:?}");
    }
}

#[test]
fn a_report_is_ignored_after_a_restart() {
    let mut fixture = crashed(&[]);
    returns(&mut fixture, 2, 600);
    fixture.restart(2, ShutdownKind::Killed);
    returns(&mut fixture, 3, 500);
    assert_eq!(fixture.partition().leader, None);
    fixture.report(2, Some(log(&[(0, 0)], 300)));
    assert_eq!(fixture.partition().leader, Some(id(3)));
}

#[test]
fn after_a_power_cut_below_sync_the_longest_log_leads_and_the_partition_recovers() {
    let mut fixture = crashed(&[("durability", "written")]);
    for (broker, end) in [(3, 400), (1, 300), (2, 500)] {
        assert_eq!(fixture.partition().leader, None);
        fixture.restart(broker, ShutdownKind::PowerLost);
        fixture.report(broker, Some(log(&[(0, 0)], end)));
    }
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2] recovering");
}

#[test]
fn a_partition_whose_last_leader_is_damaged_is_offline_until_an_unclean_election() {
    let mut fixture = Fixture::on(&[1, 2], &[]).comparing();
    fixture.leave(2);
    assert_eq!(
        fixture.damage(1),
        Err(ErrorCode::EligibleLeadersNotAvailable)
    );
    fixture.report(1, None);
    fixture.report(2, Some(log(&[(0, 0)], 600)));
    assert_eq!(
        fixture.state(),
        "nobody leads [1,2] eligible [1] unverified [1] last [2]"
    );

    let mut repaired = fixture.clone();
    returns(&mut repaired, 1, 590);
    assert_eq!(repaired.state(), "2 leads [1,2] sync [2] last [1]");

    assert!(
        rejection(&fixture.elect(true, Some(1)))
            .1
            .contains("cannot open its log")
    );
    fixture.elect(true, None).unwrap();
    assert_eq!(fixture.state(), "2 leads [1,2] sync [2] recovering");
}

/// The build of level 2 reads partitions up to version 2.
#[test]
fn below_level_3_nothing_is_compared() {
    let mut fixture = Fixture::on(&[1, 2, 3], MINIMUM_1);
    fixture.fence_in_turn(&[1, 2, 3]);
    returns(&mut fixture, 1, 600);
    assert_eq!(fixture.state(), "nobody leads [1,2,3] eligible [3]");
    assert_eq!(fixture.partition().log_reports, []);
    fixture.restart(3, ShutdownKind::Killed);
    assert_eq!(fixture.state(), "3 leads [1,2,3] sync [3]");
}

#[test]
fn any_two_of_three_that_died_together_elect_a_complete_log_after_every_crash() {
    for configs in [&[], MINIMUM_1] {
        for (sound, bad) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
            let mut fixture = Fixture::on(&[1, 2, 3], configs).comparing();
            for _ in 0..2 {
                fixture.fence_together(&[1, 2, 3]);
                returns(&mut fixture, bad, 300);
                fixture.elect_by_majority();
                assert_eq!(fixture.partition().leader, None, "one log proves nothing");
                returns(&mut fixture, sound, 600);
                fixture.elect_by_majority();
                let (it, state) = (fixture.partition(), fixture.state());
                assert_eq!(it.leader, Some(id(sound)), "{state}");
                assert_eq!(it.recovering_since, None, "{state}");
                assert_eq!(it.log_comparison_epoch, Some(it.leader_epoch), "{state}");
                if configs == MINIMUM_1 {
                    fixture.join(bad);
                }
            }
        }
    }
}

#[test]
fn a_replica_that_left_a_working_isr_makes_no_majority() {
    let mut fixture = crashed(&[]);
    returns(&mut fixture, 1, 300);
    returns(&mut fixture, 2, 300);
    fixture.elect_by_majority();
    assert_eq!(fixture.partition().leader, None);
}

#[test]
fn five_replicas_need_three_live_and_usable_logs() {
    let mut fixture = Fixture::of(5).comparing();
    let all = [1, 2, 3, 4, 5];
    let created = fixture.create(NewTopic {
        assignment: Some(vec![ids(&all)]),
        ..topic("t")
    });
    created.unwrap();
    fixture.fence_together(&all);
    returns(&mut fixture, 1, 700);
    fixture.fence(1);
    fixture.restart(2, ShutdownKind::PowerLost);
    fixture.report(2, None);
    for (broker, end) in [(3, 300), (4, 600), (5, 500)] {
        assert_eq!(fixture.partition().leader, None);
        returns(&mut fixture, broker, end);
        fixture.elect_by_majority();
    }
    assert_eq!(fixture.partition().leader, Some(id(4)));
}

/// Broker 1 then loses records that were acknowledged when two replicas had them.
#[test]
fn lowering_min_isr_keeps_the_elr_for_a_comparison() {
    const NAME: &str = "min.insync.replicas";
    let ways: [fn(&mut Fixture); 2] = [
        |it| it.set(NAME, Some("1")),
        |it| it.set_for(SettingsOwner::AllBrokers, NAME, "1").unwrap(),
    ];
    for lower in ways {
        let mut fixture = Fixture::on(&[1, 2, 3], &[]).comparing();
        fixture.fence(3);
        fixture.fence(2);
        lower(&mut fixture);
        assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1] last [2]");
        returns(&mut fixture, 1, 300);
        assert_eq!(fixture.partition().leader, None);
        returns(&mut fixture, 2, 600);
        assert_eq!(fixture.partition().leader, Some(id(2)));
    }
}
