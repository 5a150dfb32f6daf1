use std::time::Duration;

use std::collections::BTreeMap;

use corelog_protocol::ErrorCode;

use super::fixture::{Fixture, commit, join, member, partition};
use crate::group::coordinator::*;

fn offsets<const N: usize>(committed: [(&str, i32, i64); N]) -> BTreeMap<(String, i32), i64> {
    let committed = committed.into_iter();
    committed
        .map(|(topic, partition, offset)| ((topic.to_owned(), partition), offset))
        .collect()
}

#[test]
fn what_was_committed_is_fetched_and_the_last_commit_counts() {
    let mut fixture = Fixture::new();
    let nobody = MemberIdentity::default;
    fixture
        .commit(
            "g",
            nobody(),
            &[commit("orders", 0, 5), commit("orders", 2, 7)],
        )
        .unwrap();
    fixture
        .commit("g", nobody(), &[commit("orders", 0, 6)])
        .unwrap();
    let expected = offsets([("orders", 0, 6), ("orders", 2, 7)]);
    assert_eq!(fixture.committed("g"), expected);
    fixture.move_coordinator();
    assert_eq!(fixture.committed("g"), expected);
    assert_eq!(fixture.committed("other"), BTreeMap::new());
}

#[test]
fn a_partition_without_a_commit_returns_no_offset() {
    let mut fixture = Fixture::new();
    fixture
        .commit("g", MemberIdentity::default(), &[commit("orders", 1, 5)])
        .unwrap();
    let topics = Some(vec![(
        "orders".to_owned(),
        vec![partition(0), partition(1)],
    )]);
    let by = MemberIdentity::default();
    let response = fixture
        .ask(
            "g",
            Command::FetchOffsets {
                by,
                require_stable: false,
                topics,
            },
        )
        .unwrap();
    let Response::Offsets(topics) = response else {
        panic!("not offsets");
    };
    let found: Vec<Option<i64>> = topics[0]
        .partitions
        .iter()
        .map(|(_, committed)| committed.as_ref().map(|committed| committed.offset))
        .collect();
    assert_eq!(found, [None, Some(5)]);
}

#[test]
fn while_a_group_has_members_only_they_commit_and_at_their_epoch() {
    let mut fixture = Fixture::new();
    let joined = fixture.heartbeat("g", join("a", &["orders"])).unwrap();
    let offset = [commit("orders", 0, 5)];
    let rejected = |result: Result<(), CoordinatorError>| result.unwrap_err().code();

    let unknown_member = fixture.commit("g", MemberIdentity::default(), &offset);
    let message = unknown_member.as_ref().unwrap_err().to_string();
    assert!(
        message.contains("only they commit its offsets"),
        "{message}"
    );
    assert_eq!(rejected(unknown_member), ErrorCode::UnknownMemberId);
    let unknown = fixture.commit("g", member("b", joined.member_epoch), &offset);
    assert_eq!(rejected(unknown), ErrorCode::UnknownMemberId);
    let stale = fixture.commit("g", member("a", joined.member_epoch - 1), &offset);
    assert_eq!(rejected(stale), ErrorCode::StaleMemberEpoch);
    assert_eq!(fixture.committed("g"), BTreeMap::new());

    fixture
        .commit("g", member("a", joined.member_epoch), &offset)
        .unwrap();
    assert_eq!(fixture.committed("g"), offsets([("orders", 0, 5)]));
}

#[test]
fn a_commit_of_a_member_needs_its_group() {
    let mut fixture = Fixture::new();
    let rejected = fixture.commit("g", member("a", 3), &[commit("orders", 0, 5)]);
    assert_eq!(rejected.unwrap_err().code(), ErrorCode::UnknownMemberId);
    // A rejected commit does not create the group either.
    assert!(fixture.names().is_empty());
}

