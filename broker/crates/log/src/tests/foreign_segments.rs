//! Another partition's batches, with the same offsets, lengths and epochs, are not mistaken for a
//! log's own.

use std::path::{Path, PathBuf};

use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, Offset, Timestamp};
use corelog_runtime::{SimulatedDisk, Simulator, unix_millis};

use crate::segments::log_file_name;
use crate::testing::rig::{EPOCH, Rig, keyed_batch, small_options, start, storage, synced};
use crate::{CompactionConfig, LogConfig, PartitionLog, ReadError};

/// Five batches of [`append`] fill a segment.
fn config(is_compacted: bool) -> LogConfig {
    LogConfig {
        segment_bytes: 16 << 10,
        compaction: is_compacted.then(CompactionConfig::default),
        ..LogConfig::default()
    }
}

/// Runs a broker with two partitions, and kills it.
fn run(simulator: &mut Simulator, is_compacted: bool, work: impl AsyncFnOnce(&Rig, SimulatedDisk)) {
    let (storage, disk) = (storage(simulator), simulator.disk());
    let configs = [(); 2].map(|()| config(is_compacted));
    simulator.run(async { work(&start(storage, small_options(), &configs).await, disk).await });
    simulator.kill();
}

/// To both partitions. Two neighbours have the same key.
async fn append(rig: &Rig, batches: usize, timestamp: i64) {
    for (&index, log) in &rig.logs {
        for _ in 0..batches {
            let end = log.log_end_offset();
            let key = [end.get() as u8 / 2];
            let batch = keyed_batch(
                &[vec![index as u8; 3000]],
                Some(&key),
                timestamp + 2 * end.get() + index as i64,
            );
            log.append(&batch, end, EPOCH, None).await.unwrap();
        }
        synced(log).await;
    }
}

fn segment(partition: usize, base: i64) -> PathBuf {
    Path::new(&format!("data/topic-{partition}")).join(log_file_name(Offset::new(base)))
}

/// Writes a segment of partition 1 over that of partition 0.
fn misplace(disk: &SimulatedDisk, base: i64) {
    let bytes = disk.contents(&segment(1, base)).unwrap();
    disk.overwrite(&segment(0, base), 0, &bytes).unwrap();
}

/// The offsets at which a read is rejected.
async fn rejected(log: &PartitionLog) -> Vec<i64> {
    let (mut rejected, end) = (Vec::new(), log.log_end_offset());
    for from in 0..end.get() {
        log.leave_cache();
        log.read_aheads.clear();
        match log.read(Offset::new(from), end, 1).await {
            Ok(read) => assert!(!read.is_empty(), "at {from}"),
            Err(ReadError::Corrupt { reason, .. }) if reason.contains("another log") => {
                rejected.push(from)
            }
            Err(error) => panic!("{error}"),
        }
    }
    rejected
}

async fn compact(rig: &Rig) {
    let end = rig.logs[&0].log_end_offset();
    assert!(rig.shard.compact_next(|_| Some(end)).await.unwrap());
}

/// The checkpoint knows segments 0 and 5. After a kill, only the replay knows 10 and the active
/// one.
#[test]
fn a_foreign_segment_is_rejected_at_every_offset_after_a_stop_and_after_a_kill() {
    for (base, end) in [(0, 5), (5, 10), (10, 15), (15, 19)] {
        for stops in [true, false] {
            let mut simulator = Simulator::new(1);
            run(&mut simulator, false, async |rig, _| {
                append(rig, 7, 0).await;
                rig.shard.checkpoint_now().await.unwrap();
                append(rig, 12, 0).await;
                if stops {
                    rig.shard.close().await.unwrap();
                }
            });
            run(&mut simulator, false, async |rig, disk| {
                assert!(rejected(&rig.logs[&0]).await.is_empty());
                misplace(&disk, base);
                assert_eq!(rejected(&rig.logs[&0]).await, Vec::from_iter(base..end));
            });
        }
    }
}

