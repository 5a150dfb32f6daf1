//! Replication and role changes with two replicas.

use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{
    BrokerId, Compression, ProducerEpoch, ProducerId, RouteHint, Sequence, ShardId,
};

use super::purgatory::retry_of;
use super::*;
use crate::partition::in_sync::Agreed;
use crate::partition::replica::purgatory::{MAX_UNREPLICATED_APPENDS, MAX_UNREPLICATED_BYTES};
use crate::partition::{FollowerOffsets, Leader};

const BOTH: [BrokerId; 2] = [BrokerId::new(1), BrokerId::new(2)];
const OTHER: RouteHint = RouteHint {
    broker: BOTH[1],
    shard: ShardId::new(3),
};
const DONE: ErrorCode = ErrorCode::None;

fn of_two(leader: Leader, epoch: i32) -> Assignment<'static> {
    Assignment {
        broker: BOTH[0],
        leader,
        replicas: &BOTH,
        in_sync_replicas: &BOTH,
        ..Assignment::alone(LeaderEpoch::new(epoch))
    }
}

impl Fixture {
    /// A leader whose follower has all 100 records.
    fn replicated() -> Self {
        let mut fixture = Self::open(&of_two(Leader::This, 5), Durability::Sync, 90);
        fixture.follower_has(100);
        fixture
    }

    fn follower_has(&mut self, end: i64) -> Completions<u32> {
        let end = Offset::new(end);
        let agreed = Agreed {
            broker_epoch: 1,
            reached: FollowerOffsets {
                leader_epoch: self.replica.leader_epoch(),
                log_start_offset: Offset::new(10),
                log_end_offset: end,
                durable_end_offset: end,
                flushed_end_offset: end,
                is_at_memory: false,
            },
            dropped_tombstones_end: Offset::ZERO,
        };
        self.replica
            .isr_mut()
            .unwrap()
            .compared(OTHER.broker, Some(agreed));
        self.advance()
    }

    fn high_watermark(&self) -> i64 {
        self.replica.offsets().high_watermark.get()
    }
}

#[test]
fn only_the_only_replica_has_all_committed_that_it_opens() {
    let leaderless = Assignment {
        leader: Leader::Nobody,
        ..Assignment::alone(EPOCH)
    };
    assert_eq!(
        Fixture::open(&leaderless, Durability::Sync, 40).high_watermark(),
        100
    );
    for leader in [Leader::This, Leader::Other(OTHER), Leader::Nobody] {
        let opened =
            |kept| Fixture::open(&of_two(leader, 5), Durability::Sync, kept).high_watermark();
        assert_eq!([opened(0), opened(40), opened(140)], [10, 40, 100]);
    }
}

#[test]
fn acks_1_waits_for_this_disk_and_acks_all_for_both() {
    let mut fixture = Fixture::replicated();
    fixture.append(1, 5, Acks::All);
    fixture.append(2, 5, Acks::Leader);
    assert_eq!(completed(&fixture.synced_to(110)), [(2, DONE)]);
    let (mut completions, deadline) = (Completions::default(), fixture.after(1000));
    fixture.replica.acknowledge_duplicate(
        retry_of(100, 104, 110, Acks::All, deadline),
        11,
        &mut completions,
    );
    fixture.replica.acknowledge_duplicate(
        retry_of(105, 109, 110, Acks::Leader, deadline),
        12,
        &mut completions,
    );
    assert_eq!(
        (completed(&completions), fixture.readable_end()),
        (vec![(12, DONE)], 100)
    );
    assert_eq!(
        completed(&fixture.follower_has(105)),
        [(1, DONE), (11, DONE)]
    );
    fixture.append(3, 5, Acks::All);
    assert_eq!(
        completed(&fixture.follower_has(115)),
        [],
        "the follower was faster"
    );
    assert_eq!(completed(&fixture.synced_to(115)), [(3, DONE)]);
}

#[test]
fn below_the_minimum_only_acks_all_and_transactions_are_rejected() {
    let mut fixture = Fixture::replicated();
    fixture.assign(&Assignment {
        min_in_sync: 2,
        in_sync_replicas: &BOTH[..1],
        partition_epoch: 1,
        ..of_two(Leader::This, 5)
    });
    let check = |acks| {
        fixture
            .replica
            .check_append(None, AppendOrigin::Client, acks, &batch(), NOW)
    };
    assert_eq!(
        check(Acks::All).unwrap_err().code,
        ErrorCode::NotEnoughReplicas
    );
    assert!(check(Acks::Leader).is_ok());
    let mut builder = BatchBuilder::new(Compression::None, 128);
    builder.append(NOW, Some(b"key"), None, &[]).unwrap();
    let transactional = builder.finish(Some(ProducerStamp {
        id: ProducerId::new(1),
        epoch: ProducerEpoch::new(0),
        base_sequence: Sequence::new(0),
        transactional: true,
    }));
    let checked = (fixture.replica).check_append(
        None,
        AppendOrigin::Client,
        Acks::Leader,
        &transactional,
        NOW,
    );
    assert_eq!(checked.unwrap_err().code, ErrorCode::NotEnoughReplicas);
    fixture.append(1, 5, Acks::Leader);
    assert_eq!(
        (completed(&fixture.synced_to(105)), fixture.high_watermark()),
        (vec![(1, DONE)], 100)
    );
}