#[test]
fn offsets_are_deleted_unless_a_member_reads_the_topic() {
    let mut fixture = Fixture::new();
    let all = [commit("orders", 0, 5), commit("payments", 0, 6)];
    fixture
        .commit("g", MemberIdentity::default(), &all)
        .unwrap();
    fixture.heartbeat("g", join("a", &["orders"])).unwrap();
    let topics = vec![
        ("orders".to_owned(), vec![partition(0)]),
        ("payments".to_owned(), vec![partition(0), partition(1)]),
    ];
    let response = fixture.ask("g", Command::DeleteOffsets { topics }).unwrap();
    let Response::OffsetsDeleted(deleted) = response else {
        panic!("not deletions");
    };
    let codes: Vec<ErrorCode> = deleted
        .iter()
        .map(|deleted| match deleted {
            Ok(()) => ErrorCode::None,
            Err(error) => error.code(),
        })
        .collect();
    let subscribed = ErrorCode::GroupSubscribedToTopic;
    assert_eq!(codes, [subscribed, ErrorCode::None]);
    fixture.move_coordinator();
    assert_eq!(fixture.committed("g"), offsets([("orders", 0, 5)]));
}

#[test]
fn offsets_of_a_deleted_topic_are_dropped() {
    let mut fixture = Fixture::new();
    let all = [commit("orders", 0, 5), commit("payments", 0, 6)];
    fixture
        .commit("g", MemberIdentity::default(), &all)
        .unwrap();
    fixture
        .commit("only", MemberIdentity::default(), &all[..1])
        .unwrap();
    fixture.delete_topic("orders", false);
    // The offsets are hidden at once, and deleted on the next tick.
    assert_eq!(fixture.committed("g"), offsets([("payments", 0, 6)]));
    assert!(fixture.names().contains("only"));
    fixture.advance_clock(Duration::ZERO);
    for _ in 0..2 {
        assert_eq!(fixture.committed("g"), offsets([("payments", 0, 6)]));
        // Nothing is left of a group that had nothing else.
        assert!(!fixture.names().contains("only"));
        fixture.move_coordinator();
    }
}

#[test]
fn offsets_of_a_topic_are_not_those_of_the_next_one_of_its_name() {
    for is_dropped_first in [true, false] {
        let mut fixture = Fixture::new();
        let of_the_first = [commit("orders", 0, 5), commit("orders", 1, 6)];
        fixture
            .commit("g", MemberIdentity::default(), &of_the_first)
            .unwrap();
        fixture.delete_topic("orders", true);
        assert_eq!(fixture.committed("g"), offsets([]));
        if is_dropped_first {
            fixture.advance_clock(Duration::ZERO);
        }
        // A commit for the old topic id gets a retriable error.
        let late = fixture.commit("g", MemberIdentity::default(), &of_the_first);
        assert_eq!(
            late.unwrap_err().code(),
            ErrorCode::CoordinatorLoadInProgress
        );
        let of_the_second = Commit {
            topic_id: fixture.topics.get("orders").unwrap().id,
            ..commit("orders", 1, 2)
        };
        fixture
            .commit("g", MemberIdentity::default(), &[of_the_second])
            .unwrap();
        for _ in 0..2 {
            assert_eq!(fixture.committed("g"), offsets([("orders", 1, 2)]));
            fixture.move_coordinator();
        }
    }
}

#[test]
fn offsets_of_a_topic_deleted_while_unloaded_are_dropped_after_the_load() {
    let mut fixture = Fixture::new();
    let all = [commit("orders", 0, 5), commit("payments", 0, 6)];
    fixture
        .commit("g", MemberIdentity::default(), &all)
        .unwrap();
    fixture.delete_topic("orders", false);
    fixture.move_coordinator();
    let written = fixture.log.len();
    fixture.advance_clock(Duration::ZERO);
    assert_eq!(fixture.log.len(), written + 1);
}

/// The log rejects oversized batches, so an unbounded tick would fail forever.
#[test]
fn a_tick_makes_records_of_a_bounded_number_and_goes_on_at_once() {
    let mut fixture = Fixture::new();
    for group in 0..3_000 {
        let all = [commit("orders", 0, 5), commit("payments", 0, 6)];
        let name = format!("group-{group}");
        fixture
            .commit(&name, MemberIdentity::default(), &all)
            .unwrap();
    }
    fixture.advance_clock(Duration::ZERO);
    fixture.delete_topic("orders", false);
    fixture.delete_topic("payments", false);
    let mut ticks = 0;
    while fixture
        .coordinator
        .next_deadline()
        .is_some_and(|at| at <= fixture.now)
    {
        let written = fixture.log.len();
        fixture.advance_clock(Duration::ZERO);
        assert!(fixture.log.len() - written <= 4_096 + 2);
        ticks += 1;
        assert!(ticks < 10, "it does not end");
    }
    assert!(ticks > 1);
    assert!(fixture.names().is_empty());
}
