//! Leader transfers, reassignments, drains and broker removals.

use corelog_metadata::command::{NamedPartition, Reassignment};
use corelog_metadata::{Incarnation, ShutdownKind};

use super::brokers::started;
use super::fixture::{Fixture, id, ids, t0};
use super::*;

/// 2 leads, and 1 is back in sync.
fn after_a_failover() -> Fixture {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.fence(1);
    fixture.unfence(1);
    fixture.join(1);
    fixture
}

#[test]
fn the_preferred_leader_leads_only_when_the_present_one_has_transferred_leadership() {
    let mut fixture = after_a_failover();
    let mut by_itself = fixture.clone();
    by_itself.apply(&rebalance(&fixture.image, &[]));
    assert_eq!(
        fixture.transfer_leader_as(fixture.seen()),
        Err(ErrorCode::ElectionNotNeeded)
    );
    assert_eq!(fixture.elect(false, None).unwrap().leader, id(1));
    assert_eq!(
        fixture.state(),
        "2 leads [1,2,3] sync [2,3,1] successor [1]"
    );
    assert_eq!(fixture.partition(), by_itself.partition());

    fixture.transfer_leader();
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [2,3,1]");
    assert!(fixture.partition().is_leader_transferred);
    assert_eq!(
        rejection(&fixture.elect(false, None)).0,
        ErrorCode::ElectionNotNeeded
    );
    assert_eq!(rebalance(&fixture.image, &[]), []);
    fixture.fence(1);
    assert!(!fixture.partition().is_leader_transferred);
}

/// The leader saw the transfer cancelled, and has resumed produces.
#[test]
fn a_transfer_request_ends_with_its_successor_and_a_late_leader_transfer_is_ignored() {
    let mut fixture = after_a_failover();
    fixture.elect(false, None).unwrap();
    let late = fixture.seen();
    fixture.leave(1);
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2,3]");
    let rejected = fixture.elect(false, None);
    assert_eq!(
        rejection(&rejected).0,
        ErrorCode::PreferredLeaderNotAvailable
    );
    fixture.join(1);
    fixture.elect(false, None).unwrap();
    assert_eq!(
        fixture.transfer_leader_as(late),
        Err(ErrorCode::InvalidUpdateVersion)
    );
}

#[test]
fn a_reassignment_adds_waits_transfers_leadership_and_removes() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    let planned = fixture.reassign(Some(&[4, 2, 3])).unwrap();
    assert_eq!((planned.adding, planned.removing), (ids(&[4]), ids(&[1])));
    assert!(planned.warnings.is_empty());
    assert_eq!(
        fixture.state(),
        "1 leads [4,2,3,1] sync [1,2,3] adding [4] removing [1]"
    );
    fixture.join(4);
    assert_eq!(
        fixture.state(),
        "1 leads [4,2,3,1] sync [1,2,3,4] adding [4] removing [1] successor [4]"
    );
    fixture.transfer_leader();
    assert_eq!(fixture.state(), "4 leads [4,2,3] sync [2,3,4]");
    assert!(fixture.partition().is_leader_transferred);
}

#[test]
fn a_reassignment_to_as_many_replicas_as_the_minimum_is_warned_of() {
    let is_warned = |from: &[i32], to: &[i32], configs: &[(&str, &str)]| {
        let warnings = Fixture::on(from, configs)
            .reassign(Some(to))
            .unwrap()
            .warnings;
        warnings.iter().any(|it| it.contains("asks for all 2"))
    };
    let two = [("min.insync.replicas", "2")];
    assert!(is_warned(&[1], &[1, 2], &two));
    assert!(is_warned(&[1, 2, 3], &[1, 2], &two));
    assert!(!is_warned(&[1], &[1, 2, 3], &two));
    assert!(!is_warned(&[1, 2, 3], &[1, 2], &[]));
}

#[test]
fn a_replica_goes_in_a_new_leader_epoch_and_not_while_the_minimum_needs_it() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.leave(2);
    let planned = fixture.reassign(Some(&[1, 2])).unwrap();
    assert!(planned.warnings[0].contains("from 3 replicas to 2"));
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1,3] removing [3]");
    fixture.join(2);
    assert_eq!(fixture.state(), "1 leads [1,2] sync [1,2]");
    assert_eq!(fixture.partition().leader_epoch.get(), 1);
}

