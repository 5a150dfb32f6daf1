//! Offsets in transactions.

use std::time::Duration;

use corelog_protocol::TransactionOutcome::{self, Abort, Commit as Committed};
use corelog_protocol::{ErrorCode, ProducerEpoch, ProducerId};
use corelog_types::{Marker, ProducerIdAndEpoch, TransactionVersion, TransactionalProducer};

use super::classic_client::ClassicClient;
use super::fixture::{Entry, Fixture, commit, join, member, partition};
use crate::group::classic;
use crate::group::coordinator::*;

const ONE: ProducerIdAndEpoch = producer(1, 0);
const OTHER: ProducerIdAndEpoch = producer(2, 0);
const HOUR: Duration = Duration::from_secs(3600);

pub(super) const fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: ProducerId::new(id),
        epoch: ProducerEpoch::new(epoch),
    }
}

/// The OffsetFetch result for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    Nothing,
    At(i64),
    Unstable,
}

impl Fixture {
    pub(super) fn commit_in(
        &mut self,
        producer: ProducerIdAndEpoch,
        group: &str,
        by: MemberIdentity,
        commits: &[Commit],
    ) -> Result<(), ErrorCode> {
        let command = Command::CommitInTransaction {
            by,
            commits: commits.to_vec(),
            producer,
            txn_producer: TransactionalProducer {
                transactional_id: "job".try_into().unwrap(),
                transaction_version: TransactionVersion::V2,
                accepted_at: self.now,
            },
        };
        let response = self.ask(group, command).map_err(|error| error.code())?;
        assert_eq!(response, Response::OffsetsCommitted);
        Ok(())
    }

    /// Commits an offset for `orders-0` in group `g`, as a non-member.
    fn send(&mut self, producer: ProducerIdAndEpoch, offset: i64) {
        let commits = [commit("orders", 0, offset)];
        self.commit_in(producer, "g", MemberIdentity::default(), &commits)
            .unwrap();
    }

    fn commit_at_once(&mut self, offset: i64) {
        self.commit(
            "g",
            MemberIdentity::default(),
            &[commit("orders", 0, offset)],
        )
        .unwrap();
    }

    pub(super) fn end(&mut self, producer: ProducerIdAndEpoch, outcome: TransactionOutcome) {
        self.entries.push(Entry::Marker(producer.id, outcome));
        self.coordinator.end_transaction(&marker(producer, outcome));
    }

    pub(super) fn seen(&mut self, group: &str, index: i32, require_stable: bool) -> Seen {
        let topics = Some(vec![("orders".to_owned(), vec![partition(index)])]);
        let found = self.fetch(group, topics, require_stable).pop().unwrap();
        match (
            &found.partitions[0].1,
            found.unstable.contains(&partition(index)),
        ) {
            (None, true) => Seen::Unstable,
            (None, false) => Seen::Nothing,
            (Some(committed), false) => Seen::At(committed.offset),
            (Some(_), true) => panic!("an unstable offset is told: {found:?}"),
        }
    }

    fn fetch(
        &mut self,
        group: &str,
        topics: Option<Vec<(String, Vec<corelog_protocol::PartitionIndex>)>>,
        require_stable: bool,
    ) -> Vec<CommittedTopic> {
        let by = MemberIdentity::default();
        match self.ask(
            group,
            Command::FetchOffsets {
                by,
                require_stable,
                topics,
            },
        ) {
            Ok(Response::Offsets(found)) => found,
            other => panic!("a fetch was answered with {other:?}"),
        }
    }

    pub(super) fn load_from(&mut self, entries: &[Entry]) {
        let mut coordinator = Coordinator::new(self.config.clone());
        for entry in entries {
            match entry {
                Entry::Record(record, None) => coordinator.apply(record),
                Entry::Record(record, Some(by)) => coordinator.apply_in_transaction(*by, record),
                Entry::Marker(id, outcome) => drop(coordinator.apply_marker(*id, *outcome)),
            }
        }
        coordinator.loaded(self.now);
        self.coordinator = coordinator;
    }

    /// The OffsetFetch results for `orders-0` in group `g`, before and after a reload.
    #[track_caller]
    fn expect(&mut self, any: Seen, stable: Seen) {
        for when in ["as decided", "as loaded"] {
            let seen = (self.seen("g", 0, false), self.seen("g", 0, true));
            assert_eq!(seen, (any, stable), "{when}");
            self.load_from(&self.entries.clone());
        }
    }
}

fn marker(producer: ProducerIdAndEpoch, outcome: TransactionOutcome) -> Marker {
    Marker {
        producer,
        epoch_after: producer.epoch,
        outcome,
        coordinator_epoch: None,
        leader_epoch: None,
    }
}

