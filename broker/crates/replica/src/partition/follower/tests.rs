#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_protocol::record::BatchView;

use super::*;
use crate::partition::FollowerOffsets;
use crate::partition::log_validator::tests::batch;

const EPOCH: LeaderEpoch = LeaderEpoch::new(9);

/// A fake log that has only epochs and offsets.
struct Log {
    epochs: Vec<(LeaderEpoch, Offset)>,
    start: i64,
    end: i64,
    high_watermark: i64,
    dropped_tombstones_end: i64,
}

impl Log {
    fn new(epochs: &[(i32, i64)], end: i64) -> Self {
        let entry = |&(epoch, first)| (LeaderEpoch::new(epoch), Offset::new(first));
        Self {
            epochs: epochs.iter().map(entry).collect(),
            start: 0,
            end,
            high_watermark: 0,
            dropped_tombstones_end: 0,
        }
    }

    fn epochs(&self) -> LeaderEpochs<'_> {
        LeaderEpochs {
            written: &self.epochs,
            current: EPOCH,
            log_start: Offset::new(self.start),
            log_end: Offset::new(self.end),
        }
    }

    fn position(&self) -> FollowerPosition {
        let end = Offset::new(self.end);
        FollowerPosition {
            reached: FollowerOffsets {
                leader_epoch: EPOCH,
                log_start_offset: Offset::new(self.start),
                log_end_offset: end,
                durable_end_offset: end,
                flushed_end_offset: end,
                is_at_memory: false,
            },
            last_epoch: self.epochs().last_record_epoch(),
            dropped_tombstones_end: Offset::new(self.dropped_tombstones_end),
        }
    }

    fn check_divergence_of(&self, follower: &Log) -> DivergenceCheck {
        let dropped = Offset::new(self.dropped_tombstones_end);
        DivergenceCheck {
            leader_epoch: EPOCH,
            asked_end_offset: Offset::new(follower.end),
            log_start_offset: Offset::new(self.start),
            finding: compare(&follower.position(), self.epochs(), dropped).unwrap(),
        }
    }

    /// The repairs applied until this log is a prefix of the leader's, or is quarantined.
    fn repair(mut self, leader: &Log, is_recovering: bool) -> Vec<RepairAction> {
        let (mut follower, mut done) = (follower(is_recovering), Vec::new());
        while done.len() < 10 {
            let high_watermark = Offset::new(self.high_watermark.min(self.end));
            let divergence_check = leader.check_divergence_of(&self);
            let action = follower
                .apply_divergence_check(&divergence_check, self.epochs(), high_watermark)
                .unwrap();
            match action {
                RepairAction::Nothing => break,
                RepairAction::TruncateTo(end) => {
                    self.end = end.get();
                    self.epochs.retain(|(_, first)| *first < end);
                }
                RepairAction::ResetTo(start) => {
                    self = Log {
                        start: start.get(),
                        ..Log::new(&[], start.get())
                    }
                }
                RepairAction::Quarantine(_) => return [done, vec![action]].concat(),
            }
            done.push(action);
        }
        done
    }
}

fn follower(is_recovering: bool) -> Follower {
    Follower::new(&Assignment {
        is_recovering,
        ..Assignment::alone(EPOCH)
    })
}

fn truncate_to(end: i64) -> RepairAction {
    RepairAction::TruncateTo(Offset::new(end))
}

fn reset_to(start: i64) -> RepairAction {
    RepairAction::ResetTo(Offset::new(start))
}

#[test]
fn a_prefix_of_the_leaders_log_stays_whatever_its_high_watermark() {
    let leader = Log::new(&[(1, 0), (4, 50), (9, 80)], 80);
    for log in [
        Log::new(&[], 0),
        Log::new(&[(1, 0)], 50),
        Log::new(&[(1, 0), (4, 50)], 80),
        // It was leader in epoch 3 but appended nothing.
        Log::new(&[(1, 0), (3, 30)], 30),
    ] {
        assert_eq!(log.repair(&leader, false), []);
    }
    assert_eq!(
        Log::new(&[(1, 0)], 60).repair(&leader, false),
        [truncate_to(50)]
    );
}

/// Leadership alternated between two brokers with no replication in between (KAFKA-6361).
#[test]
fn three_leaders_in_three_epochs() {
    let leader = Log::new(&[(1, 0), (3, 20), (5, 40)], 60);
    let log = Log::new(&[(1, 0), (2, 10), (4, 30)], 50);
    assert_eq!(
        log.repair(&leader, false),
        [truncate_to(30), truncate_to(10)]
    );
}

#[test]
fn an_unknown_old_epoch_ends_where_the_first_known_one_begins() {
    let leader = Log::new(&[(4, 50)], 80);
    assert_eq!(
        Log::new(&[(2, 0)], 60).repair(&leader, false),
        [truncate_to(50)]
    );
    assert_eq!(Log::new(&[], 60).repair(&leader, false), [truncate_to(50)]);
}

