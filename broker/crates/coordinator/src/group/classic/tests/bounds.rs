//! Behaviour at each configured limit.

use std::time::Duration;

use corelog_config::ByteSize;
use corelog_protocol::ErrorCode;

use super::fixture::*;
use crate::group::classic::*;

fn at_most(max_members: usize) -> Fixture {
    Fixture::with(ClassicConfig {
        max_members,
        ..ClassicConfig::default()
    })
}

#[test]
fn a_stable_group_takes_members_up_to_its_size() {
    let mut fixture = at_most(2);
    let memberships = fixture.stable(&["a", "b"]);
    let third = fixture.send_join(join("c"));
    assert_eq!(fixture.rejected(third), ErrorCode::GroupMaxSizeReached);
    assert_eq!(fixture.group.state(), GroupState::Stable);
    let known = fixture.send_join(rejoin("b", &memberships[1].0));
    assert_eq!(fixture.joined(known).generation, 1);
}

#[test]
fn the_first_members_to_join_fill_the_group() {
    let mut fixture = at_most(2);
    let ids = ["a", "b", "c"].map(|client| {
        let token = fixture.send_join(join(client));
        match fixture.reply(token) {
            Some(Reply::Join(Err(ClassicError::MemberIdRequired { member_id }))) => {
                Some(member_id.clone())
            }
            _ => None,
        }
    });
    assert_eq!(ids[2], None, "no more ids than places are given out");
    for client in ["a", "b"] {
        fixture.send_join(JoinRequest {
            requires_known_member_id: false,
            ..join(client)
        });
    }
    let late = fixture.send_join(rejoin("a", ids[0].as_ref().unwrap()));
    assert_eq!(fixture.rejected(late), ErrorCode::GroupMaxSizeReached);
}

#[test]
fn a_member_without_a_place_is_not_waited_for() {
    let mut fixture = at_most(3);
    let memberships = fixture.stable(&["a", "b", "c"]);
    // The limit was lowered.
    fixture.group.config.max_members = 2;
    let joins = [0, 1].map(|index| fixture.send_join(rejoin("x", &memberships[index].0)));
    assert!(fixture.waits(joins[0]));
    let third = fixture.send_join(rejoin("c", &memberships[2].0));
    assert_eq!(fixture.rejected(third), ErrorCode::GroupMaxSizeReached);
    fixture.settle(&joins, &["a", "b"]);
}

#[test]
fn session_timeouts_lie_between_their_bounds() {
    let mut fixture = Fixture::new();
    for (timeout, expected) in [
        (seconds(5), ErrorCode::InvalidSessionTimeout),
        (seconds(6), ErrorCode::MemberIdRequired),
        (seconds(1_800), ErrorCode::MemberIdRequired),
        (seconds(1_801), ErrorCode::InvalidSessionTimeout),
    ] {
        let join = fixture.send_join(JoinRequest {
            session_timeout: timeout,
            ..join("a")
        });
        assert_eq!(fixture.rejected(join), expected, "{timeout:?}");
    }
}

#[test]
fn the_bounds_of_session_timeouts_can_be_set() {
    let mut fixture = Fixture::with(ClassicConfig {
        min_session_timeout: seconds(1),
        max_session_timeout: seconds(2),
        ..ClassicConfig::default()
    });
    for (timeout, expected) in [
        (Duration::from_millis(999), ErrorCode::InvalidSessionTimeout),
        (seconds(1), ErrorCode::MemberIdRequired),
        (seconds(2), ErrorCode::MemberIdRequired),
        (
            Duration::from_millis(2_001),
            ErrorCode::InvalidSessionTimeout,
        ),
    ] {
        let join = fixture.send_join(JoinRequest {
            session_timeout: timeout,
            ..join("a")
        });
        assert_eq!(fixture.rejected(join), expected, "{timeout:?}");
    }
}

#[test]
fn the_initial_delay_can_be_set() {
    let mut fixture = Fixture::with(ClassicConfig {
        initial_rebalance_delay: seconds(10),
        ..ClassicConfig::default()
    });
    let first = fixture.join_as_new("a");
    fixture.pass(Duration::from_millis(9_999));
    assert!(fixture.waits(first));
    let second = fixture.join_as_new("b");
    fixture.pass(Duration::from_millis(10_000));
    assert!(fixture.waits(second), "the second member puts the end off");
    fixture.pass(Duration::from_millis(1));
    for join in [first, second] {
        assert_eq!(fixture.joined(join).generation, 1);
    }
}

#[test]
fn without_an_initial_delay_a_group_begins_at_once() {
    let mut fixture = Fixture::with(ClassicConfig {
        initial_rebalance_delay: Duration::ZERO,
        ..ClassicConfig::default()
    });
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(Duration::ZERO);
    for join in joins {
        assert_eq!(fixture.joined(join).generation, 1);
    }
}