#[test]
fn the_only_replica_moves_and_the_minimum_rises_only_when_three_are_there() {
    let minimum = |fixture: &Fixture| {
        fixture
            .image
            .topic("t")
            .unwrap()
            .min_in_sync(fixture.partition())
    };
    let mut fixture = Fixture::on(&[1], &[]);
    fixture.reassign(Some(&[2])).unwrap();
    fixture.join(2);
    fixture.transfer_leader();
    assert_eq!(fixture.state(), "2 leads [2] sync [2]");
    fixture.reassign(Some(&[2, 3, 4])).unwrap();
    fixture.join(3);
    assert_eq!(minimum(&fixture), 1);
    fixture.join(4);
    assert_eq!(
        (&*fixture.state(), minimum(&fixture)),
        ("2 leads [2,3,4] sync [2,3,4]", 2)
    );
}

#[test]
fn a_cancelled_reassignment_keeps_a_new_replica_while_only_that_holds_all() {
    let mut fixture = Fixture::on(&[1], &[]);
    assert_eq!(
        rejection(&fixture.reassign(None)).0,
        ErrorCode::NoReassignmentInProgress
    );
    fixture.reassign(Some(&[2, 3])).unwrap();
    let mut at_once = fixture.clone();
    at_once.reassign(None).unwrap();
    assert_eq!(at_once.state(), "1 leads [1] sync [1]");

    fixture.join(2);
    fixture.fence(1);
    fixture.reassign(None).unwrap();
    assert_eq!(
        fixture.state(),
        "2 leads [1,2] sync [2] adding [2] removing [2]"
    );
    fixture.unfence(1);
    fixture.join(1);
    fixture.transfer_leader();
    assert_eq!(fixture.state(), "1 leads [1] sync [1]");
}

#[test]
fn a_reassignment_that_cannot_be_is_rejected_and_one_that_must_wait_says_so() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.fence(4);
    let before = fixture.image.clone();
    let cases: [(&[i32], &str); 3] = [
        (&[], "to no broker"),
        (
            &[1, 2, 9],
            "broker 9, which is not registered: choose among brokers 1, 2, 3, 4",
        ),
        (&[1, 2, 1], "broker 1 twice"),
    ];
    for (replicas, summary) in cases {
        let rejected = fixture.reassign(Some(replicas));
        assert_eq!(rejection(&rejected).0, ErrorCode::InvalidReplicaAssignment);
        assert!(rejection(&rejected).1.contains(summary), "{rejected:?}");
    }
    let to = |partition, replicas: &[i32]| Reassignment {
        partition,
        replicas: Some(ids(replicas)),
    };
    let t1 = NamedPartition {
        partition: corelog_protocol::PartitionIndex::new(1),
        ..t0()
    };
    let Outcome::Reassign(outcomes) = fixture.run(&Command::Reassign {
        partitions: vec![to(t0(), &[1, 2]), to(t0(), &[3, 2, 1]), to(t1, &[1])],
        may_change_factor: false,
        pins: PinChange::Pin,
        validate_only: false,
    }) else {
        panic!("another outcome");
    };
    let codes: Vec<_> = outcomes.iter().map(|it| rejection(it).0).collect();
    assert_eq!(
        codes,
        [
            ErrorCode::InvalidReplicationFactor,
            ErrorCode::InvalidRequest,
            ErrorCode::UnknownTopicOrPartition
        ]
    );
    let Outcome::Reassign(outcomes) = fixture.run(&Command::Reassign {
        partitions: vec![to(t0(), &[1, 2, 4])],
        may_change_factor: false,
        pins: PinChange::Pin,
        validate_only: true,
    }) else {
        panic!("another outcome");
    };
    let warnings = &outcomes[0].as_ref().unwrap().warnings;
    assert_eq!(
        warnings,
        &["the move of t-0 waits for broker 4 to be started"]
    );
    assert_eq!(fixture.image, before);
}

