//! ISR and ELR changes, and leader elections after failures.

use corelog_metadata::{Incarnation, PreviousShutdown, ShutdownKind};

use super::fixture::{Fixture, id};
use super::*;
use crate::decide::brokers::{RegistrationError, register, register_standalone};

const WRITTEN: &[(&str, &str)] = &[("durability", "written")];

/// Fences broker 3, then 2, then the leader.
fn all_down(configs: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::on(&[1, 2, 3], configs);
    fixture.fence_in_turn(&[3, 2, 1]);
    assert_eq!(fixture.state(), "nobody leads [1,2,3] eligible [2,1]");
    fixture
}

#[test]
fn the_next_isr_member_leads_and_the_old_leader_has_to_join_again() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.fence(1);
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2,3]");
    assert_eq!(fixture.partition().leader_epoch.get(), 1);
    assert!(!fixture.partition().is_leader_transferred);
    fixture.restart(1, ShutdownKind::Killed);
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2,3]");
    fixture.join(1);
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2,3,1]");
    assert_eq!(fixture.partition().leader_epoch.get(), 1);
}

#[test]
fn a_replica_that_leaves_below_min_isr_is_in_the_elr_until_the_isr_recovers() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.leave(3);
    fixture.leave(2);
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1] eligible [2]");
    let mut refilled = fixture.clone();
    refilled.join(3);
    assert_eq!(refilled.state(), "1 leads [1,2,3] sync [1,3]");
    fixture.fence(1);
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2] eligible [1]");
}

#[test]
fn the_minimum_is_at_most_all_replicas() {
    let fixture = Fixture::on(&[1, 2, 3], &[("min.insync.replicas", "7")]);
    let topic = fixture.image.topic("t").unwrap();
    assert_eq!(topic.min_in_sync(fixture.partition()), 3);
}

/// The leader acknowledges alone from then on.
#[test]
fn a_lower_minimum_ends_eligibility_wherever_it_is_set() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.propose(fixture.proposal(&[], &[2, 3])).unwrap();
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1] eligible [2,3]");
    let mut by_topic = fixture.clone();
    by_topic.set("min.insync.replicas", Some("1"));
    assert_eq!(by_topic.state(), "1 leads [1,2,3] sync [1]");

    let rejected = fixture.set_for(SettingsOwner::Broker(id(1)), "min.insync.replicas", "1");
    assert!(rejection(&rejected).1.contains("the same on all brokers"));
    fixture
        .set_for(SettingsOwner::AllBrokers, "min.insync.replicas", "1")
        .unwrap();
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1]");
}

#[test]
fn a_proposal_is_accepted_once_and_a_rejected_one_never() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    let leave = fixture.proposal(&[], &[3]);
    assert_eq!(fixture.propose(leave.clone()), Ok(()));
    assert_eq!(fixture.propose(leave), Err(ErrorCode::InvalidUpdateVersion));

    let join = fixture.proposal(&[3], &[]);
    fixture.fence(3);
    assert_eq!(
        fixture.propose(join.clone()),
        Err(ErrorCode::IneligibleReplica)
    );
    fixture.unfence(3);
    assert_eq!(fixture.propose(join), Err(ErrorCode::InvalidUpdateVersion));

    let of_the_old_leader = fixture.proposal(&[3], &[]);
    fixture.fence(1);
    assert_eq!(
        fixture.propose(of_the_old_leader),
        Err(ErrorCode::FencedLeaderEpoch)
    );
}

#[test]
fn only_a_replica_joins_and_only_with_what_its_registered_incarnation_has_copied() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.leave(3);
    let before_the_restart = fixture.proposal(&[3], &[]);
    fixture.restart(3, ShutdownKind::PowerLost);
    assert_eq!(
        fixture.propose(before_the_restart),
        Err(ErrorCode::IneligibleReplica)
    );
    assert_eq!(
        fixture.propose(fixture.proposal(&[4], &[1])),
        Err(ErrorCode::IneligibleReplica)
    );
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1,2]");
}

