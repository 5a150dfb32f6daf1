use corelog_protocol::ErrorCode;
use corelog_types::MemberId;

use super::fixture::*;
use crate::group::classic::*;

#[test]
fn a_new_member_is_given_an_id_and_joins_with_it() {
    let mut fixture = Fixture::new();
    let id = fixture.given_id("app");
    assert!(id.as_str().starts_with("app-"));
    let join = fixture.send_join(rejoin("app", &id));
    fixture.pass(seconds(3));
    let joined = fixture.joined(join);
    assert_eq!(
        (joined.member_id.clone(), joined.generation),
        (id.clone(), 1)
    );
    assert_eq!(joined.leader, Some(id));
    assert_eq!(joined.protocol.as_deref(), Some("range"));
    assert_eq!(joined.members.len(), 1);
    assert_eq!(joined.members[0].metadata, bytes("topics"));
}

#[test]
fn an_old_client_joins_without_an_id() {
    let mut fixture = Fixture::new();
    let old = JoinRequest {
        requires_known_member_id: false,
        ..join("old")
    };
    let join = fixture.send_join(old);
    fixture.pass(seconds(3));
    assert_eq!(fixture.joined(join).generation, 1);
}

#[test]
fn a_pending_member_id_expires_after_the_session_timeout() {
    let mut fixture = Fixture::new();
    let id = fixture.given_id("app");
    assert!(!fixture.group.is_forgettable());
    fixture.pass(SESSION);
    assert!(fixture.group.is_forgettable());
    let late = fixture.send_join(rejoin("app", &id));
    assert_eq!(fixture.rejected(late), ErrorCode::UnknownMemberId);
}

#[test]
fn the_first_rebalance_waits_for_members_that_start_a_little_later() {
    let mut fixture = Fixture::new();
    let first = fixture.join_as_new("a");
    fixture.pass(seconds(2));
    let second = fixture.join_as_new("b");
    // The delay expires and is extended, because another member joined.
    fixture.pass(seconds(2));
    assert!(fixture.waits(first) && fixture.waits(second));
    fixture.pass(seconds(2));
    assert_eq!(fixture.joined(first).generation, 1);
    assert_eq!(fixture.joined(second).generation, 1);
    assert_eq!(fixture.joined(first).members.len(), 2);
    assert!(
        fixture.joined(second).members.is_empty(),
        "it does not lead"
    );
}

#[test]
fn the_first_rebalance_does_not_wait_beyond_the_rebalance_timeout() {
    let mut fixture = Fixture::new();
    let first = fixture.join_as_new("a");
    for second in 0..58 {
        fixture.pass(seconds(1));
        fixture.join_as_new(&format!("b{second}"));
    }
    assert!(fixture.waits(first));
    fixture.pass(seconds(2));
    assert_eq!(fixture.joined(first).generation, 1);
}

#[test]
fn a_member_that_comes_later_makes_the_others_join_again() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    let second = fixture.join_as_new("b");
    assert!(fixture.waits(second));
    assert_eq!(
        fixture.heartbeat(&memberships[0]),
        ErrorCode::RebalanceInProgress
    );
    let first = fixture.send_join(rejoin("a", &memberships[0].0));
    // All members have joined, so the phase ends before the timeout.
    assert_eq!(fixture.joined(first).generation, 2);
    assert_eq!(fixture.joined(second).generation, 2);
    fixture.settle(&[first, second], &["a", "b"]);
}

#[test]
fn a_rebalance_waits_for_the_one_that_was_given_an_id() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    let second = fixture.join_as_new("b");
    let third_id = fixture.given_id("c");
    let first = fixture.send_join(rejoin("a", &memberships[0].0));
    assert!(fixture.waits(first) && fixture.waits(second));
    let third = fixture.send_join(rejoin("c", &third_id));
    fixture.settle(&[first, second, third], &["a", "b", "c"]);
}

#[test]
fn a_member_that_does_not_join_again_in_time_is_dropped() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    let third = fixture.join_as_new("c");
    let second = fixture.send_join(rejoin("b", &memberships[1].0));
    // The first member's process is alive, but does not poll.
    for _ in 0..11 {
        fixture.pass(seconds(5));
        assert_eq!(
            fixture.heartbeat(&memberships[0]),
            ErrorCode::RebalanceInProgress
        );
    }
    assert!(fixture.waits(second));
    fixture.pass(seconds(5));
    assert_eq!(
        fixture.heartbeat(&memberships[0]),
        ErrorCode::UnknownMemberId
    );
    let leaders = [second, third].map(|join| fixture.joined(join).members.len());
    assert_eq!(
        leaders.iter().sum::<usize>(),
        2,
        "one of those who came leads"
    );
    fixture.settle(&[second, third], &["b", "c"]);
}

