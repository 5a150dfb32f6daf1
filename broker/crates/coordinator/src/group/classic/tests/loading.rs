//! Coordinator failover: the group is rebuilt from its records.

use corelog_protocol::ErrorCode;

use super::fixture::*;
use crate::group::classic::*;

#[test]
fn a_loaded_group_is_the_one_that_was_recorded() {
    let mut fixture = Fixture::new();
    let mut memberships = fixture.stable(&["a", "b"]);
    fixture.leave(vec![leaving(&memberships[0].0)]);
    let again = fixture.send_join(rejoin("b", &memberships[1].0));
    memberships = fixture.settle(&[again], &["b"]);
    let before = fixture.group.describe();
    fixture.reload();
    assert_eq!(fixture.group.describe(), before);
    assert_eq!(fixture.heartbeat(&memberships[0]), ErrorCode::None);
    let sync = fixture.send_sync(&memberships[0], &[]);
    assert_eq!(fixture.assigned(sync), bytes("b"));
}

#[test]
fn every_member_has_a_session_timeout_to_find_the_new_coordinator() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    fixture.pass(seconds(9));
    fixture.reload();
    fixture.pass(seconds(9));
    assert_eq!(fixture.heartbeat(&memberships[0]), ErrorCode::None);
    fixture.pass(seconds(1));
    assert_eq!(
        fixture.heartbeat(&memberships[0]),
        ErrorCode::RebalanceInProgress
    );
    assert_eq!(
        fixture.heartbeat(&memberships[1]),
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn a_generation_without_assignments_is_lost_with_its_coordinator() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    let join = fixture.send_join(rejoin("a", &memberships[0].0));
    let membership = fixture.membership(join);
    assert_eq!(membership.1, 2);
    fixture.reload();
    let sync = fixture.send_sync(&membership, &[(&membership.0, "p0")]);
    assert_eq!(fixture.rejected(sync), ErrorCode::IllegalGeneration);
    let join = fixture.send_join(rejoin("a", &membership.0));
    fixture.settle(&[join], &["a"]);
}

#[test]
fn a_loaded_member_that_offers_more_than_was_recorded_rejoins() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a", "b"]);
    fixture.reload();
    // The record holds only the member's metadata for `range`.
    let join = fixture.send_join(rejoin("b", &memberships[1].0));
    assert!(fixture.waits(join));
}

#[test]
fn the_tombstone_of_a_removed_group_ends_it() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    let rejected = fixture.group.remove().unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::NonEmptyGroup);
    fixture.leave(vec![leaving(&memberships[0].0)]);
    let outcome = fixture.group.remove().unwrap();
    assert_eq!(outcome.records.len(), 1);
    assert_eq!(outcome.records[0].metadata, None);
    fixture.records.extend(outcome.records);
    assert_eq!(fixture.group.state(), GroupState::Dead);
    let join = fixture.send_join(join("a"));
    assert_eq!(fixture.rejected(join), ErrorCode::CoordinatorNotAvailable);
    let again = fixture.group.remove().unwrap_err();
    assert_eq!(again.code(), ErrorCode::CoordinatorNotAvailable);
    fixture.reload();
    assert_eq!(fixture.group.state(), GroupState::Dead);
    assert!(fixture.group.is_forgettable());
}

#[test]
fn a_group_shows_its_members_and_their_assignments() {
    let mut fixture = Fixture::new();
    fixture.stable(&["a"]);
    let described = fixture.group.describe();
    assert_eq!(described.state.to_string(), "Stable");
    assert_eq!(described.protocol.as_deref(), Some("range"));
    assert_eq!(described.members.len(), 1);
    assert_eq!(described.members[0].client_id, "a");
    assert_eq!(described.members[0].metadata, bytes("topics"));
    assert_eq!(described.members[0].assignment, bytes("a"));
    fixture.join_as_new("b");
    let described = fixture.group.describe();
    assert_eq!(described.state.to_string(), "PreparingRebalance");
    assert_eq!(described.protocol, None);
    assert_eq!(described.members.len(), 2);
}
