#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_runtime::now;

use super::*;
use crate::partition::Leader;

const ALL: [BrokerId; 3] = [BrokerId::new(1), BrokerId::new(2), BrokerId::new(3)];
const SECOND: BrokerId = ALL[1];
const THIRD: BrokerId = ALL[2];
const EPOCH: LeaderEpoch = LeaderEpoch::new(5);
const BROKER_EPOCH: i64 = 77;
const LAG_MAX: Duration = Duration::from_millis(1000);

/// Broker 1 has led since offset 100.
struct Fixture {
    in_sync: IsrTracker,
    leader: LeaderOffsets,
    partition_epoch: i32,
    minimum: usize,
    clock: Instant,
    is_live: bool,
}

impl Fixture {
    fn new(members: usize, minimum: usize) -> Self {
        let mut fixture = Self {
            in_sync: IsrTracker {
                durability: Durability::Written,
                ..IsrTracker::default()
            },
            leader: LeaderOffsets {
                log_start: Offset::ZERO,
                epoch_start: Offset::new(100),
                high_watermark: Offset::new(90),
                transactions_end: Offset::ZERO,
                log_end: Offset::new(100),
            },
            partition_epoch: 0,
            minimum,
            clock: now(),
            is_live: true,
        };
        fixture.commit(members);
        fixture
    }

    /// Commits an ISR of the first `members` replicas.
    fn commit(&mut self, members: usize) {
        self.partition_epoch += 1;
        let assignment = Assignment {
            broker: ALL[0],
            leader: Leader::This,
            leader_epoch: EPOCH,
            partition_epoch: self.partition_epoch,
            replicas: &ALL,
            min_in_sync: self.minimum,
            in_sync_replicas: &ALL[..members],
            is_recovering: false,
            mirror: None,
            reversed_end: None,
        };
        self.in_sync.update(&assignment);
    }

    fn agree(&mut self, follower: BrokerId, end: i64) {
        let agreed = Agreed {
            broker_epoch: BROKER_EPOCH,
            reached: durable_to(end),
            dropped_tombstones_end: Offset::ZERO,
        };
        assert!(self.in_sync.compared(follower, Some(agreed)));
    }

    fn reach(&mut self, follower: BrokerId, reached: FollowerOffsets) -> bool {
        self.in_sync
            .reached(follower, reached, self.leader.log_end, self.clock)
    }

    /// Advances the clock and the log end offset, then checks the ISR. Returns the joining and
    /// leaving followers.
    fn review(&mut self, milliseconds: u64, log_end: i64) -> (Vec<BrokerId>, Vec<BrokerId>) {
        self.clock += Duration::from_millis(milliseconds);
        self.leader.log_end = Offset::new(log_end);
        let is_live = |_, epoch| self.is_live && epoch == BROKER_EPOCH;
        let change = self
            .in_sync
            .review(self.leader, self.clock, LAG_MAX, is_live);
        change.map_or_else(Default::default, |it| {
            (
                it.joining.iter().map(|(broker, _)| *broker).collect(),
                it.leaving.clone(),
            )
        })
    }

    fn limit(&self) -> i64 {
        self.in_sync.ends().durable.get()
    }
}

fn durable_to(end: i64) -> FollowerOffsets {
    FollowerOffsets {
        leader_epoch: EPOCH,
        log_start_offset: Offset::ZERO,
        log_end_offset: Offset::new(end),
        durable_end_offset: Offset::new(end),
        flushed_end_offset: Offset::new(end),
        is_at_memory: false,
    }
}

#[test]
fn the_slowest_member_sets_the_mark_with_what_is_durable() {
    let mut fixture = Fixture::new(3, 2);
    fixture.agree(SECOND, 100);
    assert_eq!(fixture.limit(), 0, "the third has not said a word");
    fixture.agree(THIRD, 95);
    assert_eq!(fixture.limit(), 95);
    let fsync_waiters = FollowerOffsets {
        log_end_offset: Offset::new(100),
        ..durable_to(97)
    };
    assert!(fixture.reach(THIRD, fsync_waiters));
    assert_eq!(fixture.limit(), 97);
}

#[test]
fn a_diverged_follower_acknowledges_nothing() {
    let mut fixture = Fixture::new(2, 1);
    assert!(!fixture.reach(SECOND, durable_to(100)));
    fixture.agree(SECOND, 95);
    fixture.in_sync.compared(SECOND, None);
    assert!(!fixture.reach(SECOND, durable_to(100)));
    assert_eq!(fixture.limit(), 0);
    assert!(
        !fixture.in_sync.compared(BrokerId::new(9), None),
        "it has no replica"
    );
}

#[test]
fn the_mark_stands_still_below_the_minimum() {
    let mut fixture = Fixture::new(1, 2);
    assert_eq!(
        (fixture.limit(), fixture.in_sync.under_min_isr()),
        (0, Some((1, 2)))
    );
    fixture.agree(SECOND, 100);
    fixture.commit(2);
    assert_eq!(
        (fixture.limit(), fixture.in_sync.under_min_isr()),
        (100, None)
    );
}