#[test]
fn a_new_member_that_waits_too_long_is_taken_for_gone() {
    let mut fixture = Fixture::new();
    let slow = JoinRequest {
        rebalance_timeout: seconds(3_600),
        ..join("a")
    };
    let id = fixture.given_id("a");
    let join = fixture.send_join(JoinRequest {
        member_id: Some(id.clone()),
        ..slow.clone()
    });
    fixture.pass(seconds(3));
    let membership = fixture.membership(join);
    fixture.send_sync(&membership, &[(&membership.0, "a")]);
    let new = fixture.join_as_new("b");
    for _ in 0..60 {
        fixture.pass(seconds(5));
        assert_eq!(
            fixture.heartbeat(&membership),
            ErrorCode::RebalanceInProgress
        );
    }
    assert_eq!(fixture.rejected(new), ErrorCode::UnknownMemberId);
    let again = fixture.send_join(JoinRequest {
        member_id: Some(id),
        ..slow
    });
    assert_eq!(fixture.joined(again).members.len(), 1);
}

#[test]
fn waiting_to_join_again_keeps_the_session_alive() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    fixture.join_as_new("c");
    let first = fixture.send_join(rejoin("a", &memberships[0].0));
    for _ in 0..11 {
        fixture.pass(seconds(5));
        assert_eq!(
            fixture.heartbeat(&memberships[1]),
            ErrorCode::RebalanceInProgress
        );
    }
    assert!(fixture.waits(first));
    let second = fixture.send_join(rejoin("b", &memberships[1].0));
    assert_eq!(fixture.joined(first).generation, 2);
    assert_eq!(fixture.joined(second).generation, 2);
}

#[test]
fn a_second_join_supersedes_the_one_that_waits() {
    let mut fixture = Fixture::new();
    let id = fixture.given_id("a");
    let lost = fixture.send_join(rejoin("a", &id));
    let join = fixture.send_join(rejoin("a", &id));
    assert_eq!(fixture.rejected(lost), ErrorCode::RebalanceInProgress);
    fixture.pass(seconds(3));
    assert_eq!(fixture.joined(join).generation, 1);
}

#[test]
fn a_follower_that_rejoins_unchanged_gets_the_current_generation() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    let again = fixture.send_join(rejoin("b", &memberships[1].0));
    assert_eq!(fixture.joined(again).generation, 1);
    assert_eq!(fixture.group.state(), GroupState::Stable);
    let sync = fixture.send_sync(&memberships[1], &[]);
    assert_eq!(fixture.assigned(sync), bytes("b"));
}

#[test]
fn the_leader_or_a_changed_subscription_sets_off_a_rebalance() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    let leader = fixture.send_join(rejoin("a", &memberships[0].0));
    assert!(fixture.waits(leader));
    assert_eq!(
        fixture.heartbeat(&memberships[1]),
        ErrorCode::RebalanceInProgress
    );
    let follower = fixture.send_join(rejoin("b", &memberships[1].0));
    let memberships = fixture.settle(&[leader, follower], &["a", "b"]);

    let changed = fixture.send_join(JoinRequest {
        protocols: vec![protocol("range", "other topics"), protocol("sticky", "")],
        ..rejoin("b", &memberships[1].0)
    });
    assert!(fixture.waits(changed));
    let leader = fixture.send_join(rejoin("a", &memberships[0].0));
    let members = fixture.joined(leader).members;
    assert!(
        members
            .iter()
            .any(|member| member.metadata == bytes("other topics"))
    );
}

#[test]
fn joining_again_before_the_leader_synced_repeats_the_reply() {
    let mut fixture = Fixture::new();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let leader = fixture.membership(joins[0]);
    let again = fixture.send_join(rejoin("a", &leader.0));
    assert_eq!(fixture.joined(again), fixture.joined(joins[0]));
    assert_eq!(fixture.group.state(), GroupState::CompletingRebalance);
    // With another subscription everyone has to join again.
    let sync = fixture.send_sync(&fixture.membership(joins[1]), &[]);
    let changed = fixture.send_join(JoinRequest {
        protocols: vec![protocol("range", "other topics")],
        ..rejoin("a", &leader.0)
    });
    assert_eq!(fixture.rejected(sync), ErrorCode::RebalanceInProgress);
    assert!(fixture.waits(changed));
}

