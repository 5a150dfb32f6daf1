//! KIP-345: members with a `group.instance.id`, which may restart without a rebalance.

use std::time::Duration;

use corelog_protocol::ErrorCode;

use super::fixture::*;
use crate::group::classic::*;

/// A stable group of the static members `i0`, `i1` and so on, the first of which leads.
fn stable_static(fixture: &mut Fixture, names: &[&str]) -> Vec<Membership> {
    let joins: Vec<Token> = names
        .iter()
        .enumerate()
        .map(|(index, name)| fixture.send_join(join_static(name, &format!("i{index}"))))
        .collect();
    fixture.settle(&joins, names)
}

fn sync_as(fixture: &mut Fixture, membership: &Membership, instance_id: &str) -> Token {
    fixture.send_sync_as(SyncRequest {
        member_id: membership.0.clone(),
        instance_id: Some(instance_id.to_owned()),
        generation: membership.1,
        protocol_type: None,
        protocol: None,
        assignments: Vec::new(),
    })
}

#[test]
fn a_restart_within_the_session_gets_the_old_assignment_without_a_rebalance() {
    let mut fixture = Fixture::new();
    let memberships = stable_static(&mut fixture, &["a", "b"]);
    let records = fixture.records.len();
    let again = fixture.send_join(join_static("b", "i1"));
    let membership = fixture.membership(again);
    assert_ne!(membership.0, memberships[1].0);
    assert_eq!(membership.1, 1);
    assert_eq!(fixture.heartbeat(&memberships[0]), ErrorCode::None);
    let sync = sync_as(&mut fixture, &membership, "i1");
    assert_eq!(fixture.assigned(sync), bytes("b"));
    // The log must know the new id: another coordinator would fence it otherwise.
    assert_eq!(fixture.records.len(), records + 1);
    fixture.reload();
    assert_eq!(
        fixture.heartbeat_as(&membership, Some("i1")),
        ErrorCode::None
    );
}

#[test]
fn the_process_that_was_replaced_is_fenced_everywhere() {
    let mut fixture = Fixture::new();
    let memberships = stable_static(&mut fixture, &["a", "b"]);
    let old = &memberships[1];
    fixture.send_join(join_static("b", "i1"));
    assert_eq!(
        fixture.heartbeat_as(old, Some("i1")),
        ErrorCode::FencedInstanceId
    );
    let sync = sync_as(&mut fixture, old, "i1");
    assert_eq!(fixture.rejected(sync), ErrorCode::FencedInstanceId);
    let join = fixture.send_join(JoinRequest {
        member_id: Some(old.0.clone()),
        ..join_static("b", "i1")
    });
    assert_eq!(fixture.rejected(join), ErrorCode::FencedInstanceId);
    let leave = LeavingMember {
        instance_id: Some("i1".to_owned()),
        ..leaving(&old.0)
    };
    assert_eq!(fixture.leave(vec![leave]), [ErrorCode::FencedInstanceId]);
    let claim = CommitIdentity {
        member_id: Some(old.0.clone()),
        instance_id: Some("i1".to_owned()),
        generation: Some(1),
        is_transactional: false,
    };
    let rejected = fixture.group.check_commit(fixture.at.now, &claim);
    assert_eq!(code(rejected.as_ref().err()), ErrorCode::FencedInstanceId);
    // Without its instance id it is simply unknown.
    assert_eq!(fixture.heartbeat(old), ErrorCode::UnknownMemberId);
}

#[test]
fn a_request_that_waits_is_fenced_when_the_process_is_replaced() {
    let mut fixture = Fixture::new();
    let first = fixture.send_join(join_static("a", "i0"));
    let second = fixture.send_join(join_static("a", "i0"));
    assert_eq!(fixture.rejected(first), ErrorCode::FencedInstanceId);
    let other = fixture.send_join(join_static("b", "i1"));
    fixture.pass(seconds(6));
    let memberships = [second, other].map(|join| fixture.membership(join));
    let follower = [1, 0][usize::from(fixture.joined(second).members.is_empty())];
    let sync = sync_as(
        &mut fixture,
        &memberships[follower],
        &format!("i{follower}"),
    );
    assert!(fixture.waits(sync));
    let replaced = fixture.send_join(join_static("x", &format!("i{follower}")));
    assert_eq!(fixture.rejected(sync), ErrorCode::FencedInstanceId);
    // The leader's member list has the old id, so all members must rejoin.
    assert_eq!(fixture.group.state(), GroupState::PreparingRebalance);
    assert!(fixture.waits(replaced));
}

