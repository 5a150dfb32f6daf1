use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::{ClassicMember, GroupMetadata, GroupRecord};

use super::fixture::{Fixture, SESSION, commit, go_on, join, member};
use crate::group::classic;
use crate::group::consumer::HeartbeatEpoch;
use crate::group::coordinator::group::max_tombstones_per_batch;
use crate::group::coordinator::*;

/// The record of a classic group as Kafka would have left it.
fn classic(members: &[&str]) -> GroupRecord {
    let member = |id: &&str| ClassicMember {
        member_id: (*id).to_owned(),
        group_instance_id: None,
        client_id: "classic".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        rebalance_timeout_ms: 60_000,
        session_timeout_ms: 10_000,
        subscription: Bytes::new(),
        assignment: Bytes::new(),
    };
    GroupRecord::GroupMetadata {
        group_id: "g".to_owned(),
        value: Some(GroupMetadata {
            protocol_type: "consumer".to_owned(),
            generation: 3,
            protocol: (!members.is_empty()).then(|| "range".to_owned()),
            leader: members.first().map(|id| (*id).to_owned()),
            current_state_timestamp: None,
            members: members.iter().map(member).collect(),
        }),
    }
}

#[test]
fn a_member_that_falls_silent_is_fenced_when_its_time_is_over() {
    let mut fixture = Fixture::new();
    let joined = fixture.heartbeat("g", join("a", &["orders"])).unwrap();
    assert_eq!(
        fixture.coordinator.next_deadline(),
        Some(fixture.now + SESSION)
    );
    fixture.advance_clock(SESSION - Duration::from_millis(1));
    let epoch = HeartbeatEpoch::At(joined.member_epoch);
    fixture.heartbeat("g", go_on("a", epoch, None)).unwrap();
    // The first deadline has passed; the member has a new one.
    fixture.advance_clock(SESSION - Duration::from_millis(1));
    fixture.heartbeat("g", go_on("a", epoch, None)).unwrap();
    fixture.advance_clock(SESSION);
    let fenced = fixture.heartbeat("g", go_on("a", epoch, None)).unwrap_err();
    assert_eq!(fenced.code(), ErrorCode::UnknownMemberId);
}

#[test]
fn members_have_their_whole_time_after_a_move() {
    let mut fixture = Fixture::new();
    let joined = fixture.heartbeat("g", join("a", &["orders"])).unwrap();
    fixture.advance_clock(SESSION - Duration::from_millis(1));
    fixture.move_coordinator();
    fixture.advance_clock(SESSION - Duration::from_millis(1));
    let epoch = HeartbeatEpoch::At(joined.member_epoch);
    fixture.heartbeat("g", go_on("a", epoch, None)).unwrap();
}

#[test]
fn an_unknown_group_is_not_found() {
    let mut fixture = Fixture::new();
    for command in [Command::Describe, Command::Delete] {
        let rejected = fixture.ask("g", command).unwrap_err();
        assert_eq!(rejected.code(), ErrorCode::GroupIdNotFound);
    }
    assert!(fixture.names().is_empty() && fixture.log.is_empty());
}

#[test]
fn a_group_with_members_is_not_deleted_and_one_without_is_with_its_offsets() {
    let mut fixture = Fixture::new();
    let joined = fixture.heartbeat("g", join("a", &["orders"])).unwrap();
    fixture
        .commit(
            "g",
            member("a", joined.member_epoch),
            &[commit("orders", 0, 5)],
        )
        .unwrap();
    let rejected = fixture.ask("g", Command::Delete).unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::NonEmptyGroup);
    fixture
        .heartbeat("g", go_on("a", HeartbeatEpoch::Leave, None))
        .unwrap();
    let deleted = Response::Deleted { is_complete: true };
    assert_eq!(fixture.ask("g", Command::Delete), Ok(deleted));
    for _ in 0..2 {
        assert!(fixture.names().is_empty());
        assert!(fixture.committed("g").is_empty());
        fixture.move_coordinator();
    }
}

/// The tombstones exceed one batch.
#[test]
fn a_group_with_very_many_offsets_is_deleted_in_several_goes() {
    let mut fixture = Fixture::new();
    let group = "g".repeat(1_000);
    let at_once = max_tombstones_per_batch(&group.as_str().try_into().unwrap());
    let many = 0..=i32::try_from(at_once).unwrap();
    let offsets: Vec<Commit> = many.map(|index| commit("orders", index, 5)).collect();
    fixture
        .commit(&group, MemberIdentity::default(), &offsets)
        .unwrap();
    let before = fixture.log.len();
    let in_part = Response::Deleted { is_complete: false };
    assert_eq!(fixture.ask(&group, Command::Delete), Ok(in_part));
    assert_eq!(fixture.log.len() - before, at_once);
    assert_eq!(fixture.committed(&group).len(), 1);
    let whole = Response::Deleted { is_complete: true };
    assert_eq!(fixture.ask(&group, Command::Delete), Ok(whole));
    assert!(fixture.names().is_empty());
}

