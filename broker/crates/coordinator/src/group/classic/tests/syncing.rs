use corelog_protocol::ErrorCode;

use super::fixture::*;
use crate::group::classic::*;

#[test]
fn members_wait_for_the_leader_and_get_what_it_assigned() {
    let mut fixture = Fixture::new();
    let joins = [
        fixture.join_as_new("a"),
        fixture.join_as_new("b"),
        fixture.join_as_new("c"),
    ];
    fixture.pass(seconds(6));
    let memberships = joins.map(|join| fixture.membership(join));
    let follower = fixture.send_sync(&memberships[1], &[]);
    assert!(fixture.waits(follower));
    assert!(fixture.records.is_empty());
    let leader = fixture.send_sync(
        &memberships[0],
        &[(&memberships[0].0, "p0"), (&memberships[1].0, "p1")],
    );
    assert_eq!(fixture.assigned(leader), bytes("p0"));
    assert_eq!(fixture.assigned(follower), bytes("p1"));
    // A late SyncGroup returns immediately; the leader assigned this member nothing.
    let late = fixture.send_sync(&memberships[2], &[]);
    assert_eq!(fixture.assigned(late), bytes(""));

    let [record] = &fixture.records[..] else {
        panic!("{:?}", fixture.records);
    };
    let metadata = record.metadata.clone().unwrap();
    assert_eq!(metadata.generation, 1);
    assert_eq!(metadata.protocol_type.as_deref(), Some("consumer"));
    assert_eq!(metadata.protocol.as_deref(), Some("range"));
    assert_eq!(metadata.leader, Some(memberships[0].0.clone()));
    assert_eq!(metadata.state_timestamp, Some(fixture.at.unix_millis));
    let mut assignments: Vec<_> = metadata.members.iter().map(|m| &m.assignment[..]).collect();
    assignments.sort();
    assert_eq!(assignments, [&b""[..], b"p0", b"p1"]);
}

#[test]
fn only_the_leader_assigns() {
    let mut fixture = Fixture::new();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let memberships = joins.map(|join| fixture.membership(join));
    let follower_sync = fixture.send_sync(&memberships[1], &[(&memberships[1].0, "everything")]);
    assert!(fixture.waits(follower_sync));
    fixture.send_sync(
        &memberships[0],
        &[(&memberships[0].0, "p0"), (&memberships[1].0, "p1")],
    );
    assert_eq!(fixture.assigned(follower_sync), bytes("p1"));
    let follower_sync = fixture.send_sync(&memberships[1], &[(&memberships[1].0, "everything")]);
    assert_eq!(fixture.assigned(follower_sync), bytes("p1"));
}

#[test]
fn a_sync_of_another_generation_or_protocol_is_rejected() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    for generation in [0, 2, -1] {
        let sync = fixture.send_sync(&(memberships[0].0.clone(), generation), &[]);
        assert_eq!(fixture.rejected(sync), ErrorCode::IllegalGeneration);
    }
    let request = |protocol_type: &str, protocol: &str| SyncRequest {
        member_id: memberships[0].0.clone(),
        instance_id: None,
        generation: 1,
        protocol_type: Some(protocol_type.to_owned()),
        protocol: Some(protocol.to_owned()),
        assignments: Vec::new(),
    };
    for (protocol_type, protocol) in [("connect", "range"), ("consumer", "sticky")] {
        let sync = fixture.send_sync_as(request(protocol_type, protocol));
        assert_eq!(fixture.rejected(sync), ErrorCode::InconsistentGroupProtocol);
    }
    let sync = fixture.send_sync_as(request("consumer", "range"));
    assert_eq!(fixture.assigned(sync), bytes("a"));
}

#[test]
fn a_sync_during_the_join_phase_is_sent_back() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    fixture.join_as_new("b");
    let sync = fixture.send_sync(&memberships[0], &[]);
    assert_eq!(fixture.rejected(sync), ErrorCode::RebalanceInProgress);
}

#[test]
fn members_that_do_not_sync_in_time_are_dropped() {
    let mut fixture = Fixture::new();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let memberships = joins.map(|join| fixture.membership(join));
    fixture.send_sync(
        &memberships[0],
        &[(&memberships[0].0, "p0"), (&memberships[1].0, "p1")],
    );
    assert_eq!(fixture.group.state(), GroupState::Stable);
    for _ in 0..11 {
        fixture.pass(seconds(5));
        for membership in &memberships {
            assert_eq!(fixture.heartbeat(membership), ErrorCode::None);
        }
    }
    fixture.pass(seconds(5));
    assert_eq!(
        fixture.heartbeat(&memberships[1]),
        ErrorCode::UnknownMemberId
    );
    assert_eq!(
        fixture.heartbeat(&memberships[0]),
        ErrorCode::RebalanceInProgress
    );
}

