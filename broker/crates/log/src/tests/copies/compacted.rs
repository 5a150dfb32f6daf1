//! What compaction must preserve for other replicas.
//!
//! The canary's scenario: a follower is offline while a key is deleted. The leader drops the
//! tombstone, and a power loss erases that fact. The follower then resumes and keeps the deleted
//! value forever.

use corelog_protocol::Compression;
use corelog_protocol::record::{BatchBuilder, split_batches};

use super::*;
use crate::CompactionConfig;

fn compacted() -> LogConfig {
    LogConfig {
        compaction: Some(CompactionConfig {
            min_dirty_ratio: 0.0,
            delete_retention: Duration::ZERO,
            ..CompactionConfig::default()
        }),
        ..config()
    }
}

/// Appends a batch for each key, value and epoch, and closes their segment.
async fn append(rig: &Rig, log: &PartitionLog, records: &[(&str, Option<&str>, i32)]) {
    for &(key, value, epoch) in records {
        let mut builder = BatchBuilder::new(Compression::None, 100);
        let (key, value) = (Some(key.as_bytes()), value.map(str::as_bytes));
        builder.append(Timestamp::new(1), key, value, &[]).unwrap();
        let (batch, epoch) = (builder.finish(None), LeaderEpoch::new(epoch));
        let appended = log.append(&batch, log.log_end_offset(), epoch, None).await;
        appended.unwrap();
    }
    log.roll_idle();
    log.flush().await.unwrap();
    rig.shard.checkpoint_now().await.unwrap();
}

async fn compact(rig: &Rig, log: &PartitionLog) {
    let readable = |_| Some(log.log_end_offset());
    rig.shard.compact_next(readable).await.unwrap();
}

/// The offset of each batch, and how many records it has.
async fn left(log: &PartitionLog) -> Vec<(i64, u32)> {
    let bytes = contents(log).await;
    let batches = split_batches(&bytes).map(Result::unwrap);
    batches
        .map(|batch| (batch.base_offset().get(), batch.record_count()))
        .collect()
}

#[test]
fn a_copy_of_a_compacted_log_finds_each_epoch_where_it_began() {
    let records = [0, 0, 2, 2, 5, 5].map(|epoch| ("key", Some("value"), epoch));
    let batches = Restarts::new(1, compacted()).next(async |rig, log| {
        append(rig, log, &records).await;
        compact(rig, log).await;
        assert_eq!(left(log).await, [(2, 0), (4, 0), (5, 1)]);
        contents(log).await
    });
    Restarts::new(1, compacted()).next(async |_, copy| {
        copy.append_as_is(&batches).await.unwrap();
        assert_eq!(epochs(copy), [(2, 2), (5, 4)]);
    });
}

/// Few batches follow the first in the compacted log, but it is not one of the last five.
#[test]
fn compaction_makes_no_old_batch_recent() {
    let id = ProducerId::new(9);
    let recent = async |log: &PartitionLog| {
        let mut recent = Vec::new();
        for sequence in 0..8 {
            if log
                .is_recent_batch(id, Sequence::new(sequence), 0, |_| {
                    Ok::<_, crate::ReadError>(None)
                })
                .await
                .unwrap()
            {
                recent.push(sequence);
            }
        }
        recent
    };
    let mut restarts = Restarts::new(1, compacted());
    restarts.next(async |rig, log| {
        for (sequence, key) in (0..).zip(*b"axxxbxxx") {
            let mut builder = BatchBuilder::new(Compression::None, 100);
            builder
                .append(Timestamp::new(1), Some(&[key]), Some(b""), &[])
                .unwrap();
            let batch = builder.finish(Some(ProducerStamp {
                id,
                epoch: ProducerEpoch::ZERO,
                base_sequence: Sequence::new(sequence),
                transactional: false,
            }));
            let appended = log.append(&batch, log.log_end_offset(), LeaderEpoch::new(0), None);
            appended.await.unwrap();
        }
        append(rig, log, &[("x", Some("newest"), 0)]).await;
        compact(rig, log).await;
        assert_eq!(left(log).await, [(0, 1), (4, 1), (7, 0), (8, 1)]);
        assert_eq!(recent(log).await, [3, 4, 5, 6, 7]);
    });
    restarts.next(async |_, log| {
        assert_eq!(recent(log).await, [4, 7], "what the log still proves");
        log.advance_log_start(at(5)).await.unwrap();
        assert_eq!(recent(log).await, [7]);
    });
}