#[test]
fn a_damaged_first_batch_does_not_cost_the_rest_of_its_segment() {
    run(&mut Simulator::new(2), false, async |rig, disk| {
        append(rig, 7, 0).await;
        rig.shard.checkpoint_now().await.unwrap();
        // In the CRC itself.
        disk.flip_bit(&segment(0, 0), 18, 0).unwrap();
        let log = &rig.logs[&0];
        log.leave_cache();
        assert!(log.read(Offset::ZERO, Offset::new(7), 1).await.is_err());
        let read = log.read(Offset::new(1), Offset::new(7), 1).await;
        assert_eq!(read.unwrap().next_offset, Offset::new(2));
    });
}

#[test]
fn a_segment_that_is_truncated_to_its_start_may_begin_with_another_batch() {
    let mut simulator = Simulator::new(3);
    run(&mut simulator, false, async |rig, _| {
        append(rig, 12, 0).await;
        rig.logs[&0].truncate(Offset::new(5)).await.unwrap();
        append(rig, 7, 100).await;
    });
    run(&mut simulator, false, async |rig, _| {
        assert!(rejected(&rig.logs[&0]).await.is_empty());
    });
}

#[test]
fn compaction_rejects_a_foreign_segment_and_what_it_writes_is_checked_too() {
    let mut simulator = Simulator::new(4);
    run(&mut simulator, true, async |rig, _| {
        append(rig, 6, 0).await;
        rig.shard.checkpoint_now().await.unwrap();
        compact(rig).await;
        compact(rig).await;
        append(rig, 10, 0).await;
        rig.shard.close().await.unwrap();
    });
    run(&mut simulator, true, async |rig, disk| {
        assert!(rejected(&rig.logs[&0]).await.is_empty());
        misplace(&disk, 0);
        compact(rig).await;
        compact(rig).await;
        assert!(rig.logs[&0].corrupt_segments()[&Offset::ZERO].contains("another log"));
        assert_eq!(rejected(&rig.logs[&0]).await, [0, 1, 2, 3, 4]);
    });
}

#[test]
fn a_segment_that_was_compacted_just_before_a_kill_is_checked() {
    let mut simulator = Simulator::new(6);
    run(&mut simulator, true, async |rig, _| {
        append(rig, 6, 0).await;
        rig.shard.checkpoint_now().await.unwrap();
        let only = |index: usize| move |id| (id == rig.logs[&index].id()).then_some(Offset::new(6));
        for index in [1, 0] {
            assert!(rig.shard.compact_next(only(index)).await.unwrap());
        }
    });
    run(&mut simulator, false, async |rig, disk| {
        assert!(rejected(&rig.logs[&0]).await.is_empty());
        misplace(&disk, 0);
        assert_eq!(rejected(&rig.logs[&0]).await, [0, 1, 2, 3, 4]);
    });
}

/// Scenario: compaction stamps a delete horizon on the first batch, which keeps its length, and the
/// broker is killed.
#[test]
fn a_compaction_that_keeps_the_length_of_a_segment_is_no_damage() {
    let mut simulator = Simulator::new(5);
    run(&mut simulator, true, async |rig, disk| {
        let log = &rig.logs[&0];
        // The record's distance from the horizon takes one byte, like its distance from itself.
        let retention = CompactionConfig::default().delete_retention;
        let horizon = Timestamp::new(unix_millis() + retention.as_millis() as i64 + 60);
        let mut builder = BatchBuilder::new(Compression::None, 1024);
        builder.append(horizon, Some(b"gone"), None, &[]).unwrap();
        for batch in [
            builder.finish(None),
            keyed_batch(&[vec![0; 16_280]], Some(b"k"), 1),
        ] {
            log.append(&batch, log.log_end_offset(), EPOCH, None)
                .await
                .unwrap();
        }
        synced(log).await;
        rig.shard.checkpoint_now().await.unwrap();
        let before = disk.contents(&segment(0, 0)).unwrap();
        compact(rig).await;
        let after = disk.contents(&segment(0, 0)).unwrap();
        assert_eq!(before.len(), after.len());
        assert_ne!(before, after);
    });
    run(&mut simulator, true, async |rig, _| {
        assert!(rejected(&rig.logs[&0]).await.is_empty());
    });
}