#[test]
fn a_change_of_role_first_rejects_all_waiters() {
    // Leader to leader counts too: another broker may have led in between.
    for (leader, hint) in [
        (Leader::Other(OTHER), Some(OTHER)),
        (Leader::Nobody, None),
        (Leader::This, None),
    ] {
        let mut fixture = Fixture::replicated();
        fixture.append(1, 5, Acks::All);
        let retry = retry_of(100, 104, 100, Acks::All, fixture.after(1000));
        fixture
            .replica
            .acknowledge_duplicate(retry, 2, &mut Completions::default());
        let before = fixture.replica.readable_state();
        let role_generation = fixture.replica.role_generation();
        let completions = fixture.assign(&of_two(leader, 8));
        assert_eq!(
            completed(&completions),
            [1, 2].map(|waiter| (waiter, ErrorCode::NotLeaderOrFollower))
        );
        assert_eq!(completions.produces[0].1.hint, hint);
        assert!(!fixture.replica.readable_state().extends(&before));
        assert!(
            fixture
                .replica
                .check_role_generation(role_generation)
                .is_err()
        );
        assert_eq!(fixture.read(50).is_ok(), leader == Leader::This);
    }
}

#[test]
fn a_leader_keeps_its_waiters_through_the_very_next_epoch() {
    let mut fixture = Fixture::replicated();
    fixture.append(1, 5, Acks::Leader);
    fixture.append(2, 5, Acks::All);
    fixture.follower_has(110);
    assert_eq!(completed(&fixture.assign(&of_two(Leader::This, 6))), []);
    assert_eq!(
        completed(&fixture.synced_to(110)),
        [(1, DONE)],
        "the follower has said nothing in this epoch"
    );
    assert_eq!(completed(&fixture.follower_has(110)), [(2, DONE)]);

    fixture.replica.become_coordinator_log();
    fixture.append(3, 5, Acks::All);
    assert_eq!(
        completed(&fixture.assign(&of_two(Leader::This, 7))),
        [(3, ErrorCode::NotLeaderOrFollower)]
    );
}

#[test]
fn an_append_that_is_in_flight_outlasts_the_very_next_epoch() {
    let mut fixture = Fixture::replicated();
    let next = of_two(Leader::This, 6);
    fixture.replica.assign(&next, &mut Completions::default());
    // The append reaches the log before it is reported to the replica.
    fixture.log_end += 5;
    fixture.advance();
    fixture.log_end -= 5;
    fixture.append(1, 5, Acks::Leader);
    fixture.replica.begin_epoch(fixture.log());
    assert_eq!(fixture.replica.epoch_start(), Some(Offset::new(105)));
    assert_eq!(completed(&fixture.synced_to(105)), [(1, DONE)]);
}

#[test]
fn the_only_replica_keeps_its_waiters_through_a_new_epoch() {
    let mut fixture = Fixture::new(Durability::Sync);
    fixture.append(1, 5, Acks::All);
    assert_eq!(
        completed(&fixture.assign(&Assignment::alone(LeaderEpoch::new(6)))),
        []
    );
    assert_eq!(completed(&fixture.synced_to(105)), [(1, DONE)]);
}

#[test]
fn a_new_leader_reports_no_end_before_it_knows_what_is_committed() {
    let mut fixture = Fixture::open(&of_two(Leader::This, 5), Durability::Sync, 90);
    let unknown = fixture.replica.check_end_is_known().unwrap_err();
    assert_eq!(unknown.code, ErrorCode::OffsetNotAvailable);
    assert_eq!(
        fixture
            .replica
            .check_deletion(None, DeleteUntil::HighWatermark),
        Err(unknown)
    );
    let before = fixture.replica.readable_state();
    let mut completions = Completions::default();
    fixture
        .replica
        .marker_not_needed(fixture.after(1000), 1, &mut completions);
    assert_eq!(
        completed(&completions),
        [],
        "the marker that it repeats may be here alone"
    );
    let completions = fixture.follower_has(100);
    assert_eq!(completed(&completions), [(1, DONE)]);
    let after = fixture.replica.readable_state();
    assert!(after != before && after.extends(&before));
    assert_eq!(fixture.replica.check_end_is_known(), Ok(()));
}

#[test]
fn a_transaction_is_stable_when_its_marker_is_committed() {
    let mut fixture = Fixture::replicated();
    let stable = |fixture: &Fixture| fixture.replica.offsets().last_stable_offset.get();
    fixture.append(1, 5, Acks::All);
    fixture.first_unstable = Some(100);
    fixture.synced_to(105);
    fixture.follower_has(105);
    fixture.append(2, 1, Acks::All);
    fixture.first_unstable = None;
    fixture.synced_to(106);
    assert_eq!((stable(&fixture), fixture.high_watermark()), (100, 105));
    fixture.follower_has(106);
    assert_eq!(stable(&fixture), 106);
}

#[test]
fn only_so_much_waits_for_followers() {
    let one_large = (1, MAX_UNREPLICATED_BYTES.div_ceil(100) as i64);
    for (appends, records) in [(MAX_UNREPLICATED_APPENDS, 1), one_large] {
        let mut fixture = Fixture::replicated();
        for _ in 0..appends {
            assert!(!fixture.replica.waits_for_followers());
            fixture.append(1, records, Acks::None);
        }
        fixture.synced_to(fixture.log_end);
        assert!(fixture.replica.waits_for_followers());
        fixture.follower_has(100 + records);
        assert!(!fixture.replica.waits_for_followers());
    }
}