/// An uncommitted record must not supersede a committed one.
#[test]
fn compaction_ends_at_the_high_watermark() {
    Restarts::new(1, compacted()).next(async |rig, log| {
        append(rig, log, &[("key", Some("value"), 0); 2]).await;
        log.set_high_watermark(at(2));
        append(rig, log, &[("key", Some("value"), 0); 2]).await;
        compact(rig, log).await;
        assert_eq!(left(log).await, [(1, 1), (2, 1), (3, 1)]);
    });
}

/// The first step of a compaction after which a power loss leaves a log that has dropped a
/// tombstone and does not know it.
fn step_that_hides_a_tombstone() -> Option<u64> {
    let with_horizon = async |rig: &Rig, log: &PartitionLog| {
        let records = [("a", Some("1"), 0), ("a", None, 0), ("b", Some("1"), 0)];
        append(rig, log, &records).await;
        compact(rig, log).await;
        sleep(Duration::from_millis(10)).await;
        append(rig, log, &[("c", Some("1"), 0)]).await;
    };
    for steps in 1.. {
        let mut restarts = Restarts::new(steps, compacted());
        let has_ended = restarts.next_for(steps, with_horizon, compact);
        let (is_dropped, known_end) = restarts.next(async |_, log| {
            let is_dropped = !left(log).await.contains(&(1, 1));
            (is_dropped, log.dropped_tombstones_end())
        });
        if is_dropped && known_end != at(2) {
            return Some(steps);
        }
        if has_ended {
            assert!(is_dropped, "the tombstone has served its time");
            break;
        }
    }
    None
}

#[test]
fn no_power_cut_hides_that_a_tombstone_was_dropped() {
    assert_eq!(step_that_hides_a_tombstone(), None);
}

#[test]
fn a_tombstone_that_goes_before_a_checkpoint_says_so_is_caught() {
    let step = Canary::TombstoneDroppedUnannounced.planted(step_that_hides_a_tombstone);
    assert!(step.is_some());
}

/// The follower may become leader of a replica that was offline for longer.
#[test]
fn a_copy_knows_of_dropped_tombstones_as_long_as_it_has_the_batches_around_them() {
    let mut restarts = Restarts::new(1, compacted());
    restarts.next(async |_, log| {
        log.note_dropped_tombstones(at(8));
        log.append_as_is(&three(10, 1)).await.unwrap();
        synced(log).await;
    });
    restarts.next(async |_, log| {
        assert_eq!(log.dropped_tombstones_end(), at(8));
        log.start_anew_at(at(0)).await.unwrap();
    });
    restarts.next(async |_, log| assert_eq!(log.dropped_tombstones_end(), at(0)));
}

#[test]
fn tombstones_stay_on_request_and_every_drop_shows_in_their_end() {
    Restarts::new(1, compacted()).next(async |rig, log| {
        append(rig, log, &[("a", Some("1"), 0), ("a", None, 0)]).await;
        log.compaction.keep_tombstones(true);
        for _ in 0..3 {
            append(rig, log, &[("b", Some("1"), 0)]).await;
            compact(rig, log).await;
        }
        assert_eq!(left(log).await, [(1, 1), (4, 1)]);
        log.compaction.keep_tombstones(false);
        log.note_dropped_tombstones(at(3));
        append(rig, log, &[("b", Some("1"), 0)]).await;
        compact(rig, log).await;
        assert_eq!(left(log).await, [(5, 1)]);
        assert_eq!(log.dropped_tombstones_end(), at(4));
        assert!(!log.compaction.is_dropping_tombstones());
    });
}