#[test]
fn an_offset_counts_once_its_transaction_is_committed_and_never_if_it_is_aborted() {
    let mut fixture = Fixture::new();
    fixture.send(ONE, 4);
    fixture.send(ONE, 5);
    fixture.expect(Seen::Nothing, Seen::Unstable);
    assert_eq!(fixture.seen("g", 1, true), Seen::Nothing);
    fixture.end(ONE, Committed);
    fixture.expect(Seen::At(5), Seen::At(5));
    fixture.send(ONE, 9);
    fixture.expect(Seen::At(5), Seen::Unstable);
    fixture.end(ONE, Abort);
    fixture.end(ONE, Committed);
    fixture.expect(Seen::At(5), Seen::At(5));
}

#[test]
fn a_marker_of_another_epoch_or_producer_ends_nothing() {
    let mut fixture = Fixture::new();
    fixture.send(producer(1, 3), 5);
    for unknown_member in [producer(1, 2), producer(1, 4), producer(2, 3)] {
        fixture
            .coordinator
            .end_transaction(&marker(unknown_member, Committed));
        fixture.expect(Seen::Nothing, Seen::Unstable);
    }
    fixture.end(producer(1, 3), Committed);
    fixture.expect(Seen::At(5), Seen::At(5));
}

#[test]
fn the_later_record_wins_whenever_its_transaction_ends() {
    let mut fixture = Fixture::new();
    fixture.send(ONE, 5);
    fixture.commit_at_once(3);
    fixture.expect(Seen::At(3), Seen::At(3));
    fixture.end(ONE, Committed);
    fixture.expect(Seen::At(3), Seen::At(3));

    fixture.send(ONE, 10);
    fixture.send(OTHER, 11);
    fixture.end(OTHER, Committed);
    fixture.end(ONE, Committed);
    fixture.expect(Seen::At(11), Seen::At(11));

    fixture.send(ONE, 20);
    fixture.send(OTHER, 21);
    fixture.end(ONE, Committed);
    fixture.expect(Seen::At(20), Seen::Unstable);
    fixture.end(OTHER, Abort);
    fixture.expect(Seen::At(20), Seen::At(20));
}

#[test]
fn fetching_all_stable_offsets_reports_those_that_are_only_pending() {
    let mut fixture = Fixture::new();
    fixture
        .commit("g", MemberIdentity::default(), &[commit("orders", 1, 7)])
        .unwrap();
    let pending = [commit("orders", 0, 5), commit("payments", 2, 6)];
    fixture
        .commit_in(ONE, "g", MemberIdentity::default(), &pending)
        .unwrap();
    let mut fetched = |require_stable| {
        let mut fetched = Vec::new();
        for topic in fixture.fetch("g", None, require_stable) {
            assert!(!topic.partitions.is_empty());
            for (index, committed) in &topic.partitions {
                let offset = committed.as_ref().map(|it| it.offset);
                let is_unstable = topic.unstable.contains(index);
                fetched.push(format!("{}-{index} {offset:?} {is_unstable}", topic.topic));
            }
        }
        fetched
    };
    assert_eq!(fetched(false), ["orders-1 Some(7) false"]);
    assert_eq!(
        fetched(true),
        [
            "orders-0 None true",
            "orders-1 Some(7) false",
            "payments-2 None true"
        ]
    );
    let watched = fixture
        .coordinator
        .all_committed(&fixture.topics, 100)
        .groups;
    assert_eq!(watched[0].1, [("orders".to_owned(), partition(1), 7)]);
}