#[test]
fn members_choose_a_protocol_that_all_support() {
    let mut fixture = Fixture::new();
    let with = |client: &str, id: MemberId, names: &[&str]| JoinRequest {
        protocols: names.iter().map(|name| protocol(name, name)).collect(),
        ..rejoin(client, &id)
    };
    let ids = ["a", "b", "c"].map(|client| fixture.given_id(client));
    let [a, b, c] = ids;
    let first = fixture.send_join(with("a", a, &["x", "range", "sticky"]));
    let second = fixture.send_join(with("b", b, &["sticky", "range", "y"]));
    let third = fixture.send_join(with("c", c, &["sticky", "range"]));
    fixture.pass(seconds(6));
    for join in [first, second, third] {
        assert_eq!(fixture.joined(join).protocol.as_deref(), Some("sticky"));
    }
    assert_eq!(fixture.joined(first).members[0].metadata, bytes("sticky"));
}

#[test]
fn a_member_without_a_common_protocol_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.stable(&["a"]);
    let unknown_member = fixture.send_join(JoinRequest {
        protocols: vec![protocol("x", "")],
        ..join("b")
    });
    assert_eq!(
        fixture.rejected(unknown_member),
        ErrorCode::InconsistentGroupProtocol
    );
    let connect = fixture.send_join(JoinRequest {
        protocol_type: "connect".to_owned(),
        ..join("b")
    });
    assert_eq!(
        fixture.rejected(connect),
        ErrorCode::InconsistentGroupProtocol
    );
    assert_eq!(fixture.group.state(), GroupState::Stable);

    let mut empty = Fixture::new();
    for (protocol_type, protocols) in [("consumer", vec![]), ("", vec![protocol("range", "")])] {
        let join = empty.send_join(JoinRequest {
            protocol_type: protocol_type.to_owned(),
            protocols,
            ..join("a")
        });
        assert_eq!(empty.rejected(join), ErrorCode::InconsistentGroupProtocol);
    }
}

#[test]
fn an_empty_group_may_change_its_type() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    fixture.leave(vec![leaving(&memberships[0].0)]);
    assert_eq!(fixture.group.state(), GroupState::Empty);
    let connect = JoinRequest {
        protocol_type: "connect".to_owned(),
        requires_known_member_id: false,
        ..join("b")
    };
    let join = fixture.send_join(connect);
    fixture.pass(seconds(3));
    assert_eq!(
        fixture.joined(join).protocol_type.as_deref(),
        Some("connect")
    );
}

#[test]
fn joining_again_keeps_the_session_alive() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    fixture.pass(seconds(9));
    fixture.heartbeat(&memberships[0]);
    fixture.send_join(rejoin("b", &memberships[1].0));
    fixture.pass(seconds(9));
    assert_eq!(fixture.heartbeat(&memberships[1]), ErrorCode::None);
}

#[test]
fn the_leader_goes_on_leading_when_it_joins_again() {
    let mut fixture = Fixture::new();
    // Ids sort by name: the leader is neither the first nor the last.
    let memberships = fixture.stable(&["b", "a", "c"]);
    let leader = fixture.send_join(rejoin("b", &memberships[0].0));
    assert!(fixture.waits(leader));
    let followers = [1, 2].map(|index| fixture.send_join(rejoin("x", &memberships[index].0)));
    for join in followers.into_iter().chain([leader]) {
        assert_eq!(
            fixture.joined(join).leader.as_ref(),
            Some(&memberships[0].0)
        );
    }
}

#[test]
fn of_two_protocols_with_as_many_votes_the_first_by_name_wins() {
    let mut fixture = Fixture::new();
    let joins = [["sticky", "range"], ["range", "sticky"]].map(|names| {
        let id = fixture.given_id("x");
        fixture.send_join(JoinRequest {
            protocols: names.map(|name| protocol(name, "")).to_vec(),
            ..rejoin("x", &id)
        })
    });
    fixture.pass(seconds(6));
    for join in joins {
        assert_eq!(fixture.joined(join).protocol.as_deref(), Some("range"));
    }
}
