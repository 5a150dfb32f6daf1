use corelog_protocol::native::TopicPartitions;
use corelog_protocol::{Offset, PartitionIndex, TopicId};

use super::*;
use crate::CommittedOffset;
use crate::group::member_assignment::{OwnedPartition, Pending, StartOffset};

const INTERVAL: Duration = Duration::from_millis(3_000);
const MAX_POLL: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);

fn id(partition: i32) -> TopicIdPartition {
    TopicIdPartition {
        topic_id: TopicId::from_bytes([7; 16]),
        partition: PartitionIndex::new(partition),
    }
}

fn assignment(partitions: &[i32]) -> Vec<TopicPartitions> {
    by_topic(&partitions.iter().copied().map(id).collect::<Vec<_>>())
}

fn start(committed: Option<i64>) -> StartOffset {
    StartOffset {
        topic: "orders".into(),
        committed: committed.map(|offset| CommittedOffset::from(Offset::new(offset))),
    }
}

fn numbers(partitions: &[OwnedPartition]) -> Vec<i32> {
    partitions.iter().map(|it| it.id.partition.get()).collect()
}

/// A membership with a manual clock and scripted coordinator responses.
struct Fixture {
    membership: Membership,
    now: Instant,
}

impl Fixture {
    fn new(instance_id: Option<&str>) -> Self {
        let now = Instant::now();
        let identity = MemberConfig {
            group: "billing".to_owned(),
            member_id: "me".to_owned(),
            instance_id: instance_id.map(str::to_owned),
            rack: Some("north".to_owned()),
            assignor: Some("range".to_owned()),
            max_poll_interval: MAX_POLL,
            max_wait: MAX_POLL,
            error_backoff: PAUSE,
        };
        let mut membership = Membership::new(identity, now);
        membership.poll_began(now);
        Self { membership, now }
    }

    fn subscribed() -> Self {
        let mut fixture = Self::new(None);
        fixture.subscribe(&["orders"]);
        fixture
    }

    /// In the group at epoch 1, with these partitions.
    fn with(partitions: &[i32]) -> Self {
        let mut fixture = Self::subscribed();
        fixture.send();
        fixture.accept(1, Some(partitions));
        fixture.take_all();
        if !partitions.is_empty() {
            fixture.send();
            fixture.accept(1, None);
        }
        fixture
    }

    fn subscribe(&mut self, topics: &[&str]) {
        let subscription = Subscription {
            topics: topics.iter().map(|&topic| topic.to_owned()).collect(),
            pattern: String::new(),
        };
        self.membership.subscribe(subscription, self.now);
    }

    fn next(&mut self) -> Step {
        self.membership.next(self.now)
    }

    #[track_caller]
    fn send(&mut self) -> ConsumerGroupHeartbeatRequest {
        match self.next() {
            Step::Send(request) => request,
            step => panic!("no heartbeat but {step:?}"),
        }
    }

    #[track_caller]
    fn assert_quiet(&mut self) {
        let step = self.next();
        assert!(!matches!(step, Step::Send(_)), "{step:?}");
    }

    fn respond(&mut self, response: &ConsumerGroupHeartbeatResponse) -> bool {
        self.membership.handle_response(response, self.now)
    }

    fn accept(&mut self, epoch: i32, partitions: Option<&[i32]>) {
        let accepted = ConsumerGroupHeartbeatResponse {
            member_epoch: epoch,
            heartbeat_interval_ms: u32::try_from(INTERVAL.as_millis()).expect("short"),
            session_timeout_ms: 45_000,
            assignment: partitions.map(assignment),
            ..ConsumerGroupHeartbeatResponse::refused(ErrorCode::None, None)
        };
        assert!(self.respond(&accepted));
    }

    fn reject(&mut self, code: ErrorCode) -> bool {
        let rejected = ConsumerGroupHeartbeatResponse::refused(code, Some("so there".to_owned()));
        self.respond(&rejected)
    }

