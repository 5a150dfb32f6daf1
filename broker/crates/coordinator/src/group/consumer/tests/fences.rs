//! Fencing of unknown members and stale epochs.

use corelog_protocol::ErrorCode;

use super::fixture::{Fixture, going_on, heartbeat_with, join};
use crate::group::consumer::{HeartbeatEpoch, Partitions};

#[test]
fn unknown_members_must_join() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    assert_eq!(
        fixture.rejection(&going_on("a", 1)),
        ErrorCode::UnknownMemberId
    );
    let leaving = heartbeat_with("a", HeartbeatEpoch::Leave);
    assert_eq!(fixture.rejection(&leaving), ErrorCode::UnknownMemberId);
}

#[test]
fn epochs_ahead_and_behind_are_fenced() {
    let mut fixture = Fixture::new(&[("orders", 1)]);
    for member in ["a", "b", "c"] {
        fixture.join(member, &["orders"]);
        let owned = fixture.current("a").assigned;
        fixture.report("a", &owned);
    }
    assert_eq!(fixture.current("a").member_epoch, 3);
    for epoch in [1, 4] {
        let mut stale = going_on("a", epoch);
        stale.owned = Some(Partitions::new());
        assert_eq!(fixture.rejection(&stale), ErrorCode::FencedMemberEpoch);
    }
}

#[test]
fn a_member_that_missed_the_reply_goes_on_from_its_previous_epoch() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    let all = fixture.current("a").assigned;
    fixture.report("a", &all);
    fixture.join("b", &["orders"]);
    fixture.send_heartbeat("a");
    let kept = fixture.current("a").assigned;
    fixture.report("a", &kept);
    assert_eq!(fixture.current("a").member_epoch, 2);

    let mut retry = going_on("a", 1);
    assert_eq!(
        fixture.rejection(&retry),
        ErrorCode::FencedMemberEpoch,
        "owns who knows what"
    );
    retry.owned = Some(all);
    assert_eq!(
        fixture.rejection(&retry),
        ErrorCode::FencedMemberEpoch,
        "owns too much"
    );
    retry.owned = Some(kept.clone());
    let reply = fixture.send(&retry).unwrap();
    assert_eq!((reply.member_epoch, reply.assignment), (2, Some(kept)));
}

#[test]
fn a_member_that_joins_again_gets_its_partitions_again() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    let first = fixture.join("a", &["orders"]);
    let again = fixture.join("a", &["orders"]);
    assert_eq!(again, first);
}

#[test]
fn a_full_group_rejects_one_more_and_goes_on() {
    let config = crate::group::consumer::ConsumerGroupConfig {
        max_size: 1,
        ..Default::default()
    };
    let mut fixture = Fixture::with_config(&[("orders", 2)], config);
    fixture.join("a", &["orders"]);
    let rejected = fixture.rejection(&join("b", &["orders"]));
    assert_eq!(rejected, ErrorCode::GroupMaxSizeReached);
    fixture.join("a", &["orders"]);
}

#[test]
fn a_group_is_deleted_only_when_its_members_are_gone() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    let mut joining = join("a", &["orders"]);
    joining.subscribed_topic_regex = Some("o.*".to_owned());
    fixture.send(&joining).unwrap();
    let rejected = fixture.group.delete().expect_err("it has a member");
    assert_eq!(rejected.code(), ErrorCode::NonEmptyGroup);
    fixture
        .send(&heartbeat_with("a", HeartbeatEpoch::Leave))
        .unwrap();
    assert!(!fixture.group.is_gone());
    assert_eq!(fixture.group.delete().unwrap().len(), 2);
    assert!(fixture.group.is_gone());
}
