use std::rc::Rc;

use corelog_config::ByteSize;
use corelog_protocol::ErrorCode;

use super::fixture::{Fixture, go_on, join, load};
use crate::group::consumer::{Heartbeat, HeartbeatEpoch};
use crate::group::coordinator::{Coordinator, GroupBudget};

/// Is charged 138 KiB.
fn large(member: &str) -> Heartbeat {
    Heartbeat {
        subscribed_topic_names: Some((0..2_000).map(|it| format!("{it:0200}")).collect()),
        ..join(member, &[])
    }
}

/// Has room for one large member.
fn sharing(budget: &Rc<GroupBudget>) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.config.classic.max_metadata = ByteSize::bytes(100_000);
    fixture.config.classic.max_record = ByteSize::bytes(100_000);
    fixture.coordinator = Coordinator::with_budget(fixture.config.clone(), Rc::clone(budget));
    fixture
}

#[test]
fn coordinators_share_the_memory_for_large_groups() {
    let budget = Rc::new(GroupBudget::default());
    let (mut first, mut second) = (sharing(&budget), sharing(&budget));
    first.heartbeat("a", large("m")).unwrap();
    let rejected = second.heartbeat("b", large("m")).unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::GroupMaxSizeReached);
    second.heartbeat("c", join("m", &["orders"])).unwrap();

    first
        .heartbeat("a", go_on("m", HeartbeatEpoch::Leave, None))
        .unwrap();
    second.heartbeat("b", large("m")).unwrap();
    drop(second);
    first.heartbeat("a", large("m")).unwrap();
}

#[test]
fn groups_beyond_the_budget_are_loaded_and_do_not_grow() {
    let mut before = Fixture::new();
    before.heartbeat("a", large("m")).unwrap();
    before.heartbeat("b", large("m")).unwrap();
    let mut after = sharing(&Rc::default());
    after.coordinator = load(&after.config, &before.log);
    after.coordinator.loaded(after.now);
    after.heartbeat("a", large("m")).unwrap();
    after.heartbeat("b", large("m")).unwrap();
    let rejected = after.heartbeat("a", large("n")).unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::GroupMaxSizeReached);
}