    fn take_all(&mut self) -> Vec<i32> {
        for (id, round) in self.membership.member_assignment.without_start() {
            self.membership
                .member_assignment
                .found_start(id, round, start(None));
        }
        let taken = self.membership.member_assignment.take();
        taken
            .iter()
            .map(|(owned, _)| owned.id.partition.get())
            .collect()
    }

    fn owned(&self) -> Vec<i32> {
        numbers(&self.membership.member_assignment.owned())
    }
}

#[test]
fn new_standbys_are_sent_at_once_and_only_once() {
    let mut fixture = Fixture::with(&[]);
    assert!(fixture.send().wait_ms > 0);
    let standby = TopicPartition::new("orders", PartitionIndex::new(2));
    fixture.membership.set_standbys(&[standby].into());
    assert!(fixture.membership.cancel_long_poll(fixture.now));
    let rack_id = fixture.send().rack_id;
    assert_eq!(rack_id.as_deref(), Some("north;standbys=orders:2"));
    fixture.accept(1, None);
    assert_eq!(fixture.send().rack_id, None);
}

#[test]
fn a_member_says_everything_when_it_joins_and_then_only_its_epoch() {
    let mut fixture = Fixture::subscribed();
    let joining = fixture.send();
    assert_eq!(joining.member_epoch, 0);
    assert_eq!(joining.topic_names, Some(vec!["orders".to_owned()]));
    assert_eq!(joining.topic_pattern, Some(String::new()));
    assert_eq!(joining.rebalance_timeout_ms, Some(60_000));
    assert_eq!(joining.assignor.as_deref(), Some("range"));
    assert_eq!(joining.rack_id.as_deref(), Some("north"));
    assert_eq!(joining.owned, Some(vec![]));
    fixture.accept(1, Some(&[]));
    let alive = fixture.send();
    let only_the_epoch = ConsumerGroupHeartbeatRequest {
        group: "billing".to_owned(),
        member_id: "me".to_owned(),
        member_epoch: 1,
        wait_ms: 3_000,
        ..ConsumerGroupHeartbeatRequest::default()
    };
    assert_eq!(alive, only_the_epoch);
}

#[test]
fn a_heartbeat_that_waited_is_followed_by_the_next_at_once() {
    let mut fixture = Fixture::with(&[]);
    fixture.send();
    fixture.now += INTERVAL;
    fixture.accept(1, None);
    assert_eq!(fixture.send().wait_ms, 3_000);
    // A response with an update causes no delay either.
    fixture.now += PAUSE;
    fixture.accept(2, None);
    fixture.send();
    fixture.accept(2, Some(&[0]));
    assert_eq!(fixture.send().member_epoch, 2);
}

#[test]
fn a_coordinator_that_keeps_no_heartbeat_waiting_is_asked_when_it_says() {
    let mut fixture = Fixture::with(&[]);
    fixture.send();
    fixture.now += PAUSE;
    fixture.accept(1, None);
    assert_eq!(
        fixture.next(),
        Step::WaitUntil(fixture.now + INTERVAL - PAUSE)
    );
    fixture.now += INTERVAL - PAUSE;
    fixture.send();
}

#[test]
fn a_heartbeat_that_waits_is_given_up_where_there_is_something_to_say() {
    let mut fixture = Fixture::with(&[0]);
    fixture.send();
    assert!(!fixture.membership.cancel_long_poll(fixture.now));
    fixture.subscribe(&["invoices"]);
    assert!(fixture.membership.cancel_long_poll(fixture.now));
    // The response was discarded, so the next heartbeat is a full one.
    let all = fixture.send();
    assert_eq!(all.topic_names, Some(vec!["invoices".to_owned()]));
    assert_eq!(all.owned, Some(assignment(&[0])));
    assert_eq!(all.wait_ms, 0);
    fixture.subscribe(&["orders"]);
    assert!(
        !fixture.membership.cancel_long_poll(fixture.now),
        "it must be heard"
    );
}