/// After the delay, the remaining rebalance timeout may be below the timer resolution.
#[test]
fn an_initial_delay_is_over_with_the_rebalance_timeout() {
    let mut fixture = Fixture::with(ClassicConfig {
        initial_rebalance_delay: seconds(60) - Duration::from_nanos(1),
        ..ClassicConfig::default()
    });
    let first = fixture.join_as_new("a");
    let second = fixture.join_as_new("b");
    fixture.pass(REBALANCE - Duration::from_nanos(1));
    assert!(fixture.waits(first) && fixture.waits(second));
    fixture.pass(Duration::from_nanos(1));
    assert_eq!(fixture.joined(first).generation, 1);
}

/// No member can sync within a zero timeout, but every rebalance must still terminate.
#[test]
fn a_member_without_time_to_rebalance_is_gone_soon() {
    let mut fixture = Fixture::new();
    for generation in [1, 3] {
        let id = fixture.given_id("a");
        let join = fixture.send_join(JoinRequest {
            rebalance_timeout: Duration::ZERO,
            ..rejoin("a", &id)
        });
        fixture.pass(seconds(3));
        assert_eq!(fixture.joined(join).generation, generation);
        assert_eq!(fixture.group.state(), GroupState::Empty);
    }
}

fn small() -> Fixture {
    Fixture::with(ClassicConfig {
        max_metadata: ByteSize::bytes(1_000),
        max_record: ByteSize::bytes(1_000),
        ..ClassicConfig::default()
    })
}

#[test]
fn subscriptions_share_a_budget() {
    let mut fixture = small();
    let with = |length: usize, names: usize| JoinRequest {
        protocols: vec![protocol("range", &"x".repeat(length)); names],
        requires_known_member_id: false,
        ..join("a")
    };
    // Empty protocols are not free.
    for (length, names) in [(1_000, 1), (0, 20)] {
        let join = fixture.send_join(with(length, names));
        assert_eq!(fixture.rejected(join), ErrorCode::GroupMaxSizeReached);
    }
    let first = fixture.send_join(with(400, 1));
    assert!(fixture.waits(first));
    let second = fixture.send_join(with(400, 1));
    assert_eq!(fixture.rejected(second), ErrorCode::GroupMaxSizeReached);
    fixture.pass(seconds(3));
    // A member's own old subscription does not count against its new one.
    let membership = fixture.membership(first);
    let again = fixture.send_join(JoinRequest {
        member_id: Some(membership.0),
        ..with(800, 1)
    });
    assert_eq!(fixture.joined(again).generation, 2);
}

#[test]
fn one_protocol_of_each_member_counts_for_the_record() {
    let mut fixture = Fixture::with(ClassicConfig {
        max_record: ByteSize::bytes(10_000),
        ..ClassicConfig::default()
    });
    let subscription = "x".repeat(4_000);
    let joins = ["a", "b", "c"].map(|client| {
        fixture.send_join(JoinRequest {
            protocols: vec![
                protocol("range", &subscription),
                protocol("sticky", &subscription),
            ],
            requires_known_member_id: false,
            ..join(client)
        })
    });
    assert_eq!(fixture.rejected(joins[2]), ErrorCode::GroupMaxSizeReached);
    fixture.pass(seconds(6));
    let [leader, follower] = [0, 1].map(|index| fixture.membership(joins[index]));
    let sync = fixture.send_sync(&leader, &[(&follower.0, &subscription)]);
    assert_eq!(fixture.rejected(sync), ErrorCode::UnknownServerError);
}

#[test]
fn pending_member_ids_count_too() {
    let mut fixture = small();
    let long = "x".repeat(500);
    fixture.given_id(&long);
    let second = fixture.send_join(join(&long));
    assert_eq!(fixture.rejected(second), ErrorCode::GroupMaxSizeReached);
    fixture.pass(SESSION);
    fixture.given_id(&long);
}

#[test]
fn assignments_beyond_the_budget_are_rejected_and_the_group_goes_on() {
    let mut fixture = small();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let memberships = joins.map(|join| fixture.membership(join));
    let follower = fixture.send_sync(&memberships[1], &[]);
    let huge = "x".repeat(1_001);
    let leader = fixture.send_sync(&memberships[0], &[(&memberships[1].0, &huge)]);
    assert_eq!(fixture.rejected(leader), ErrorCode::UnknownServerError);
    assert_eq!(fixture.rejected(follower), ErrorCode::RebalanceInProgress);
    assert!(fixture.records.is_empty());
    let joins = [0, 1].map(|index| fixture.send_join(rejoin("x", &memberships[index].0)));
    fixture.settle(&joins, &["a", "b"]);
}

#[test]
fn a_long_client_id_makes_no_long_member_id() {
    let mut fixture = Fixture::new();
    // A character of two bytes lies across the limit.
    let long = format!("x{}", "ä".repeat(16_000));
    let id = fixture.given_id(&long);
    assert!(id.as_str().len() < 300);
    assert!(id.as_str().starts_with("xää"));
}
