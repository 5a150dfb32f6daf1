use corelog_protocol::ErrorCode;
use corelog_types::MemberId;

use super::fixture::*;
use crate::group::classic::*;

#[test]
fn the_last_member_leaves_an_empty_group_on_record() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    assert_eq!(
        fixture.leave(vec![leaving(&memberships[0].0)]),
        [ErrorCode::None]
    );
    assert_eq!(fixture.group.state(), GroupState::Empty);
    let metadata = fixture.records.last().unwrap().metadata.clone().unwrap();
    assert_eq!(metadata.generation, 2);
    assert_eq!(metadata.protocol_type.as_deref(), Some("consumer"));
    assert_eq!((metadata.protocol, metadata.leader), (None, None));
    assert!(metadata.members.is_empty());
    assert!(
        !fixture.group.is_forgettable(),
        "the log has a record of it"
    );
    assert_eq!(fixture.group.next_deadline(), None);
}

#[test]
fn several_leave_with_one_rebalance() {
    let mut fixture = Fixture::new();
    let mut memberships = fixture.stable(&["a", "b", "c"]);
    let left = fixture.leave(vec![leaving(&memberships[0].0), leaving(&memberships[1].0)]);
    assert_eq!(left, [ErrorCode::None, ErrorCode::None]);
    let last = memberships.remove(2);
    assert_eq!(fixture.heartbeat(&last), ErrorCode::RebalanceInProgress);
    let again = fixture.send_join(rejoin("c", &last.0));
    assert_eq!(fixture.joined(again).generation, 2);
    fixture.settle(&[again], &["c"]);
}

#[test]
fn each_member_that_leaves_has_its_own_result() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    let unused = fixture.given_id("b");
    let nobody = LeavingMember {
        member_id: None,
        instance_id: Some("nobody".to_owned()),
        reason: None,
    };
    let unknown_member = leaving(&MemberId::new("stranger"));
    let left = fixture.leave(vec![
        nobody,
        unknown_member,
        leaving(&unused),
        leaving(&memberships[0].0),
    ]);
    assert_eq!(
        left,
        [
            ErrorCode::UnknownMemberId,
            ErrorCode::UnknownMemberId,
            ErrorCode::None,
            ErrorCode::None,
        ]
    );
    assert_eq!(fixture.group.state(), GroupState::Empty);
}

#[test]
fn a_rejected_leave_changes_nothing() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    fixture.leave(vec![leaving(&MemberId::new("stranger"))]);
    assert_eq!(fixture.heartbeat(&memberships[0]), ErrorCode::None);
}

#[test]
fn a_leaving_member_is_not_waited_for() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    let third = fixture.join_as_new("c");
    let unused = fixture.given_id("d");
    let first = fixture.send_join(rejoin("a", &memberships[0].0));
    assert!(fixture.waits(first));
    fixture.leave(vec![leaving(&memberships[1].0)]);
    assert!(fixture.waits(first), "an id was given out");
    fixture.leave(vec![leaving(&unused)]);
    fixture.settle(&[first, third], &["a", "c"]);
}

#[test]
fn requests_of_a_leaving_member_get_a_response() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    let join = fixture.send_join(rejoin("a", &memberships[0].0));
    fixture.leave(vec![leaving(&memberships[0].0)]);
    assert_eq!(fixture.rejected(join), ErrorCode::UnknownMemberId);

    let mut fixture = Fixture::new();
    let joins = [fixture.join_as_new("a"), fixture.join_as_new("b")];
    fixture.pass(seconds(6));
    let follower = fixture.membership(joins[1]);
    let sync = fixture.send_sync(&follower, &[]);
    fixture.leave(vec![leaving(&follower.0)]);
    assert_eq!(fixture.rejected(sync), ErrorCode::UnknownMemberId);
}