#[test]
fn a_heartbeat_that_waits_is_given_up_when_the_caller_is_away_or_leaves() {
    let mut fixture = Fixture::with(&[0]);
    fixture.send();
    fixture.membership.poll_ended(fixture.now);
    let poll_deadline = fixture.membership.poll_deadline(fixture.now);
    assert_eq!(poll_deadline, fixture.now + MAX_POLL);
    fixture.now = poll_deadline;
    assert!(fixture.membership.cancel_long_poll(fixture.now));
    assert_eq!(fixture.send().member_epoch, -1);

    let mut fixture = Fixture::with(&[0]);
    fixture.send();
    fixture.membership.leave(fixture.now);
    assert!(fixture.membership.cancel_long_poll(fixture.now));
    assert_eq!(fixture.send().member_epoch, -1);
}

#[test]
fn a_member_without_a_subscription_says_nothing_and_polls_in_vain() {
    let mut fixture = Fixture::new(None);
    assert_eq!(fixture.next(), Step::Wait);
    let error = fixture.membership.error(fixture.now, MAX_POLL);
    assert!(matches!(error, Some(GroupError::NotSubscribed { .. })));
}

#[test]
fn what_is_assigned_is_taken_when_it_is_known_where_to_begin() {
    let mut fixture = Fixture::subscribed();
    fixture.send();
    fixture.accept(1, Some(&[0, 1]));
    assert_eq!(
        fixture.membership.member_assignment.pending(),
        Pending::Nothing
    );
    let wanted = fixture.membership.member_assignment.without_start();
    assert_eq!(wanted.len(), 2);
    fixture
        .membership
        .member_assignment
        .found_start(wanted[0].0, wanted[0].1, start(Some(42)));
    assert_eq!(
        fixture.membership.member_assignment.pending(),
        Pending::Take
    );
    let taken = fixture.membership.member_assignment.take();
    assert_eq!(taken[0].0.name.to_string(), "orders-0");
    assert_eq!(taken[0].1, start(Some(42)));
    assert_eq!(fixture.owned(), [0]);
    assert!(
        fixture
            .membership
            .member_assignment
            .is_committed(id(0), Offset::new(42))
    );
    assert!(
        !fixture
            .membership
            .member_assignment
            .is_committed(id(1), Offset::new(42))
    );
}

/// The coordinator immediately reassigns partitions that a member does not report as owned, even if
/// `poll` starts on them while the heartbeat is in flight.
#[test]
fn pending_partitions_are_reported_as_owned() {
    let mut fixture = Fixture::subscribed();
    fixture.send();
    fixture.accept(1, Some(&[0, 1]));
    assert_eq!(fixture.send().owned, Some(assignment(&[0, 1])));
    assert_eq!(fixture.take_all(), [0, 1]);
    assert!(
        !fixture.membership.cancel_long_poll(fixture.now),
        "that is no news"
    );
    fixture.accept(1, None);
    assert_eq!(fixture.send().owned, None);
}

#[test]
fn a_start_found_for_an_earlier_assignment_is_worth_nothing() {
    let mut fixture = Fixture::subscribed();
    fixture.send();
    fixture.accept(1, Some(&[0]));
    let (id, round) = fixture.membership.member_assignment.without_start()[0];
    fixture.now += INTERVAL;
    fixture.send();
    fixture.accept(2, Some(&[]));
    fixture.now += INTERVAL;
    fixture.send();
    // Another member owned it in between, and committed.
    fixture.accept(3, Some(&[0]));
    fixture
        .membership
        .member_assignment
        .found_start(id, round, start(Some(1)));
    assert_eq!(
        fixture.membership.member_assignment.pending(),
        Pending::Nothing
    );
    let (id, round) = fixture.membership.member_assignment.without_start()[0];
    fixture
        .membership
        .member_assignment
        .found_start(id, round, start(Some(2)));
    assert_eq!(
        fixture.membership.member_assignment.take()[0].1,
        start(Some(2))
    );
}

#[test]
fn starts_are_looked_for_again_after_a_response_that_was_lost() {
    let mut fixture = Fixture::subscribed();
    fixture.send();
    fixture.accept(1, Some(&[0]));
    let (id, round) = fixture.membership.member_assignment.without_start()[0];
    fixture
        .membership
        .member_assignment
        .found_start(id, round, start(Some(1)));
    fixture.now += INTERVAL;
    fixture.send();
    fixture.membership.on_request_failure("cut off".to_owned());
    assert_eq!(
        fixture.membership.member_assignment.pending(),
        Pending::Nothing
    );
    assert_ne!(
        fixture.membership.member_assignment.without_start()[0].1,
        round
    );
}

