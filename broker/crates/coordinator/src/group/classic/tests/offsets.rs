//! Offset commit validation and expiration.

use std::collections::BTreeSet;

use corelog_protocol::ErrorCode;
use corelog_types::MemberId;

use super::fixture::*;
use crate::group::classic::*;

fn claim(member_id: Option<&MemberId>, generation: Option<i32>) -> CommitIdentity {
    CommitIdentity {
        member_id: member_id.cloned(),
        instance_id: None,
        generation,
        is_transactional: false,
    }
}

fn check(fixture: &mut Fixture, claim: &CommitIdentity) -> ErrorCode {
    let checked = fixture.group.check_commit(fixture.at.now, claim);
    code(checked.as_ref().err())
}

#[test]
fn members_of_the_generation_commit() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    let member = Some(&memberships[0].0);
    let unknown_member = MemberId::new("stranger");
    for (claim, expected) in [
        (claim(member, Some(1)), ErrorCode::None),
        (claim(member, Some(0)), ErrorCode::IllegalGeneration),
        (claim(member, Some(2)), ErrorCode::IllegalGeneration),
        (claim(member, None), ErrorCode::IllegalGeneration),
        (
            claim(Some(&unknown_member), Some(1)),
            ErrorCode::UnknownMemberId,
        ),
        (claim(None, Some(1)), ErrorCode::UnknownMemberId),
        (claim(None, None), ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(check(&mut fixture, &claim), expected, "{claim:?}");
    }
}

#[test]
fn a_non_member_commits_only_to_an_empty_group() {
    let mut fixture = Fixture::new();
    assert_eq!(check(&mut fixture, &claim(None, None)), ErrorCode::None);
    let unknown_member = MemberId::new("stranger");
    let late = claim(Some(&unknown_member), Some(1));
    assert_eq!(check(&mut fixture, &late), ErrorCode::UnknownMemberId);
}

#[test]
fn commits_wait_while_the_assignments_are_on_their_way() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    fixture.join_as_new("b");
    // The member may commit what it is about to give up.
    let commit = claim(Some(&memberships[0].0), Some(1));
    assert_eq!(check(&mut fixture, &commit), ErrorCode::None);
    fixture.send_join(rejoin("a", &memberships[0].0));
    let commit = claim(Some(&memberships[0].0), Some(2));
    assert_eq!(check(&mut fixture, &commit), ErrorCode::RebalanceInProgress);
    let transactional = CommitIdentity {
        is_transactional: true,
        ..commit
    };
    assert_eq!(check(&mut fixture, &transactional), ErrorCode::None);
    // Transactional producers older than KIP-447 send no member id.
    let nobody = CommitIdentity {
        is_transactional: true,
        ..claim(None, None)
    };
    assert_eq!(check(&mut fixture, &nobody), ErrorCode::None);
}

#[test]
fn a_commit_keeps_the_session_alive() {
    let mut fixture = Fixture::new();
    let memberships = fixture.stable(&["a"]);
    fixture.pass(seconds(9));
    let commit = claim(Some(&memberships[0].0), Some(1));
    assert_eq!(check(&mut fixture, &commit), ErrorCode::None);
    fixture.pass(seconds(9));
    assert_eq!(fixture.heartbeat(&memberships[0]), ErrorCode::None);
}

#[test]
fn nobody_commits_to_a_removed_group() {
    let mut fixture = Fixture::new();
    fixture.group.remove().unwrap();
    let rejected = check(&mut fixture, &claim(None, None));
    assert_eq!(rejected, ErrorCode::CoordinatorNotAvailable);
}

/// Topics, separated by commas.
fn parse(subscription: &[u8]) -> Option<Vec<String>> {
    let text = std::str::from_utf8(subscription).ok()?;
    Some(text.split(',').map(str::to_owned).collect())
}

#[test]
fn offsets_expire_by_what_the_members_read() {
    let mut fixture = Fixture::new();
    let never_joined = OffsetExpiry::SinceCommit {
        subscribed: BTreeSet::new(),
    };
    assert_eq!(fixture.group.offset_expiry(parse), never_joined);

    let id = fixture.given_id("a");
    let join = fixture.send_join(JoinRequest {
        protocols: vec![protocol("range", "t1,t2")],
        ..rejoin("a", &id)
    });
    assert_eq!(fixture.group.offset_expiry(parse), OffsetExpiry::Never);
    fixture.settle(&[join], &["a"]);
    let subscribed = OffsetExpiry::SinceCommit {
        subscribed: ["t1", "t2"].map(str::to_owned).into(),
    };
    assert_eq!(fixture.group.offset_expiry(parse), subscribed);
    fixture.reload();
    assert_eq!(fixture.group.offset_expiry(parse), subscribed);
    assert_eq!(fixture.group.offset_expiry(|_| None), OffsetExpiry::Never);

    fixture.leave(vec![leaving(&id)]);
    let empty = OffsetExpiry::SinceEmpty(Some(fixture.at.unix_millis));
    fixture.pass(seconds(5));
    assert_eq!(fixture.group.offset_expiry(parse), empty);
    assert_eq!(
        fixture.group.subscribed_topics(parse),
        Some(BTreeSet::new())
    );
}

#[test]
fn nobody_reads_what_other_kinds_of_groups_subscribe_to() {
    let mut fixture = Fixture::new();
    let join = fixture.send_join(JoinRequest {
        protocol_type: "connect".to_owned(),
        requires_known_member_id: false,
        ..join("a")
    });
    fixture.pass(seconds(3));
    let membership = fixture.membership(join);
    fixture.send_sync_as(SyncRequest {
        member_id: membership.0.clone(),
        instance_id: None,
        generation: 1,
        protocol_type: None,
        protocol: None,
        assignments: Vec::new(),
    });
    assert_eq!(fixture.group.state(), GroupState::Stable);
    assert_eq!(fixture.group.subscribed_topics(parse), None);
    assert_eq!(fixture.group.offset_expiry(parse), OffsetExpiry::Never);
}
