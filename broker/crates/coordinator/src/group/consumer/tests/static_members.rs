//! Members with an instance id, which may stop and start without a rebalance.

use corelog_protocol::ErrorCode;

use super::fixture::{Fixture, as_instance, going_on, heartbeat_with, join};
use crate::group::consumer::{HeartbeatEpoch, STATIC_MEMBER_AWAY};

fn leave_temporarily(fixture: &mut Fixture, member: &str, instance: &str) {
    let leaving = as_instance(
        instance,
        heartbeat_with(member, HeartbeatEpoch::LeaveTemporarily),
    );
    let reply = fixture.send(&leaving).unwrap();
    assert_eq!(reply.member_epoch, STATIC_MEMBER_AWAY);
}

/// Two members with two partitions; `a` is static.
fn stable_pair() -> Fixture {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture
        .send(&as_instance("one", join("a", &["orders"])))
        .unwrap();
    fixture.join("b", &["orders"]);
    fixture.send_heartbeat("a");
    let kept = fixture.current("a").assigned;
    fixture.report("a", &kept);
    fixture.send_heartbeat("b");
    fixture
}

#[test]
fn a_static_member_returns_under_another_id_without_a_rebalance() {
    let mut fixture = stable_pair();
    let held = fixture.current("a").assigned;
    let epoch = fixture.group.describe().epoch;
    leave_temporarily(&mut fixture, "a", "one");
    assert_eq!(
        fixture.send_heartbeat("b").assignment,
        None,
        "nobody takes over"
    );

    let returning = as_instance("one", join("a2", &["orders"]));
    let reply = fixture.send(&returning).unwrap();
    assert_eq!(reply.assignment, Some(held));
    assert_eq!(reply.member_epoch, epoch);
    assert_eq!(fixture.group.describe().epoch, epoch, "no rebalance");
    assert!(!fixture.is_member("a"));
}

#[test]
fn a_static_member_returns_under_its_own_id_too() {
    let mut fixture = stable_pair();
    let held = fixture.current("a").assigned;
    leave_temporarily(&mut fixture, "a", "one");
    let returning = as_instance("one", join("a", &["orders"]));
    let reply = fixture.send(&returning).unwrap();
    assert_eq!((reply.member_epoch, reply.assignment), (2, Some(held)));
}

#[test]
fn a_static_member_that_does_not_return_is_missed_at_its_session_timeout() {
    let mut fixture = stable_pair();
    leave_temporarily(&mut fixture, "a", "one");
    let session = fixture.send_heartbeat("b").session_timeout;
    fixture.pass(session / 2);
    fixture.send_heartbeat("b");
    fixture.pass(session / 2);
    assert!(!fixture.is_member("a"));
    assert_eq!(
        fixture.send_heartbeat("b").assignment,
        Some(fixture.cluster.partitions("orders"))
    );
}

#[test]
fn an_instance_id_in_use_is_not_given_away() {
    let mut fixture = stable_pair();
    let second = as_instance("one", join("c", &["orders"]));
    assert_eq!(fixture.rejection(&second), ErrorCode::UnreleasedInstanceId);
}

#[test]
fn a_replaced_static_member_is_fenced() {
    let mut fixture = stable_pair();
    leave_temporarily(&mut fixture, "a", "one");
    fixture
        .send(&as_instance("one", join("a2", &["orders"])))
        .unwrap();
    let old = as_instance("one", going_on("a", 2));
    assert_eq!(fixture.rejection(&old), ErrorCode::FencedInstanceId);
    let leaving = as_instance("one", heartbeat_with("a", HeartbeatEpoch::Leave));
    assert_eq!(fixture.rejection(&leaving), ErrorCode::FencedInstanceId);
    let unknown = as_instance("two", going_on("a", 2));
    assert_eq!(fixture.rejection(&unknown), ErrorCode::UnknownMemberId);
}

#[test]
fn a_heartbeat_after_a_temporary_leave_is_fenced() {
    let mut fixture = stable_pair();
    leave_temporarily(&mut fixture, "a", "one");
    let mut late = as_instance("one", going_on("a", 2));
    late.owned = Some(Default::default());
    assert_eq!(fixture.rejection(&late), ErrorCode::FencedMemberEpoch);
}