#[test]
fn a_shrink_is_awaited() {
    let mut fixture = Fixture::new(2, 1);
    fixture.agree(SECOND, 100);
    assert_eq!(
        fixture.review(60_000, 100),
        (vec![], vec![]),
        "an idle follower is not late"
    );
    assert_eq!(
        fixture.review(60_000, 110),
        (vec![], vec![]),
        "its time begins now"
    );
    assert_eq!(fixture.review(1000, 120), (vec![], vec![]));
    assert_eq!(fixture.review(1, 120), (vec![], vec![SECOND]));
    assert_eq!(
        fixture.limit(),
        100,
        "it counts until the controller has removed it"
    );
    assert_eq!(
        fixture.review(1, 120),
        (vec![], vec![SECOND]),
        "asked for until answered"
    );
    fixture.commit(1);
    assert_eq!(fixture.limit(), i64::MAX);
    assert_eq!(fixture.review(1, 120), (vec![], vec![]));
}

#[test]
fn a_follower_that_is_always_one_round_behind_stays() {
    let mut fixture = Fixture::new(2, 1);
    fixture.agree(SECOND, 100);
    for end in (110..200).step_by(10) {
        assert_eq!(fixture.review(900, end), (vec![], vec![]));
        fixture.reach(SECOND, durable_to(end - 10));
    }
}

#[test]
fn a_follower_joins_under_load_because_it_holds_the_mark_back() {
    let mut fixture = Fixture::new(1, 1);
    fixture.agree(SECOND, 20);
    fixture.review(10, 200);
    assert_eq!(fixture.limit(), i64::MAX, "far behind, it holds nobody up");
    fixture.leader.high_watermark = Offset::new(300);
    fixture.review(10, 300);
    fixture.reach(SECOND, durable_to(200));
    assert_eq!(
        fixture.review(10, 400),
        (vec![], vec![]),
        "it lacks what is committed"
    );
    assert_eq!(fixture.limit(), 200);
    fixture.reach(SECOND, durable_to(300));
    assert_eq!(fixture.review(10, 500), (vec![SECOND], vec![]));
    assert_eq!(fixture.review(5000, 600), (vec![SECOND], vec![]));
    assert_eq!(fixture.limit(), 300, "the controller may have taken it in");
}

#[test]
fn a_joiner_that_stalls_or_is_rejected_lets_the_mark_go() {
    let mut fixture = Fixture::new(1, 1);
    fixture.agree(SECOND, 100);
    assert_eq!(fixture.review(1, 100).0, [SECOND]);
    let change = fixture.in_sync.proposed.clone().unwrap();
    assert_eq!(change.joining, [(SECOND, BROKER_EPOCH)]);
    fixture.in_sync.rejected(&change);
    fixture.leader.high_watermark = Offset::new(110);
    assert_eq!((fixture.review(1, 110).0, fixture.limit()), (vec![], 100));
    assert_eq!(
        (fixture.review(1001, 110).0, fixture.limit()),
        (vec![], i64::MAX)
    );
}

/// Below `min.insync.replicas` the high watermark may be stale, so reaching it proves nothing
/// (KAFKA-19996).
#[test]
fn joining_below_the_minimum() {
    let mut fixture = Fixture::new(1, 2);
    fixture.agree(SECOND, 95);
    assert_eq!(fixture.review(1, 500).0, []);
    fixture.reach(SECOND, durable_to(100));
    assert_eq!(fixture.review(1, 500).0, []);
    fixture.reach(SECOND, durable_to(500));
    assert_eq!(fixture.review(1, 500).0, [SECOND]);
}

/// Otherwise a power failure on the next leader could lose transactional data that was acknowledged
/// as fsynced.
#[test]
fn a_follower_joins_only_when_it_has_flushed_what_transactions_rely_on() {
    for (transactions_end, needed) in [(0, 100), (150, 150)] {
        let flushed_to = |end| FollowerOffsets {
            flushed_end_offset: Offset::new(end),
            ..durable_to(200)
        };
        let mut fixture = Fixture::new(1, 1);
        fixture.leader.transactions_end = Offset::new(transactions_end);
        fixture.agree(SECOND, 20);
        fixture.review(1, 200);
        fixture.reach(SECOND, flushed_to(needed - 1));
        assert_eq!(fixture.review(1, 200).0, []);
        fixture.reach(SECOND, flushed_to(needed));
        assert_eq!(fixture.review(1, 200).0, [SECOND]);
    }
}

#[test]
fn a_fenced_broker_does_not_join() {
    let mut fixture = Fixture::new(1, 1);
    fixture.agree(SECOND, 100);
    fixture.is_live = false;
    assert_eq!(
        (fixture.review(1, 100).0, fixture.limit()),
        (vec![], i64::MAX)
    );
}