#[test]
fn an_empty_classic_group_becomes_a_consumer_group_and_keeps_its_offsets() {
    let mut fixture = Fixture::new();
    fixture.write(&[classic(&[])]);
    fixture.move_coordinator();
    fixture
        .commit("g", MemberIdentity::default(), &[commit("orders", 0, 5)])
        .unwrap();
    fixture.heartbeat("g", join("a", &["orders"])).unwrap();
    for _ in 0..2 {
        let described = fixture.ask("g", Command::Describe).unwrap();
        let Response::Described(Description::Consumer(group)) = described else {
            panic!("not a consumer group: {described:?}");
        };
        assert_eq!(group.members.len(), 1);
        assert_eq!(fixture.committed("g").len(), 1);
        fixture.move_coordinator();
    }
}

#[test]
fn a_classic_group_with_members_takes_no_consumer() {
    let mut fixture = Fixture::new();
    fixture.write(&[classic(&["c"])]);
    fixture.move_coordinator();
    let rejected = fixture.heartbeat("g", join("a", &["orders"])).unwrap_err();
    assert_eq!(
        rejected,
        CoordinatorError::IsClassic("g".try_into().unwrap())
    );
    let described = fixture.ask("g", Command::Describe).unwrap();
    assert!(matches!(
        described,
        Response::Described(Description::Classic(_))
    ));
}

#[test]
fn one_group_more_than_allowed_is_rejected_and_the_others_go_on() {
    let mut fixture = Fixture::with(CoordinatorConfig {
        groups_max: 2,
        ..CoordinatorConfig::default()
    });
    let offset = [commit("orders", 0, 5)];
    for group in ["a", "b"] {
        fixture
            .commit(group, MemberIdentity::default(), &offset)
            .unwrap();
    }
    let rejected = fixture
        .commit("c", MemberIdentity::default(), &offset)
        .unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::PolicyViolation);
    let rejected = fixture.heartbeat("c", join("m", &["orders"])).unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::PolicyViolation);
    fixture.heartbeat("b", join("m", &["orders"])).unwrap();
    fixture.ask("a", Command::Delete).unwrap();
    fixture
        .commit("c", MemberIdentity::default(), &offset)
        .unwrap();
}

#[test]
fn a_rejected_join_leaves_no_group_behind() {
    let mut fixture = Fixture::new();
    let mut rejected = join("a", &["orders"]);
    rejected.rebalance_timeout_ms = None;
    let rejected = fixture.heartbeat("g", rejected).unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::InvalidRequest);
    assert!(fixture.names().is_empty());
    // A member may join with an empty subscription.
    assert!(fixture.heartbeat("g", join("a", &[])).is_ok());
}

/// Two static members are loaded with a zero rebalance timeout. One times out and the other does
/// not rejoin.
#[test]
fn a_rebalance_that_nobody_joins_does_not_keep_the_coordinator_awake() {
    let mut record = classic(&["a", "b"]);
    let GroupRecord::GroupMetadata {
        value: Some(value), ..
    } = &mut record
    else {
        unreachable!("the record of a group");
    };
    for (member, session_timeout_ms) in value.members.iter_mut().zip([10_000, 100_000]) {
        member.group_instance_id = Some(format!("instance of {}", member.member_id));
        member.rebalance_timeout_ms = 0;
        member.session_timeout_ms = session_timeout_ms;
    }
    let mut fixture = Fixture::new();
    fixture.write(&[record]);
    fixture.move_coordinator();
    let end = fixture.now + Duration::from_secs(100);
    let mut ticks = 0;
    while let Some(due) = fixture
        .coordinator
        .next_deadline()
        .filter(|due| *due <= end)
    {
        ticks += 1;
        assert!(ticks <= 30, "the coordinator is kept awake");
        fixture.advance_clock(due.duration_since(fixture.now));
    }
    let states: Vec<GroupState> = fixture
        .coordinator
        .list()
        .iter()
        .map(|it| it.state)
        .collect();
    assert_eq!(states, [GroupState::Classic(classic::GroupState::Empty)]);
}
