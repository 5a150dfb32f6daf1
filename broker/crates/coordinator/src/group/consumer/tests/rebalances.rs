//! How partitions go from member to member.

use std::time::Duration;

use super::fixture::{Fixture, REBALANCE_TIMEOUT};
use crate::group::consumer::{GroupState, MemberState, Partitions};

/// All members acknowledge their assignments until the group is stable.
#[track_caller]
fn settle(fixture: &mut Fixture, members: &[&str]) {
    for _ in 0..10 {
        for member in members {
            let owned = fixture.current(member).assigned;
            fixture.report(member, &owned);
        }
    }
    assert_eq!(fixture.group.group_state(), GroupState::Stable);
}

fn sizes(fixture: &Fixture) -> Vec<usize> {
    let members = fixture.group.describe().members;
    members.iter().map(|m| m.current.assigned.len()).collect()
}

#[test]
fn three_consumers_on_three_partitions_get_one_each_and_a_fourth_idles() {
    let mut fixture = Fixture::new(&[("orders", 3)]);
    let first = fixture.join("a", &["orders"]);
    assert_eq!(first.assignment, Some(fixture.cluster.partitions("orders")));
    fixture.join("b", &["orders"]);
    fixture.join("c", &["orders"]);
    settle(&mut fixture, &["a", "b", "c"]);
    assert_eq!(sizes(&fixture), [1, 1, 1]);

    let before = fixture.group.describe();
    let idle = fixture.join("d", &["orders"]);
    assert_eq!(idle.assignment, Some(Partitions::new()));
    settle(&mut fixture, &["a", "b", "c", "d"]);
    assert_eq!(sizes(&fixture), [1, 1, 1, 0]);
    for (before, now) in before.members.iter().zip(fixture.group.describe().members) {
        assert_eq!(
            before.current.assigned, now.current.assigned,
            "nobody moved"
        );
    }
}

#[test]
fn when_one_leaves_the_idle_consumer_takes_over_at_once() {
    let mut fixture = Fixture::new(&[("orders", 3)]);
    let members = ["a", "b", "c", "d"];
    for member in members {
        fixture.join(member, &["orders"]);
    }
    settle(&mut fixture, &members);
    let freed = fixture.current("b").assigned;

    let leaving =
        super::fixture::heartbeat_with("b", crate::group::consumer::HeartbeatEpoch::Leave);
    assert_eq!(fixture.send(&leaving).unwrap().member_epoch, -1);
    assert!(!fixture.is_member("b"));
    assert_eq!(fixture.group.group_state(), GroupState::Assigning);
    assert_eq!(fixture.send_heartbeat("d").assignment, Some(freed));
    settle(&mut fixture, &["a", "c", "d"]);
    assert_eq!(sizes(&fixture), [1, 1, 1]);
}

#[test]
fn a_partition_goes_to_another_member_only_when_it_was_reported_as_revoked() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    let all = fixture.current("a").assigned;
    fixture.report("a", &all);

    let joined = fixture.join("b", &["orders"]);
    assert_eq!(joined.assignment, Some(Partitions::new()));
    assert_eq!(joined.member_epoch, 2);
    assert_eq!(
        fixture.current("b").state,
        MemberState::UnreleasedPartitions
    );
    assert_eq!(fixture.group.group_state(), GroupState::Reconciling);

    let response = fixture.send_heartbeat("a");
    let kept = response.assignment.unwrap();
    assert_eq!(
        (response.member_epoch, kept.len()),
        (1, 1),
        "its epoch waits"
    );
    assert_eq!(fixture.current("a").state, MemberState::UnrevokedPartitions);
    fixture.report("a", &all);
    assert_eq!(
        fixture.send_heartbeat("b").assignment,
        None,
        "a still owns both"
    );

    assert_eq!(fixture.report("a", &kept).member_epoch, 2);
    assert_eq!(fixture.send_heartbeat("b").assignment, Some(&all - &kept));
    assert_eq!(fixture.group.group_state(), GroupState::Stable);
    assert_eq!(fixture.send_heartbeat("a").assignment, None, "all is said");
}

#[test]
fn a_member_that_keeps_what_it_must_revoke_is_fenced_at_its_rebalance_timeout() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    let all = fixture.current("a").assigned;
    fixture.report("a", &all);
    fixture.join("b", &["orders"]);
    fixture.report("a", &all);
    let notified_at = fixture.now;

    fixture.pass(REBALANCE_TIMEOUT - Duration::from_millis(1));
    assert!(fixture.is_member("a"));
    fixture.report("a", &all);
    fixture.send_heartbeat("b");
    fixture.miss_deadline();
    assert_eq!(fixture.now, notified_at + REBALANCE_TIMEOUT);
    assert!(!fixture.is_member("a"));
    assert_eq!(fixture.send_heartbeat("b").assignment, Some(all));
}

#[test]
fn a_member_that_revokes_in_time_is_not_fenced() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    let all = fixture.current("a").assigned;
    fixture.report("a", &all);
    fixture.join("b", &["orders"]);
    fixture.report("a", &all);
    let kept = fixture.current("a").assigned;
    fixture.pass(REBALANCE_TIMEOUT - Duration::from_millis(1));
    fixture.report("a", &kept);
    fixture.send_heartbeat("b");
    fixture.pass(Duration::from_secs(10));
    assert!(fixture.is_member("a"));
}