#[test]
fn a_drain_outlasts_a_restart_and_leads_only_where_nobody_else_can() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.drain(2, Drain::Leaders).unwrap();
    assert_eq!(fixture.drain(1, Drain::Leaders).unwrap().leaders, 1);
    assert_eq!(
        fixture.state(),
        "1 leads [1,2,3] sync [1,2,3] successor [3]"
    );
    let mut undone = fixture.clone();
    undone.drain(1, Drain::Undo).unwrap();
    assert_eq!(undone.state(), "1 leads [1,2,3] sync [1,2,3]");

    fixture.transfer_leader();
    fixture.restart(1, ShutdownKind::Stopped);
    fixture.join(1);
    assert_eq!(rebalance(&fixture.image, &[]), []);
    fixture.fence(3);
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [2,1]");
    fixture.unfence(3);
    fixture.join(3);
    assert_eq!(fixture.partition().successor, Some(id(3)));
}

#[test]
fn a_broker_that_stops_transfers_leadership_leaves_the_isr_and_comes_back_undrained() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.controlled_shutdown(1);
    fixture.transfer_leader();
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2,3]");
    assert_eq!(
        fixture.propose(fixture.proposal(&[1], &[])),
        Err(ErrorCode::IneligibleReplica)
    );
    assert_eq!(fixture.clone().controlled_shutdown(3).below_minimum, [t0()]);

    fixture.restart(1, ShutdownKind::Stopped);
    let late = fixture.drain(1, Drain::ForStop(Incarnation::new(1)));
    assert_eq!(rejection(&late).0, ErrorCode::StaleBrokerEpoch);
    fixture.join(1);
    assert_eq!(rebalance(&fixture.image, &[]).len(), 1);
}

#[test]
fn a_drain_names_what_nobody_else_can_lead_and_moves_replicas_only_where_all_fit() {
    let mut fixture = Fixture::on(&[1], &[]);
    let drained = fixture.drain(1, Drain::Leaders).unwrap();
    assert_eq!((drained.leaders, drained.stranded), (0, vec![t0()]));
    assert_eq!(fixture.drain(1, Drain::Replicas).unwrap().replicas, 1);
    assert_eq!(
        fixture.state(),
        "1 leads [2,1] sync [1] adding [2] removing [1]"
    );

    let mut fixture = Fixture::on(&[1, 2, 3, 4], &[]);
    let before = fixture.image.clone();
    let rejected = fixture.drain(1, Drain::Replicas);
    assert!(
        rejection(&rejected)
            .1
            .contains("a partition of `t`: add a broker")
    );
    assert_eq!(fixture.image, before);
}

#[test]
fn a_removed_broker_is_replaced_or_else_fewer_replicas_must_be_accepted() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.fence(1);
    assert_eq!(fixture.remove(1, false), Ok(0));
    assert_eq!(fixture.state(), "2 leads [4,2,3] sync [2,3]");
    fixture.fence(4);
    assert!(
        rejection(&fixture.remove(4, false))
            .1
            .contains("To go on with fewer replicas")
    );
    assert_eq!(fixture.remove(4, true), Ok(0));
    assert_eq!(fixture.state(), "2 leads [2,3] sync [2,3]");
}

#[test]
fn a_move_whose_new_broker_is_removed_keeps_the_old_replica_until_another_has_copied_it() {
    let mut fixture = Fixture::on(&[1, 2], &[]);
    fixture.drain(2, Drain::Replicas).unwrap();
    assert_eq!(
        fixture.state(),
        "1 leads [1,3,2] sync [1,2] adding [3] removing [2]"
    );
    fixture.fence(3);
    assert_eq!(fixture.remove(3, false), Ok(0));
    assert_eq!(
        fixture.state(),
        "1 leads [1,4,2] sync [1,2] adding [4] removing [2]"
    );
    fixture.join(4);
    assert_eq!(fixture.state(), "1 leads [1,4] sync [1,4]");
}