#[test]
fn a_member_of_a_consumer_group_commits_at_its_epoch_only() {
    let mut fixture = Fixture::new();
    let offset = [commit("orders", 0, 5)];
    let rejected = fixture.commit_in(ONE, "g", member("a", 1), &offset);
    assert_eq!(rejected, Err(ErrorCode::GroupIdNotFound));
    let epoch = fixture
        .heartbeat("g", join("a", &["orders"]))
        .unwrap()
        .member_epoch;
    for (by, code) in [
        (member("a", epoch - 1), ErrorCode::StaleMemberEpoch),
        (member("b", epoch), ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(fixture.commit_in(ONE, "g", by, &offset), Err(code));
    }
    fixture.expect(Seen::Nothing, Seen::Nothing);
    fixture
        .commit_in(ONE, "g", member("a", epoch), &offset)
        .unwrap();
    // A producer from before KIP-447.
    fixture.send(OTHER, 6);
    fixture.end(ONE, Committed);
    fixture.expect(Seen::At(5), Seen::Unstable);
}

#[test]
fn a_member_of_a_classic_group_commits_in_its_generation_also_before_the_assignment() {
    let mut fixture = Fixture::new();
    let mut client = ClassicClient::new("a", Some("one".to_owned()), "orders", false);
    fixture.ask("g", client.next(1).unwrap()).unwrap();
    fixture.advance_clock(fixture.config.classic.initial_rebalance_delay);
    let Some((_, Ok(Response::Joined(joined)))) = fixture.coordinator.take_released().pop() else {
        panic!("the only member has waited for long enough");
    };
    let completing = GroupState::Classic(classic::GroupState::CompletingRebalance);
    assert_eq!(fixture.coordinator.list()[0].state, completing);
    let (id, generation) = (joined.member_id.as_str(), joined.generation);
    let offset = [commit("orders", 0, 5)];
    let replaced = MemberIdentity {
        instance_id: Some("one".to_owned()),
        ..member("before", generation)
    };
    for (by, code) in [
        (member(id, generation - 1), ErrorCode::IllegalGeneration),
        (member("b", generation), ErrorCode::UnknownMemberId),
        (replaced, ErrorCode::FencedInstanceId),
    ] {
        assert_eq!(fixture.commit_in(ONE, "g", by, &offset), Err(code));
    }
    assert_eq!(fixture.seen("g", 0, true), Seen::Nothing);
    let at_once = fixture.commit("g", member(id, generation), &offset);
    assert_eq!(at_once.unwrap_err().code(), ErrorCode::RebalanceInProgress);
    fixture
        .commit_in(ONE, "g", member(id, generation), &offset)
        .unwrap();
    fixture.end(ONE, Committed);
    fixture.expect(Seen::At(5), Seen::At(5));
}

#[test]
fn a_group_stays_while_offsets_are_pending_and_goes_with_their_abort() {
    let mut fixture = Fixture::with(CoordinatorConfig {
        offsets_retention: HOUR,
        ..CoordinatorConfig::default()
    });
    let old = [commit("orders", 0, 3), commit("orders", 1, 3)];
    fixture
        .commit("g", MemberIdentity::default(), &old)
        .unwrap();
    fixture.send(ONE, 5);
    fixture
        .commit_in(ONE, "new", MemberIdentity::default(), &old)
        .unwrap();
    fixture.advance_clock(2 * HOUR);
    fixture.expect(Seen::At(3), Seen::Unstable);
    assert_eq!(fixture.seen("g", 1, false), Seen::Nothing);
    assert_eq!(Vec::from_iter(fixture.names()), ["g", "new"]);
    fixture.end(ONE, Abort);
    assert_eq!(Vec::from_iter(fixture.names()), ["g"]);
    fixture.advance_clock(HOUR);
    assert!(fixture.names().is_empty());
}

#[test]
fn what_was_deleted_does_not_come_back_with_a_commit() {
    let deletions: [fn(&mut Fixture); 4] = [
        |fixture| {
            let topics = vec![("orders".to_owned(), vec![partition(0)])];
            fixture.ask("g", Command::DeleteOffsets { topics }).unwrap();
        },
        |fixture| {
            assert_eq!(
                fixture.ask("g", Command::Delete),
                Ok(Response::Deleted { is_complete: true })
            )
        },
        |fixture| fixture.delete_topic("orders", false),
        |fixture| fixture.delete_topic("orders", true),
    ];
    for delete in deletions {
        let mut fixture = Fixture::new();
        fixture.send(ONE, 5);
        delete(&mut fixture);
        assert_eq!(fixture.seen("g", 0, true), Seen::Nothing);
        fixture.advance_clock(Duration::ZERO);
        fixture.end(ONE, Committed);
        fixture.expect(Seen::Nothing, Seen::Nothing);
        assert!(fixture.names().is_empty());
    }
}

#[test]
fn a_topic_of_the_same_name_begins_without_the_offsets_of_the_last() {
    let mut fixture = Fixture::new();
    fixture.send(ONE, 5);
    fixture.delete_topic("orders", true);
    let stale = fixture.commit_in(
        OTHER,
        "g",
        MemberIdentity::default(),
        &[commit("orders", 1, 1)],
    );
    assert_eq!(stale, Err(ErrorCode::CoordinatorLoadInProgress));
    let recommit = Commit {
        topic_id: fixture.topics.get("orders").unwrap().id,
        ..commit("orders", 1, 1)
    };
    fixture
        .commit_in(OTHER, "g", MemberIdentity::default(), &[recommit])
        .unwrap();
    fixture.end(ONE, Committed);
    fixture.end(OTHER, Committed);
    fixture.expect(Seen::Nothing, Seen::Nothing);
    assert_eq!(fixture.seen("g", 1, true), Seen::At(1));
}

#[test]
fn pending_offsets_and_the_groups_they_make_are_bounded() {
    let mut fixture = Fixture::with(CoordinatorConfig {
        pending_offsets_max: 2,
        groups_max: 1,
        ..CoordinatorConfig::default()
    });
    let two = [commit("orders", 0, 5), commit("orders", 1, 5)];
    fixture.send(ONE, 4);
    fixture.send(ONE, 5);
    let rejected = fixture.commit_in(OTHER, "g", MemberIdentity::default(), &two);
    assert_eq!(rejected, Err(ErrorCode::TransactionAbortable));
    let rejected = fixture.commit_in(OTHER, "h", MemberIdentity::default(), &two[..1]);
    assert_eq!(rejected, Err(ErrorCode::PolicyViolation));
    fixture.end(ONE, Committed);
    fixture
        .commit_in(OTHER, "g", MemberIdentity::default(), &two)
        .unwrap();
}