#[test]
fn a_partition_is_owned_until_poll_has_given_it_up_and_then_said_to_be_free_at_once() {
    let mut fixture = Fixture::with(&[0, 1]);
    fixture.now += INTERVAL;
    fixture.send();
    fixture.accept(1, Some(&[0]));
    assert_eq!(fixture.owned(), [0, 1]);
    fixture.send();
    assert!(!fixture.membership.cancel_long_poll(fixture.now));
    let Pending::Revoke(leaving) = fixture.membership.member_assignment.pending() else {
        panic!("nothing to revoke");
    };
    assert_eq!(numbers(&leaving), [1]);
    fixture.membership.member_assignment.revoked(&leaving);
    assert_eq!(fixture.owned(), [0]);
    assert!(!fixture.membership.member_assignment.still_owns(&leaving[0]));
    assert!(fixture.membership.cancel_long_poll(fixture.now));
    assert_eq!(fixture.send().owned, Some(assignment(&[0])));
}

/// The coordinator waits for the revocation to be acknowledged.
#[test]
fn revoking_a_pending_partition_is_acknowledged_immediately() {
    let mut fixture = Fixture::with(&[0]);
    fixture.send();
    fixture.accept(2, Some(&[0, 1]));
    assert_eq!(fixture.send().owned, Some(assignment(&[0, 1])));
    fixture.accept(2, Some(&[0]));
    let free = fixture.send();
    assert_eq!((free.owned, free.wait_ms), (Some(assignment(&[0])), 0));
    fixture.accept(3, None);
    assert_eq!(fixture.send().wait_ms, 3_000);
}

#[test]
fn what_is_given_again_while_it_is_being_given_up_is_taken_anew() {
    let mut fixture = Fixture::with(&[0]);
    fixture.now += INTERVAL;
    fixture.send();
    fixture.accept(1, Some(&[]));
    let Pending::Revoke(leaving) = fixture.membership.member_assignment.pending() else {
        panic!("nothing to revoke");
    };
    fixture.now += INTERVAL;
    fixture.send();
    fixture.accept(2, Some(&[0]));
    fixture.membership.member_assignment.revoked(&leaving);
    assert_eq!(fixture.owned(), [] as [i32; 0]);
    assert_eq!(fixture.take_all(), [0]);
    // Another member may have committed in between, so commits for the earlier ownership are
    // invalid.
    assert!(!fixture.membership.member_assignment.still_owns(&leaving[0]));
}

#[test]
fn after_an_error_everything_is_said_again_but_not_before_its_time() {
    let mut fixture = Fixture::with(&[0]);
    for answered in [true, false] {
        fixture.now += INTERVAL;
        fixture.send();
        if answered {
            assert!(!fixture.reject(ErrorCode::CoordinatorLoadInProgress));
        } else {
            fixture.membership.on_request_failure("cut off".to_owned());
        }
        fixture.membership.retry_at(fixture.now + PAUSE);
        assert_eq!(fixture.next(), Step::WaitUntil(fixture.now + PAUSE));
        fixture.now += PAUSE;
        let again = fixture.send();
        assert_eq!(again.member_epoch, 1);
        assert_eq!(again.owned, Some(assignment(&[0])));
        assert!(again.topic_names.is_some() && again.rebalance_timeout_ms.is_some());
        fixture.accept(1, None);
    }
}