#[test]
fn a_leader_that_restarts_skips_the_assignment() {
    let mut fixture = Fixture::new();
    stable_static(&mut fixture, &["a", "b"]);
    let again = fixture.send_join(join_static("a", "i0"));
    let joined = fixture.joined(again);
    assert_eq!(joined.leader, Some(joined.member_id.clone()));
    assert!(joined.skip_assignment);
    assert_eq!(joined.members.len(), 2);
    let membership = fixture.membership(again);
    let sync = sync_as(&mut fixture, &membership, "i0");
    assert_eq!(fixture.assigned(sync), bytes("a"));
}

#[test]
fn an_old_client_that_restarts_as_leader_takes_itself_for_a_follower() {
    let mut fixture = Fixture::new();
    let memberships = stable_static(&mut fixture, &["a", "b"]);
    let again = fixture.send_join(JoinRequest {
        supports_skip_assignment: false,
        ..join_static("a", "i0")
    });
    let joined = fixture.joined(again);
    assert_eq!(
        joined.leader,
        Some(memberships[0].0.clone()),
        "its former self"
    );
    assert!(!joined.skip_assignment);
    assert!(joined.members.is_empty());
    // It is still the leader, so its rejoin triggers a rebalance.
    let leader = fixture.send_join(JoinRequest {
        member_id: Some(joined.member_id),
        ..join_static("a", "i0")
    });
    assert!(fixture.waits(leader));
}

#[test]
fn a_restart_that_changes_the_choice_of_the_protocol_sets_off_a_rebalance() {
    let mut fixture = Fixture::new();
    let memberships = stable_static(&mut fixture, &["a", "b"]);
    let again = fixture.send_join(JoinRequest {
        protocols: vec![protocol("sticky", "topics")],
        ..join_static("b", "i1")
    });
    assert!(fixture.waits(again));
    let leader = fixture.send_join(JoinRequest {
        member_id: Some(memberships[0].0.clone()),
        ..join_static("a", "i0")
    });
    assert_eq!(fixture.joined(leader).protocol.as_deref(), Some("sticky"));
    assert_eq!(fixture.joined(again).generation, 2);
}

#[test]
fn a_static_member_that_is_restarting_is_not_dropped_before_its_session_ends() {
    let mut fixture = Fixture::new();
    let quick = |request: JoinRequest| JoinRequest {
        rebalance_timeout: seconds(5),
        ..request
    };
    let joins = [
        fixture.send_join(quick(join_static("a", "i0"))),
        fixture.send_join(quick(join_static("b", "i1"))),
    ];
    fixture.pass(seconds(5));
    let memberships = fixture.settle(&joins, &["a", "b"]);
    let as_member = |index: usize, request| JoinRequest {
        member_id: Some(memberships[index].0.clone()),
        ..quick(request)
    };
    let leader = fixture.send_join(as_member(0, join_static("a", "i0")));
    fixture.pass(seconds(5));
    let joined = fixture.joined(leader);
    assert_eq!((joined.generation, joined.members.len()), (2, 2));
    // It returns before the sync deadline, which triggers a new rebalance.
    let back = fixture.send_join(quick(join_static("b", "i1")));
    let leader = fixture.send_join(as_member(0, join_static("a", "i0")));
    fixture.settle(&[leader, back], &["a", "b"]);
}