#[test]
fn a_replica_stays_eligible_through_what_its_durability_survives() {
    use ShutdownKind::{Killed, PowerLost, Stopped};
    let cases = [
        ("sync", [true, true, true]),
        ("written", [true, true, false]),
        ("memory", [true, false, false]),
    ];
    for (durability, leads) in cases {
        for (end, leads) in [Stopped, Killed, PowerLost].into_iter().zip(leads) {
            let mut fixture = all_down(&[("durability", durability)]);
            fixture.restart(1, end);
            let expected = match leads {
                true => "1 leads [1,2,3] sync [1] eligible [2]",
                false => "nobody leads [1,2,3] eligible [2]",
            };
            assert_eq!(fixture.state(), expected, "{durability} after {end:?}");
        }
    }
}

#[test]
fn the_durability_that_counts_is_that_of_the_broker_which_starts() {
    let mut fixture = all_down(&[]);
    fixture
        .set_for(SettingsOwner::Broker(id(1)), "log.durability", "memory")
        .unwrap();
    fixture.restart(1, ShutdownKind::Killed);
    assert_eq!(fixture.state(), "nobody leads [1,2,3] eligible [2]");
}

#[test]
fn a_report_on_another_incarnation_counts_as_a_power_cut() {
    let mut fixture = all_down(WRITTEN);
    let next = BrokerRegistration {
        incarnation: Incarnation::new(9),
        ..fixture.image.brokers[&id(1)].clone()
    };
    let stale = PreviousShutdown {
        incarnation: Incarnation::new(8),
        end: ShutdownKind::Stopped,
    };
    fixture.apply(&register(&fixture.image, next, Some(stale)).unwrap());
    assert_eq!(fixture.state(), "nobody leads [1,2,3] eligible [2]");
}

#[test]
fn when_all_have_lost_power_the_last_leader_leads_and_the_partition_recovers() {
    let mut fixture = all_down(WRITTEN);
    fixture.restart(3, ShutdownKind::PowerLost);
    fixture.restart(2, ShutdownKind::PowerLost);
    assert_eq!(fixture.state(), "nobody leads [1,2,3] eligible [1]");
    fixture.restart(1, ShutdownKind::PowerLost);
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1] recovering");
    assert_eq!(
        fixture.partition().recovering_since,
        Some(fixture.partition().leader_epoch)
    );
    fixture.join(2);
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1,2] recovering");
    fixture.join(3);
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1,2,3]");
}

#[test]
fn an_empty_disk_is_eligible_for_nothing_and_does_not_replace_the_last_complete_one() {
    let mut fixture = all_down(&[]);
    fixture.register(1, None).unwrap();
    fixture.unfence(1);
    assert_eq!(fixture.state(), "nobody leads [1,2,3] eligible [2]");
    let rejected = fixture.register(2, None);
    assert!(matches!(
        rejected,
        Err(RegistrationError::OtherDirectory { .. })
    ));
}

#[test]
fn an_unclean_election_needs_an_operator_or_the_setting() {
    let mut fixture = all_down(&[]);
    let rejected = fixture.elect(true, None);
    assert_eq!(
        rejection(&rejected),
        (
            ErrorCode::EligibleLeadersNotAvailable,
            "no replica of t-0 is live: start brokers 1, 2, 3"
        )
    );
    fixture.unfence(3);
    assert_eq!(fixture.state(), "nobody leads [1,2,3] eligible [2,1]");
    let mut by_setting = fixture.clone();
    by_setting.set("unclean.leader.election.enable", Some("true"));
    assert_eq!(by_setting.state(), "3 leads [1,2,3] sync [3] recovering");

    assert!(
        rejection(&fixture.elect(true, Some(4)))
            .1
            .starts_with("broker 4 is no live replica")
    );
    let warning = fixture.elect(true, Some(3)).unwrap().warning.unwrap();
    assert!(
        warning.contains("that broker 3 lacks are lost"),
        "{warning}"
    );
    assert!(warning.contains("brokers 2, 1"), "{warning}");
    assert_eq!(fixture.state(), by_setting.state());
    assert_eq!(
        rejection(&fixture.elect(true, None)).0,
        ErrorCode::ElectionNotNeeded
    );
}

#[test]
fn an_unclean_election_that_leaves_one_replica_is_marked_too() {
    let mut elected = Fixture::on(&[1, 2], &[]);
    elected.leave(2);
    for broker in [1, 3, 4] {
        elected.fence(broker);
    }
    let mut abandoned = elected.clone();
    elected.reassign(Some(&[2])).unwrap();
    elected.elect(true, None).unwrap();
    assert_eq!(abandoned.remove(1, true), Ok(1));
    for mut fixture in [elected, abandoned] {
        assert_eq!(fixture.state(), "2 leads [2] sync [2] recovering");
        fixture.apply(&end_single_replica_recoveries(&fixture.image));
        assert_eq!(fixture.state(), "2 leads [2] sync [2]");
    }
}