#[test]
fn a_fenced_member_loses_all_and_joins_when_the_caller_knows() {
    for code in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId] {
        let mut fixture = Fixture::with(&[0, 1]);
        fixture.now += INTERVAL;
        fixture.send();
        assert!(fixture.reject(code));
        assert_eq!(fixture.owned(), [] as [i32; 0]);
        assert_eq!(fixture.membership.member(), None);
        let Pending::Lost(lost) = fixture.membership.member_assignment.pending() else {
            panic!("nothing lost");
        };
        assert_eq!(numbers(&lost), [0, 1]);
        let why = fixture.membership.member_assignment.why_not_owned();
        assert!(why.contains("so there"), "{why}");
        fixture.assert_quiet();
        fixture.membership.member_assignment.clear_lost();
        let joining = fixture.send();
        assert_eq!(joining.member_epoch, 0);
        assert_eq!(joining.member_id, "me");
        assert_eq!(joining.owned, Some(vec![]));
    }
}

#[test]
fn a_member_that_stops_polling_leaves_and_comes_back_with_the_next_poll() {
    let mut fixture = Fixture::with(&[0]);
    // A poll may take as long as it likes.
    for _ in 0..100 {
        fixture.now += INTERVAL;
        fixture.membership.poll_goes_on(fixture.now);
        fixture.send();
        fixture.accept(1, None);
    }
    fixture.membership.poll_ended(fixture.now);
    let away = fixture.now + MAX_POLL;
    while fixture.now + INTERVAL < away {
        fixture.now += INTERVAL;
        fixture.send();
        fixture.accept(1, None);
    }
    assert_eq!(fixture.next(), Step::WaitUntil(away));
    fixture.now = away;
    assert_eq!(fixture.send().member_epoch, -1);
    assert_eq!(fixture.owned(), [] as [i32; 0]);
    let why = fixture.membership.member_assignment.why_not_owned();
    assert!(why.contains("max.poll.interval.ms = 60000"), "{why}");
    fixture.accept(-1, None);
    assert_eq!(fixture.next(), Step::Wait);
    fixture.now += MAX_POLL;
    assert!(fixture.membership.poll_began(fixture.now));
    assert!(matches!(
        fixture.membership.member_assignment.pending(),
        Pending::Lost(_)
    ));
    fixture.membership.member_assignment.clear_lost();
    assert_eq!(fixture.send().member_epoch, 0);
}

#[test]
fn a_poll_before_the_leave_response_rejoins() {
    let mut fixture = Fixture::with(&[]);
    fixture.membership.poll_ended(fixture.now);
    fixture.now += MAX_POLL;
    assert_eq!(fixture.send().member_epoch, -1);
    fixture.membership.poll_began(fixture.now);
    fixture.accept(-1, None);
    assert_eq!(fixture.send().member_epoch, 0);
}

#[test]
fn a_member_leaves_for_good_and_a_static_one_for_now() {
    for (instance, epoch) in [(None, -1), (Some("one"), -2)] {
        let mut fixture = Fixture::new(instance);
        fixture.subscribe(&["orders"]);
        assert_eq!(fixture.send().instance_id.as_deref(), instance);
        fixture.accept(1, Some(&[0]));
        fixture.take_all();
        fixture.membership.leave(fixture.now);
        assert!(fixture.membership.is_leaving());
        assert_eq!(fixture.owned(), [] as [i32; 0]);
        let leave_request = fixture.send();
        assert_eq!(leave_request.member_epoch, epoch);
        assert_eq!(leave_request.instance_id.as_deref(), instance);
        assert_eq!(leave_request.owned, None);
        // `UNKNOWN_MEMBER_ID` also completes the leave.
        assert!(fixture.reject(ErrorCode::UnknownMemberId));
        assert!(!fixture.membership.is_leaving());
        assert_eq!(fixture.next(), Step::Wait);
    }
}

#[test]
fn a_failed_leave_heartbeat_is_retried() {
    let mut fixture = Fixture::with(&[]);
    fixture.membership.leave(fixture.now);
    fixture.send();
    fixture.membership.on_request_failure("cut off".to_owned());
    fixture.membership.retry_at(fixture.now + PAUSE);
    fixture.now += PAUSE;
    assert_eq!(fixture.send().member_epoch, -1);
}

#[test]
fn a_member_that_leaves_before_its_first_heartbeat_sends_nothing() {
    let mut fixture = Fixture::subscribed();
    fixture.membership.leave(fixture.now);
    assert!(!fixture.membership.is_leaving());
    assert_eq!(fixture.next(), Step::Wait);
}