#[test]
fn when_only_static_members_are_left_the_rebalance_waits_for_them() {
    let mut fixture = Fixture::new();
    let memberships = stable_static(&mut fixture, &["a", "b"]);
    let changed = JoinRequest {
        member_id: Some(memberships[0].0.clone()),
        ..join_static("a", "i0")
    };
    let join = fixture.send_join(changed);
    let leave = LeavingMember {
        instance_id: Some("i0".to_owned()),
        ..leaving(&memberships[0].0)
    };
    fixture.leave(vec![leave]);
    assert_eq!(fixture.rejected(join), ErrorCode::UnknownMemberId);
    for _ in 0..14 {
        fixture.pass(seconds(5));
        let heartbeat_result = fixture.heartbeat_as(&memberships[1], Some("i1"));
        assert_eq!(
            heartbeat_result,
            ErrorCode::RebalanceInProgress,
            "nobody took its place"
        );
    }
    let again = fixture.send_join(JoinRequest {
        member_id: Some(memberships[1].0.clone()),
        ..join_static("b", "i1")
    });
    assert_eq!(fixture.joined(again).generation, 2);
}

/// One static member times out and the other does not rejoin. Kafka allows a zero rebalance
/// timeout, and extending the join phase by that would spin the shard until the session expired.
#[test]
fn a_rebalance_that_only_static_members_could_join_sleeps_between_its_looks() {
    for timeout in [Duration::ZERO, Duration::from_millis(1)] {
        let mut fixture = Fixture::new();
        let memberships = stable_static(&mut fixture, &["a", "b"]);
        let metadata = fixture
            .records
            .last_mut()
            .unwrap()
            .metadata
            .as_mut()
            .unwrap();
        for member in &mut metadata.members {
            member.rebalance_timeout = timeout;
            if member.instance_id.as_deref() == Some("i1") {
                member.session_timeout = seconds(60);
            }
        }
        fixture.reload();
        fixture.pass(SESSION);
        assert_eq!(fixture.group.state(), GroupState::PreparingRebalance);
        let ticks = fixture.pass(seconds(30));
        assert!(ticks <= 7, "{ticks} ticks with a time-out of {timeout:?}");
        assert_eq!(
            fixture.heartbeat_as(&memberships[1], Some("i1")),
            ErrorCode::RebalanceInProgress
        );
        // The member only heartbeats.
        let ticks = fixture.pass(seconds(59));
        assert!(ticks <= 13, "{ticks} ticks with a time-out of {timeout:?}");
        assert_eq!(fixture.group.state(), GroupState::PreparingRebalance);
        let ticks = fixture.pass(seconds(1));
        assert!(ticks <= 2, "{ticks} ticks with a time-out of {timeout:?}");
        assert_eq!(fixture.group.state(), GroupState::Empty);
    }
}

/// A member that joins meanwhile gets its response at the next deadline, without the others.
#[test]
fn a_static_member_that_joins_a_sleeping_rebalance_gets_a_response() {
    let mut fixture = Fixture::new();
    let memberships = stable_static(&mut fixture, &["a", "b", "c"]);
    let metadata = fixture
        .records
        .last_mut()
        .unwrap()
        .metadata
        .as_mut()
        .unwrap();
    for member in &mut metadata.members {
        member.rebalance_timeout = Duration::ZERO;
        if member.instance_id.as_deref() != Some("i0") {
            member.session_timeout = seconds(60);
        }
    }
    fixture.reload();
    fixture.pass(SESSION);
    let join = fixture.send_join(JoinRequest {
        member_id: Some(memberships[1].0.clone()),
        ..join_static("b", "i1")
    });
    assert!(fixture.waits(join), "the third member is expected");
    fixture.pass(seconds(5));
    assert_eq!(fixture.joined(join).generation, 2);
}

#[test]
fn an_administrator_removes_a_static_member_by_its_instance_id() {
    let mut fixture = Fixture::new();
    let memberships = stable_static(&mut fixture, &["a", "b"]);
    let by_instance = LeavingMember {
        member_id: None,
        instance_id: Some("i1".to_owned()),
        reason: None,
    };
    assert_eq!(fixture.leave(vec![by_instance.clone()]), [ErrorCode::None]);
    let heartbeat_result = fixture.heartbeat_as(&memberships[1], Some("i1"));
    assert_eq!(heartbeat_result, ErrorCode::UnknownMemberId);
    assert_eq!(
        fixture.heartbeat(&memberships[0]),
        ErrorCode::RebalanceInProgress
    );
    assert_eq!(
        fixture.leave(vec![by_instance]),
        [ErrorCode::UnknownMemberId]
    );
}