#[test]
fn a_replica_that_is_being_added_is_not_elected_uncleanly_unasked() {
    let mut fixture = Fixture::on(&[1], &[("unclean.leader.election.enable", "true")]);
    fixture.fence(1);
    fixture.reassign(Some(&[2])).unwrap();
    assert_eq!(fixture.partition().leader, None);
    fixture.unfence(1);
    assert_eq!(fixture.partition().leader, Some(id(1)));
    assert_eq!(fixture.partition().recovering_since, None);
}

#[test]
fn a_damaged_replica_leaves_everything_unless_it_is_the_last() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    fixture.damage(3).unwrap();
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1,2]");
    assert_eq!(fixture.partition().leader_epoch.get(), 1);
    fixture.damage(1).unwrap();
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2]");
    assert_eq!(
        fixture.damage(2),
        Err(ErrorCode::EligibleLeadersNotAvailable)
    );
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2]");
}

#[test]
fn the_last_replica_is_not_given_up_for_one_that_is_being_added() {
    let mut fixture = Fixture::on(&[1], &[("unclean.leader.election.enable", "true")]);
    fixture.reassign(Some(&[2])).unwrap();
    assert_eq!(
        fixture.damage(1),
        Err(ErrorCode::EligibleLeadersNotAvailable)
    );
    assert_eq!(fixture.partition().leader, Some(id(1)));
}

#[test]
fn the_late_report_of_an_earlier_incarnation_takes_no_replica_out() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    let earlier = fixture.image.brokers[&id(3)].incarnation;
    fixture.restart(3, ShutdownKind::PowerLost);
    fixture.join(3);
    assert_eq!(
        fixture.damage_as(3, earlier),
        Err(ErrorCode::StaleBrokerEpoch)
    );
    assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1,2,3]");
}

/// The controller confirmed that other replicas are complete, so the leader has quarantined its
/// files.
#[test]
fn a_damaged_leader_is_not_the_last_known_one() {
    let mut fixture = Fixture::on(&[1, 2, 3], WRITTEN);
    fixture.fence_in_turn(&[3, 2]);
    fixture.damage(1).unwrap();
    assert_eq!(fixture.state(), "nobody leads [1,2,3] eligible [2]");
    fixture.restart(2, ShutdownKind::PowerLost);
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2] recovering");
}

#[test]
fn a_broker_that_is_left_alone_leads_what_it_holds_whole() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]);
    let next = BrokerRegistration {
        incarnation: Incarnation::new(2),
        ..fixture.image.brokers[&id(2)].clone()
    };
    fixture.apply(&register_standalone(&fixture.image, next));
    assert_eq!(fixture.state(), "2 leads [1,2,3] sync [2] eligible [1,3]");
}

/// One topic has ten thousand partitions, and the leader of a third of them fails. Guards against a
/// topic copy or a record per partition.
#[test]
#[expect(clippy::disallowed_methods, reason = "prints the real duration")]
fn a_failover_of_thousands_of_leaders_is_one_record_of_few_bytes() {
    let mut fixture = Fixture::of(3);
    let round =
        [[1, 2, 3], [2, 3, 1], [3, 1, 2]].map(|it| PartitionImage::with_replicas(&it.map(id)));
    fixture.apply(&[MetadataRecord::TopicCreated {
        id: TopicId::from_bytes([1; 16]),
        name: "t".to_owned(),
        internal: false,
        configs: BTreeMap::new(),
        partitions: round.iter().cycle().take(9_999).cloned().collect(),
    }]);
    let began = std::time::Instant::now();
    let records = crate::decide::brokers::fence(&fixture.image, &[id(1)]);
    let mut bytes = Vec::new();
    for record in &records {
        corelog_metadata::encode_record(record, &mut bytes);
    }
    fixture.apply(&records);
    println!("decided, encoded and applied in {:?}", began.elapsed());
    assert_eq!(records.len(), 2);
    assert!(bytes.len() < 200_000, "{} bytes", bytes.len());
    let partitions = fixture.image.topic("t").unwrap().partitions.iter();
    assert_eq!(
        partitions.filter(|it| it.leader == Some(id(2))).count(),
        6_666
    );
}