#[test]
fn a_partition_whose_last_complete_replica_is_abandoned_goes_on_with_what_another_has() {
    let mut fixture = Fixture::on(&[1, 2], &[]);
    fixture.leave(2);
    fixture.fence(1);
    assert!(
        rejection(&fixture.remove(1, false))
            .1
            .contains("the only complete replica")
    );
    assert_eq!(fixture.remove(1, true), Ok(1));
    assert_eq!(fixture.state(), "2 leads [3,2] sync [2] recovering");
}

#[test]
fn an_abandoned_partition_waits_for_its_last_leader_before_one_that_left_long_ago() {
    let mut fixture = Fixture::on(&[3, 1, 2], &[("durability", "written")]);
    fixture.fence_in_turn(&[3, 2, 1]);
    fixture.restart(1, ShutdownKind::PowerLost);
    fixture.fence(1);
    assert_eq!(fixture.remove(2, true), Ok(1));
    assert_eq!(fixture.partition().last_known_leader, Some(id(1)));
}

#[test]
fn the_empty_replacement_of_one_lost_broker_does_not_lead_when_the_next_is_abandoned() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.leave(3);
    fixture.fence(1);
    fixture.fence(2);
    assert_eq!(fixture.remove(1, true), Ok(0));
    assert_eq!(fixture.remove(2, true), Ok(1));
    assert_eq!(fixture.state(), "3 leads [3,4] sync [3] recovering");
}

#[test]
fn internal_topics_grow_with_the_cluster() {
    let replicas = |fixture: &Fixture| {
        let partitions = fixture
            .image
            .topic(OFFSETS_TOPIC)
            .unwrap()
            .partitions
            .iter();
        partitions
            .map(|it| (it.replicas.len(), it.adding.len()))
            .collect::<Vec<_>>()
    };
    let mut fixture = Fixture::of(1);
    fixture.create(topic(OFFSETS_TOPIC)).unwrap();
    fixture.create(topic("t")).unwrap();
    for (broker, expected) in [(2, (2, 1)), (3, (3, 2)), (4, (3, 2))] {
        fixture.add(started(broker, 1));
        assert_eq!(replicas(&fixture), [expected; 3]);
    }
    assert_eq!(fixture.state(), "1 leads [1] sync [1]");
}

#[test]
fn a_partition_that_shrinks_lowers_no_minimum_but_its_own() {
    let mut fixture = Fixture::of(3);
    let created = fixture.create(NewTopic {
        assignment: Some(vec![ids(&[1, 2, 3]); 2]),
        ..topic("t")
    });
    created.unwrap();
    fixture.reassign(Some(&[1, 2])).unwrap();
    assert_eq!(fixture.state(), "1 leads [1,2] sync [1,2]");
    let held = fixture.image.topic("t").unwrap();
    let minimums = [0, 1].map(|at: usize| held.min_in_sync(&held.partitions[at]));
    assert_eq!(minimums, [1, 2]);
    assert_eq!(held.config.min_insync_replicas, 2);
}

#[test]
fn a_demoted_leader_transfers_leadership_to_a_healthy_replica_or_is_replaced_and_gets_nothing_back()
{
    let after = |avoided: &[i32], is_forced| {
        let mut fixture = Fixture::on(&[1, 2, 3], &[]);
        let demotion = DemotionStep {
            broker: id(1),
            avoided: avoided.iter().copied().map(id).collect(),
            is_forced,
            lagging: corelog_types::LaggingFollowers::default(),
        };
        fixture.apply(&demote(&fixture.image, &demotion));
        assert_eq!(demote(&fixture.image, &demotion), []);
        fixture
    };
    assert_eq!(
        after(&[1, 2], false).state(),
        "1 leads [1,2,3] sync [1,2,3] successor [3]"
    );
    assert_eq!(
        after(&[1, 2, 3], true).state(),
        "1 leads [1,2,3] sync [1,2,3]"
    );
    let mut fixture = after(&[1], true);
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2,3]");
    fixture.join(1);
    assert_eq!(rebalance(&fixture.image, &[id(1)]), []);
    assert_eq!(rebalance(&fixture.image, &[]).len(), 1);
}