#[test]
fn the_log_start_moves_on_the_followers_first() {
    let mut fixture = Fixture::new(2, 1);
    fixture.agree(SECOND, 100);
    fixture.agree(THIRD, 100);
    assert!(fixture.in_sync.ask_for_log_start(Offset::new(50)));
    assert_eq!(
        fixture.in_sync.log_start_for_followers(Offset::ZERO).get(),
        50
    );
    assert_eq!(fixture.in_sync.confirmed_log_start().get(), 0);
    let deleted = FollowerOffsets {
        log_start_offset: Offset::new(50),
        ..durable_to(100)
    };
    fixture.reach(SECOND, deleted);
    assert_eq!(fixture.in_sync.confirmed_log_start().get(), 50);
    assert_eq!(
        fixture.review(1, 100).0,
        [],
        "as a leader it would bring records back"
    );
    fixture.reach(THIRD, deleted);
    assert_eq!(fixture.review(1, 100).0, [THIRD]);
}

/// `transactions_end` survives compaction: the follower must fsync past a transaction that it never
/// receives.
#[test]
fn a_follower_joins_after_compaction_has_removed_the_last_transaction() {
    let mut fixture = Fixture::new(1, 1);
    fixture.leader.transactions_end = Offset::new(150);
    fixture.leader.high_watermark = Offset::new(200);
    fixture.agree(SECOND, 120);
    assert_eq!(fixture.review(1, 200).0, []);
    let behind_the_gap = FollowerOffsets {
        flushed_end_offset: Offset::new(120),
        ..durable_to(200)
    };
    assert!(fixture.reach(SECOND, behind_the_gap));
    assert_eq!(fixture.review(60_000, 200).0, []);
    assert!(fixture.reach(SECOND, durable_to(200)));
    assert_eq!(fixture.review(1, 200).0, [SECOND]);
}

/// The produce failed, but a retry of its first batches is acknowledged as fsynced on the ISR.
#[test]
fn a_follower_joins_only_when_it_has_flushed_what_was_appended_in_part() {
    use corelog_config::TopicConfig;

    use crate::partition::Produced;
    use crate::partition::replica::{Appended, Completions, LogOffsets, Replica, ReplicaConfig};

    let log = |end: i64| LogOffsets {
        log_start_offset: Offset::ZERO,
        log_end_offset: Offset::new(end),
        durable_end_offset: Offset::new(end),
        flushed_end_offset: Offset::new(end),
        first_unstable_offset: None,
    };
    let assignment = Assignment {
        broker: ALL[0],
        replicas: &ALL,
        in_sync_replicas: &ALL[..1],
        ..Assignment::alone(EPOCH)
    };
    let config = ReplicaConfig::from(&TopicConfig::default());
    let mut replica = Replica::<u32>::new(&assignment, config, log(100), Offset::new(100));
    replica.begin_epoch(log(100));
    let part = Produced {
        base_offset: Offset::new(100),
        last_offset: Offset::new(149),
        log_append_time: None,
    };
    replica.appended_without_reply(Appended {
        produced: part,
        bytes: 5000,
        is_transactional: true,
    });
    let mut completions = Completions::default();
    replica.advance(log(150), &mut completions);
    replica.acknowledge_transactional_duplicate(part, now() + LAG_MAX, 1, &mut completions);
    assert_eq!(completions.produces.len(), 1);
    assert!(completions.produces[0].1.result.is_ok());

    let mut fixture = Fixture::new(1, 1);
    fixture.leader.transactions_end = replica.flushed_transactions_end();
    fixture.agree(SECOND, 20);
    fixture.review(1, 150);
    let fsync_waiters = FollowerOffsets {
        flushed_end_offset: Offset::new(149),
        ..durable_to(150)
    };
    assert!(fixture.reach(SECOND, fsync_waiters));
    assert_eq!(fixture.review(1, 150).0, []);
    assert!(fixture.reach(SECOND, durable_to(150)));
    assert_eq!(fixture.review(1, 150).0, [SECOND]);
}

#[test]
fn at_sync_a_follower_joins_and_stays_only_with_what_it_has_flushed() {
    let fsync_waiters = |end| FollowerOffsets {
        flushed_end_offset: Offset::new(100),
        ..durable_to(end)
    };
    let mut fixture = Fixture::new(1, 1);
    fixture.in_sync.durability = Durability::Sync;
    fixture.leader.high_watermark = Offset::new(200);
    fixture.agree(SECOND, 100);
    fixture.review(1, 200);
    assert!(fixture.reach(SECOND, fsync_waiters(200)));
    assert_eq!(fixture.review(1, 200).0, []);
    assert!(fixture.reach(SECOND, durable_to(200)));
    assert_eq!(fixture.review(1, 200).0, [SECOND]);

    let mut fixture = Fixture::new(2, 1);
    fixture.in_sync.durability = Durability::Sync;
    fixture.agree(ALL[1], 100);
    fixture.review(1, 200);
    assert!(fixture.reach(ALL[1], fsync_waiters(200)));
    assert_eq!(fixture.review(60_000, 200).1, [ALL[1]]);
}