#[test]
fn a_crashed_member_is_missed_at_its_session_timeout() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    fixture.join("b", &["orders"]);
    settle(&mut fixture, &["a", "b"]);
    let session = fixture.join("b", &["orders"]).session_timeout;
    assert_eq!(session, Duration::from_secs(45));
    let crashed_at = fixture.now;
    for _ in 0..8 {
        fixture.pass(Duration::from_secs(5));
        fixture.send_heartbeat("b");
        assert!(fixture.is_member("a"));
    }
    fixture.miss_deadline();
    assert_eq!(fixture.now, crashed_at + session);
    assert!(!fixture.is_member("a"));
    assert_eq!(
        fixture.send_heartbeat("b").assignment,
        Some(fixture.cluster.partitions("orders"))
    );
}

#[test]
fn new_partitions_are_assigned_and_deleted_ones_are_taken_back() {
    let mut fixture = Fixture::new(&[("orders", 1), ("bills", 1)]);
    fixture.join("a", &["orders", "bills"]);
    settle(&mut fixture, &["a"]);
    fixture.cluster.add_partitions("orders", 2);
    settle(&mut fixture, &["a"]);
    let orders = fixture.cluster.partitions("orders");
    let bills = fixture.cluster.partitions("bills");
    assert_eq!(fixture.current("a").assigned, &orders | &bills);

    fixture.cluster.delete("bills");
    settle(&mut fixture, &["a"]);
    assert_eq!(fixture.current("a").assigned, orders);
}

#[test]
fn a_topic_created_again_is_another_topic() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    let old = fixture.cluster.partitions("orders");
    fixture.report("a", &old);
    fixture.cluster.delete("orders");
    fixture.cluster.create("orders", 2);
    let new = fixture.cluster.partitions("orders");
    assert!(new.is_disjoint(&old));
    assert_eq!(
        fixture.report("a", &old).assignment,
        Some(Partitions::new())
    );
    assert_eq!(
        fixture.report("a", &Partitions::new()).assignment,
        Some(new)
    );
}

#[test]
fn an_unsubscribed_topic_causes_no_rebalance() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    settle(&mut fixture, &["a"]);
    let written = fixture.log.len();
    fixture.cluster.create("bills", 9);
    fixture.send_heartbeat("a");
    assert_eq!(
        fixture.log.len(),
        written,
        "heartbeats of a stable group are free"
    );
}

#[test]
fn the_assignor_that_most_members_ask_for_is_used() {
    let topics = [("orders", 3), ("bills", 3)];
    let mut fixture = Fixture::new(&topics);
    for member in ["a", "b", "c"] {
        let mut joining = super::fixture::join(member, &["orders", "bills"]);
        joining.server_assignor = Some(String::from(match member {
            "a" => "uniform",
            _ => "range",
        }));
        fixture.send(&joining).unwrap();
    }
    settle(&mut fixture, &["a", "b", "c"]);
    assert_eq!(fixture.group.describe().assignor.name(), "range");
    for member in fixture.group.describe().members {
        let assigned = member.current.assigned;
        let indexes = |topic| {
            let of_topic = &assigned & &fixture.cluster.partitions(topic);
            let indexes = of_topic.iter().map(|p| p.partition);
            indexes.collect::<Vec<_>>()
        };
        assert_eq!(indexes("orders"), indexes("bills"));
    }
}

#[test]
fn a_member_can_change_its_assignor() {
    let mut fixture = Fixture::new(&[("orders", 1), ("bills", 1)]);
    for member in ["a", "b"] {
        let mut joining = super::fixture::join(member, &["orders", "bills"]);
        joining.server_assignor = Some("range".to_owned());
        fixture.send(&joining).unwrap();
    }
    settle(&mut fixture, &["a", "b"]);
    assert_eq!(sizes(&fixture), [2, 0], "one range of each topic");
    for member in ["a", "b"] {
        let epoch = fixture.current(member).member_epoch;
        let mut changing = super::fixture::going_on(member, epoch);
        changing.server_assignor = Some("uniform".to_owned());
        fixture.send(&changing).unwrap();
    }
    settle(&mut fixture, &["a", "b"]);
    assert_eq!(sizes(&fixture), [1, 1]);
}

/// A size that must settle within three seconds of the last join, so rounds are few.
#[test]
fn a_hundred_members_share_a_thousand_partitions_within_a_few_heartbeats() {
    let mut fixture = Fixture::new(&[("orders", 1_000)]);
    let members: Vec<String> = (0..100).map(|number| format!("m{number}")).collect();
    for member in &members {
        fixture.join(member, &["orders"]);
    }
    for _ in 0..3 {
        for member in &members {
            let owned = fixture.current(member).assigned;
            fixture.report(member, &owned);
        }
    }
    assert_eq!(fixture.group.group_state(), GroupState::Stable);
    assert!(sizes(&fixture).iter().all(|size| *size == 10));
}