#[test]
fn committed_records_are_given_up_only_in_a_recovery() {
    let log = || Log {
        high_watermark: 40,
        ..Log::new(&[(1, 0)], 50)
    };
    let short = Log::new(&[(1, 0), (9, 30)], 35);
    assert_eq!(
        log().repair(&short, false),
        [RepairAction::Quarantine(Offset::new(30))]
    );
    assert_eq!(log().repair(&short, true), [truncate_to(30)]);
    let wiped = Log::new(&[(9, 0)], 0);
    assert_eq!(
        log().repair(&wiped, false),
        [RepairAction::Quarantine(Offset::ZERO)]
    );
    assert_eq!(log().repair(&wiped, true), [reset_to(0)]);
}

#[test]
fn a_log_that_ends_before_the_leaders_start_is_recopied() {
    let leader = Log {
        start: 60,
        ..Log::new(&[(1, 0), (4, 50)], 80)
    };
    for log in [
        Log::new(&[], 0),
        Log::new(&[(1, 0)], 40),
        Log::new(&[(1, 0)], 70),
    ] {
        assert_eq!(log.repair(&leader, false), [reset_to(60)]);
    }
}

#[test]
fn a_log_that_has_missed_tombstones_is_recopied_but_once() {
    let leader = Log {
        dropped_tombstones_end: 70,
        ..Log::new(&[(1, 0)], 80)
    };
    let log = |end, dropped_tombstones_end| Log {
        high_watermark: end,
        dropped_tombstones_end,
        ..Log::new(&[(1, 0)], end)
    };
    assert_eq!(log(69, 0).repair(&leader, false), [reset_to(0)]);
    assert_eq!(log(70, 0).repair(&leader, false), []);
    assert_eq!(
        log(30, 70).repair(&leader, false),
        [],
        "its copy was interrupted"
    );
    assert_eq!(log(30, 69).repair(&leader, false), [reset_to(0)]);
    assert_eq!(
        log(30, 75).repair(&leader, false),
        [reset_to(0)],
        "its last leader had dropped more"
    );
    let uncompacted = Log::new(&[(1, 0)], 80);
    assert_eq!(
        log(30, 70).repair(&uncompacted, false),
        [reset_to(0)],
        "it would get deleted records, and could return to a leader without their tombstones"
    );
    assert_eq!(log(70, 70).repair(&uncompacted, false), []);
}

#[test]
fn a_replica_batch_is_taken_only_behind_an_agreement_and_in_its_place() {
    let replica_batch = |from, base_offset: i64, epoch: i32| {
        let mut bytes = batch();
        bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
        bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
        assert_eq!(
            BatchView::parse(&bytes).unwrap().0.base_offset().get(),
            base_offset
        );
        ReplicaBatch {
            leader_epoch: EPOCH,
            from: Offset::new(from),
            batches: bytes::Bytes::from(bytes),
            high_watermark: Offset::new(70),
            epoch_start_offset: Offset::new(80),
            is_sync: false,
            is_gapless: false,
            settled_start_offset: Offset::ZERO,
            log_start_offset: Offset::new(61),
            dropped_tombstones_end: Offset::ZERO,
        }
    };
    let log = Log {
        start: 61,
        ..Log::new(&[], 61)
    };
    let check = |follower: &Follower, replica_batch| {
        follower
            .check(&replica_batch, log.epochs())
            .map_err(|it| it.code)
    };
    let mut follower = follower(false);
    assert_eq!(
        check(&follower, replica_batch(61, 61, 4)),
        Err(ErrorCode::OffsetOutOfRange)
    );
    let leader = Log {
        start: 61,
        ..Log::new(&[(4, 50)], 80)
    };
    let divergence_check = leader.check_divergence_of(&log);
    assert_eq!(
        follower.apply_divergence_check(&divergence_check, log.epochs(), Offset::new(61)),
        Ok(RepairAction::Nothing)
    );
    assert_eq!(check(&follower, replica_batch(61, 61, 4)), Ok(None));
    assert_eq!(
        check(&follower, replica_batch(61, 65, 4)),
        Ok(None),
        "a gap"
    );
    let gapless = |bases: &[i64]| {
        let batches = bases
            .iter()
            .flat_map(|base| replica_batch(61, *base, 4).batches);
        ReplicaBatch {
            batches: batches.collect::<bytes::Bytes>(),
            is_gapless: true,
            ..replica_batch(61, 61, 4)
        }
    };
    let next = BatchView::parse(&gapless(&[61]).batches)
        .unwrap()
        .0
        .next_offset()
        .get();
    assert_eq!(check(&follower, gapless(&[61, next])), Ok(None));
    for bases in [&[62][..], &[61, next + 1]] {
        assert_eq!(
            check(&follower, gapless(bases)),
            Err(ErrorCode::CorruptMessage)
        );
    }
    assert_eq!(
        check(&follower, replica_batch(61, 60, 4)),
        Ok(Some(Offset::new(60)))
    );
    assert_eq!(
        check(&follower, replica_batch(65, 65, 4)),
        Err(ErrorCode::OffsetOutOfRange),
        "one was lost"
    );
    assert_eq!(
        check(&follower, replica_batch(61, 61, 10)),
        Err(ErrorCode::CorruptMessage)
    );
    let torn = replica_batch(61, 61, 4).map(|bytes: bytes::Bytes| bytes.slice(..70));
    assert_eq!(check(&follower, torn), Err(ErrorCode::CorruptMessage));
}
