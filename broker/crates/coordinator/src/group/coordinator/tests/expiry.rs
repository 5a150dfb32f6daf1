use std::time::Duration;

use super::fixture::{Fixture, SESSION, commit, go_on, join};
use crate::group::consumer::HeartbeatEpoch;
use crate::group::coordinator::*;

const MINUTE: Duration = Duration::from_secs(60);

/// Offsets are kept for an hour and looked at every minute.
fn fixture() -> Fixture {
    Fixture::with(CoordinatorConfig {
        offsets_retention: 60 * MINUTE,
        offsets_retention_check_interval: MINUTE,
        ..CoordinatorConfig::default()
    })
}

#[test]
fn an_unused_offset_expires_and_its_group_with_the_last_one() {
    let mut fixture = fixture();
    fixture
        .commit("g", MemberIdentity::default(), &[commit("orders", 0, 5)])
        .unwrap();
    fixture.advance_clock(30 * MINUTE);
    fixture
        .commit("g", MemberIdentity::default(), &[commit("orders", 1, 5)])
        .unwrap();
    fixture.advance_clock(29 * MINUTE);
    assert_eq!(fixture.committed("g").len(), 2);
    fixture.advance_clock(MINUTE);
    assert_eq!(fixture.committed("g").len(), 1);
    fixture.advance_clock(31 * MINUTE);
    for _ in 0..2 {
        assert!(fixture.names().is_empty());
        fixture.move_coordinator();
    }
}

#[test]
fn a_commits_own_retention_replaces_the_brokers() {
    let mut fixture = fixture();
    let commits = [(0, 600_000), (1, 7_200_000), (2, i64::MAX)].map(|(partition, ms)| Commit {
        retention_ms: Some(ms),
        ..commit("orders", partition, 5)
    });
    fixture
        .commit("g", MemberIdentity::default(), &commits)
        .unwrap();
    for (minutes, left) in [(9, 3), (2, 2), (100, 2), (10, 1)] {
        fixture.move_coordinator();
        fixture.advance_clock(minutes * MINUTE);
        assert_eq!(fixture.committed("g").len(), left);
    }
}

#[test]
fn what_a_member_reads_does_not_expire() {
    let mut fixture = fixture();
    let all = [commit("orders", 0, 5), commit("payments", 0, 6)];
    fixture
        .commit("g", MemberIdentity::default(), &all)
        .unwrap();
    let mut epoch = fixture
        .heartbeat("g", join("a", &["orders"]))
        .unwrap()
        .member_epoch;
    for _ in 0..120 {
        fixture.advance_clock(SESSION - Duration::from_secs(1));
        let at = HeartbeatEpoch::At(epoch);
        epoch = fixture
            .heartbeat("g", go_on("a", at, None))
            .unwrap()
            .member_epoch;
    }
    let left: Vec<_> = fixture.committed("g").into_keys().collect();
    assert_eq!(left, [("orders".to_owned(), 0)]);
    // Unread from now on.
    fixture
        .heartbeat("g", go_on("a", HeartbeatEpoch::Leave, None))
        .unwrap();
    fixture.advance_clock(MINUTE);
    assert!(fixture.names().is_empty());
}

#[test]
fn a_group_whose_members_left_without_a_commit_is_forgotten() {
    let mut fixture = fixture();
    fixture.heartbeat("g", join("a", &["orders"])).unwrap();
    fixture
        .heartbeat("g", go_on("a", HeartbeatEpoch::Leave, None))
        .unwrap();
    assert!(fixture.names().contains("g"));
    fixture.advance_clock(MINUTE);
    for _ in 0..2 {
        assert!(fixture.names().is_empty());
        fixture.move_coordinator();
    }
}