#[test]
fn a_stale_heartbeat_response_is_ignored() {
    let mut fixture = Fixture::with(&[]);
    fixture.now += INTERVAL;
    fixture.send();
    fixture.membership.leave(fixture.now);
    fixture.accept(2, Some(&[0, 1]));
    assert_eq!(fixture.membership.member_assignment.without_start(), []);
    assert_eq!(fixture.send().member_epoch, -1);
}

#[test]
fn another_subscription_is_said_at_once_and_only_that() {
    let mut fixture = Fixture::with(&[0]);
    fixture.subscribe(&["invoices"]);
    let changed = fixture.send();
    assert_eq!(changed.member_epoch, 1);
    assert_eq!(changed.topic_names, Some(vec!["invoices".to_owned()]));
    assert_eq!((changed.owned, changed.assignor), (None, None));
}

#[test]
fn a_refusal_is_reported_and_only_a_fenced_instance_stays_out() {
    for code in [
        ErrorCode::GroupAuthorizationFailed,
        ErrorCode::GroupMaxSizeReached,
        ErrorCode::InvalidRegularExpression,
        ErrorCode::UnsupportedAssignor,
        ErrorCode::FencedInstanceId,
        ErrorCode::InvalidRequest,
    ] {
        let mut fixture = Fixture::with(&[0]);
        fixture.now += INTERVAL;
        fixture.send();
        assert!(fixture.reject(code));
        assert_eq!(fixture.next(), Step::Wait);
        assert!(matches!(
            fixture.membership.member_assignment.pending(),
            Pending::Lost(_)
        ));
        fixture.membership.member_assignment.clear_lost();
        let error = fixture
            .membership
            .error(fixture.now, MAX_POLL)
            .expect("refused");
        assert!(
            matches!(&error, GroupError::Refused { code: found, message, .. } if *found == code && message == "so there"),
            "{error}"
        );
        assert!(!error.is_retriable());
        assert_eq!(fixture.next(), Step::Wait, "only a poll rejoins");
        let rejoins = fixture.membership.poll_began(fixture.now);
        assert_eq!(rejoins, code != ErrorCode::FencedInstanceId);
        let again = fixture.membership.error(fixture.now, MAX_POLL);
        assert_eq!(again.is_none(), rejoins);
        if rejoins {
            assert_eq!(fixture.next(), Step::WaitUntil(fixture.now + PAUSE));
            fixture.now += PAUSE;
        } else {
            fixture.subscribe(&["orders"]);
        }
        assert_eq!(fixture.send().member_epoch, 0);
    }
}

#[test]
fn a_member_that_cannot_join_reports_it_periodically_and_keeps_retrying() {
    let within = Duration::from_secs(10);
    let mut fixture = Fixture::subscribed();
    fixture.send();
    assert!(!fixture.reject(ErrorCode::UnreleasedInstanceId));
    fixture.membership.retry_at(fixture.now + PAUSE);
    assert!(fixture.membership.error(fixture.now, within).is_none());
    fixture.now += within;
    let error = fixture
        .membership
        .error(fixture.now, within)
        .expect("too long");
    assert!(error.is_retriable());
    let text = error.to_string();
    assert!(
        text.contains("billing") && text.contains("UNRELEASED_INSTANCE_ID"),
        "{text}"
    );
    assert!(fixture.membership.error(fixture.now, within).is_none());
    assert_eq!(fixture.send().member_epoch, 0);
}

#[test]
fn a_requested_heartbeat_is_immediate_but_respects_the_backoff() {
    let mut fixture = Fixture::with(&[]);
    fixture.send();
    fixture.accept(1, None);
    fixture.assert_quiet();
    fixture.membership.request_heartbeat(fixture.now);
    fixture.send();
    fixture.membership.on_request_failure("cut off".to_owned());
    fixture.membership.retry_at(fixture.now + PAUSE);
    fixture.membership.request_heartbeat(fixture.now);
    assert_eq!(fixture.next(), Step::WaitUntil(fixture.now + PAUSE));
}