#[test]
fn a_leader_that_does_not_sync_is_dropped_and_another_leads() {
    let mut fixture = Fixture::new();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let memberships = joins.map(|join| fixture.membership(join));
    let follower = fixture.send_sync(&memberships[1], &[]);
    for _ in 0..12 {
        fixture.heartbeat(&memberships[0]);
        fixture.pass(seconds(5));
    }
    assert_eq!(fixture.rejected(follower), ErrorCode::RebalanceInProgress);
    assert_eq!(
        fixture.heartbeat(&memberships[0]),
        ErrorCode::UnknownMemberId
    );
    let again = fixture.send_join(rejoin("b", &memberships[1].0));
    fixture.settle(&[again], &["b"]);
}

#[test]
fn a_leader_that_dies_with_the_assignments_ends_the_wait() {
    let mut fixture = Fixture::new();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let follower = fixture.send_sync(&fixture.membership(joins[1]), &[]);
    // The session of the leader, not the longer rebalance time-out.
    fixture.pass(seconds(9));
    assert!(fixture.waits(follower));
    fixture.pass(seconds(1));
    assert_eq!(fixture.rejected(follower), ErrorCode::RebalanceInProgress);
}

#[test]
fn a_second_sync_supersedes_the_one_that_waits() {
    let mut fixture = Fixture::new();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let memberships = joins.map(|join| fixture.membership(join));
    let lost = fixture.send_sync(&memberships[1], &[]);
    let sync = fixture.send_sync(&memberships[1], &[]);
    assert_eq!(fixture.rejected(lost), ErrorCode::RebalanceInProgress);
    fixture.send_sync(&memberships[0], &[(&memberships[1].0, "p1")]);
    assert_eq!(fixture.assigned(sync), bytes("p1"));
}

#[test]
fn a_silent_member_makes_the_others_share_what_it_had() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    fixture.pass(seconds(5));
    assert_eq!(fixture.heartbeat(&memberships[0]), ErrorCode::None);
    fixture.pass(seconds(5));
    assert_eq!(
        fixture.heartbeat(&memberships[0]),
        ErrorCode::RebalanceInProgress
    );
    assert_eq!(
        fixture.heartbeat(&memberships[1]),
        ErrorCode::UnknownMemberId
    );
    let alone = fixture.send_join(rejoin("a", &memberships[0].0));
    fixture.settle(&[alone], &["a"]);
}

#[test]
fn heartbeats_of_unknown_members_and_of_other_generations_are_rejected() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    let member = memberships[0].0.clone();
    assert_eq!(
        fixture.heartbeat(&(member.clone(), 0)),
        ErrorCode::IllegalGeneration
    );
    let unknown_member = fixture.given_id("b");
    assert_eq!(
        fixture.heartbeat(&(unknown_member, 1)),
        ErrorCode::UnknownMemberId
    );
    fixture.leave(vec![leaving(&member)]);
    assert_eq!(fixture.heartbeat(&(member, 1)), ErrorCode::UnknownMemberId);
}

#[test]
fn a_member_that_syncs_late_but_in_time_stays() {
    let mut fixture = Fixture::new();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let memberships = joins.map(|join| fixture.membership(join));
    fixture.send_sync(
        &memberships[0],
        &[(&memberships[0].0, "p0"), (&memberships[1].0, "p1")],
    );
    for round in 0..14 {
        fixture.pass(seconds(5));
        if round == 5 {
            let late = fixture.send_sync(&memberships[1], &[]);
            assert_eq!(fixture.assigned(late), bytes("p1"));
        }
        for membership in &memberships {
            assert_eq!(fixture.heartbeat(membership), ErrorCode::None);
        }
    }
}

#[test]
fn a_member_sent_back_from_its_sync_has_a_session_again() {
    let mut fixture = Fixture::new();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let memberships = joins.map(|join| fixture.membership(join));
    let follower = fixture.send_sync(&memberships[1], &[]);
    // Longer than the follower's session, which does not count while it waits.
    for _ in 0..6 {
        fixture.pass(seconds(5));
        fixture.heartbeat(&memberships[0]);
    }
    assert!(fixture.waits(follower));
    fixture.leave(vec![leaving(&memberships[0].0)]);
    assert_eq!(fixture.rejected(follower), ErrorCode::RebalanceInProgress);
    fixture.pass(seconds(9));
    assert_eq!(fixture.group.state(), GroupState::PreparingRebalance);
    fixture.pass(seconds(1));
    assert_eq!(fixture.group.state(), GroupState::Empty);
}

#[test]
fn an_abandoned_generation_leaves_no_assignments() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    fixture.send_join(rejoin("a", &memberships[0].0));
    assert_eq!(fixture.group.state(), GroupState::CompletingRebalance);
    fixture.join_as_new("b");
    let described = fixture.group.describe();
    assert_eq!(described.state, GroupState::PreparingRebalance);
    assert_eq!(described.members[0].assignment, bytes(""));
}
