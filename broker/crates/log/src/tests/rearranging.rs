//! Advancing the log start offset, rolling idle segments and truncating are atomic across a power
//! loss.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::record::{patch_base_offset, split_batches};
use corelog_protocol::{Durability, Offset};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{BLOCK, BufferPool, OpenMode, Simulator, Storage, sleep, spawn};
use futures_util::future::join;

use crate::partition::{WriteOutMode, first_dirty};
use crate::testing::rig::{EPOCH, Rig, batch, small_options, start, storage, synced};
use crate::{LogConfig, PartitionLog, ReadError, RearrangeError};

/// Segments of about five of the batches that [`append`] makes.
fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 64 << 10,
        file_delete_delay: Duration::from_secs(60),
        ..LogConfig::default()
    }
}

/// Appends batches of one record of 12,000 bytes, each with its offset as first byte, and waits
/// until they are durable.
async fn append(log: &PartitionLog, count: usize) {
    for _ in 0..count {
        let offset = log.log_end_offset();
        let value = vec![u8::try_from(offset.get()).unwrap(); 12_000];
        let bytes = batch(&[value], 1);
        log.append(&bytes, offset, EPOCH, None).await.unwrap();
    }
    synced(log).await;
}

async fn rig(disk: &Storage) -> (Rig, Rc<PartitionLog>) {
    let rig = start(disk.clone(), small_options(), &[config()]).await;
    let log = Rc::clone(&rig.logs[&0]);
    (rig, log)
}

/// The offsets that reading from `from` to the end gives, checked against the records' own.
async fn read_from(log: &PartitionLog, from: i64) -> Result<Vec<i64>, ReadError> {
    let (mut at, end) = (Offset::new(from), log.log_end_offset());
    let mut offsets = Vec::new();
    while at < end {
        let bytes = log.read(at, end, 1 << 20).await?.to_bytes();
        for batch in split_batches(&bytes) {
            let batch = batch.unwrap();
            let mut scratch = Vec::new();
            for record in batch.records(&mut scratch, 1 << 20).unwrap() {
                let record = record.unwrap();
                assert_eq!(
                    i64::from(record.value.unwrap()[0]),
                    record.offset.get(),
                    "the record's bytes"
                );
                offsets.push(record.offset.get());
            }
            at = batch.next_offset();
        }
    }
    Ok(offsets)
}

async fn files(disk: &Storage) -> Vec<String> {
    let entries = disk.list(Path::new("data/topic-0")).await.unwrap();
    let mut names: Vec<_> = entries.into_iter().map(|entry| entry.name).collect();
    names.retain(|name| name.contains(".log"));
    names.sort();
    names
}

#[test]
fn a_log_start_that_was_acknowledged_survives_a_power_cut() {
    for seed in 0..20 {
        let mut simulator = Simulator::new(seed);
        let disk = storage(&simulator);
        simulator.run(async {
            let (_rig, log) = rig(&disk).await;
            append(&log, 12).await;
            let start = log.advance_log_start(Offset::new(7)).await.unwrap();
            assert_eq!(start, Offset::new(7));
        });
        simulator.crash();
        simulator.run(async {
            let (_rig, log) = rig(&disk).await;
            assert_eq!(log.log_start_offset(), Offset::new(7));
            assert_eq!(read_from(&log, 7).await.unwrap(), [7, 8, 9, 10, 11]);
            assert!(matches!(
                read_from(&log, 6).await,
                Err(ReadError::OutOfRange { .. })
            ));
        });
    }
}

/// A checkpoint may cover an extent without knowing that its group was fsynced. Deleting that
/// segment must not make the group look torn and end the replay.
#[test]
fn an_extent_that_left_its_log_does_not_end_the_replay() {
    let mut behind_the_journal = 0;
    for seed in 0..40 {
        let mut simulator = Simulator::new(seed);
        let disk = storage(&simulator);
        let config = LogConfig {
            durability: Durability::Written,
            file_delete_delay: Duration::ZERO,
            ..LogConfig::default()
        };
        let configs = [config.clone(), config];
        let start = || start(disk.clone(), small_options(), &configs);
        simulator.run(async {
            let rig = start().await;
            let (log, other) = (&rig.logs[&0], &rig.logs[&1]);
            append_written(log, 1000).await;
            append_written(other, 1000).await;
            let checkpoint = async {
                rig.shard.checkpoint_now().await.unwrap();
            };
            let appends = async {
                sleep(Duration::from_micros(100 * seed)).await;
                append_written(log, 100_000).await;
                log.roll_idle();
                append_written(log, 1000).await;
            };
            join(checkpoint, appends).await;
            let known = log.state().checkpointed().clone().next_offset;
            behind_the_journal += usize::from(known > Offset::new(1));
            log.advance_log_start(log.log_end_offset()).await.unwrap();
            sleep(Duration::from_millis(10)).await;
        });
        simulator.crash();
        simulator.run(async {
            let rig = start().await;
            assert_eq!(rig.logs[&0].log_start_offset(), Offset::new(3), "{seed}");
        });
    }
    assert!(behind_the_journal > 0, "what this test is about never was");
}

async fn append_written(log: &PartitionLog, length: usize) {
    let bytes = batch(&[vec![7; length]], 1);
    let end = log.log_end_offset();
    log.append(&bytes, end, EPOCH, None).await.unwrap();
    while log.end_offset_at(Durability::Written) < log.log_end_offset() {
        log.changed().await;
    }
}

#[test]
fn a_log_start_never_moves_back_nor_behind_the_end() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let (_rig, log) = rig(&disk).await;
        append(&log, 3).await;
        log.advance_log_start(Offset::new(2)).await.unwrap();
        let back = log.advance_log_start(Offset::new(1)).await.unwrap();
        assert_eq!(back, Offset::new(2));
        let beyond = log.advance_log_start(Offset::new(4)).await;
        assert!(
            matches!(beyond, Err(RearrangeError::OutOfRange { asked, log_end, .. })
                if asked.get() == 4 && log_end.get() == 3)
        );
        assert_eq!(read_from(&log, 2).await.unwrap(), [2]);
    });
}

/// An idle segment is rolled and written out, and a checkpoint runs before the roll is journaled.
/// The last block must still be in memory for its CRC, or the partition becomes suspect.
#[test]
fn a_checkpoint_between_the_closing_of_a_segment_and_its_record_knows_the_last_block() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let (rig, log) = rig(&disk).await;
        append(&log, 1).await;
        let next = log.state().next_segment();
        log.state_mut().roll(&next); // and no group is told
        log.write_out(WriteOutMode::WholeBlocks).await.unwrap();
        log.leave_cache();
        rig.shard.checkpoint_now().await.unwrap();
    });
    simulator.crash();
    simulator.run(async {
        let (_rig, log) = rig(&disk).await;
        assert_eq!(read_from(&log, 0).await.unwrap(), [0]);
    });
}

/// The log is truncated while a reader loads the segment's index. Stale positions must not enter
/// the new index, or later reads start inside a batch.
#[test]
fn an_index_that_was_read_across_a_truncation_omits_the_truncated_batches() {
    for seed in 0..30 {
        let mut simulator = Simulator::new(seed);
        let disk = storage(&simulator);
        let one_segment = LogConfig {
            segment_bytes: 1 << 20,
            ..config()
        };
        simulator.run(async {
            let configs = std::slice::from_ref(&one_segment);
            let rig = start(disk.clone(), small_options(), configs).await;
            append(&rig.logs[&0], 40).await;
            rig.shard.close().await.unwrap();
        });
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &[one_segment]).await;
            let log = Rc::clone(&rig.logs[&0]);
            let reader = spawn({
                let log = Rc::clone(&log);
                async move {
                    sleep(Duration::from_micros(seed * 20)).await;
                    let read = log.read(Offset::new(3), Offset::new(5), 1).await;
                    assert!(!read.unwrap().is_empty());
                }
            });
            log.truncate(Offset::new(10)).await.unwrap();
            // Batches of another size, so that none begins where one of the old ones did.
            for offset in 10..60 {
                let bytes = batch(&[vec![offset; 7_000]], 1);
                let at = Offset::new(offset.into());
                log.append(&bytes, at, EPOCH, None).await.unwrap();
            }
            reader.await;
            rig.shard.checkpoint_now().await.unwrap();
            log.leave_cache();
            for offset in 10..60 {
                let read = log.read(Offset::new(offset), Offset::new(60), 1).await;
                let bytes = read.unwrap().to_bytes();
                let first = split_batches(&bytes).next().unwrap().unwrap();
                assert_eq!(first.base_offset().get(), offset, "seed {seed}");
            }
        });
    }
}

/// The log is truncated to a batch that is only in the tail, while the file holds stale data from a
/// power loss there. An index built from the file would point to nonexistent batches.
#[test]
fn an_index_is_not_read_from_what_a_truncation_has_yet_to_overwrite() {
    for seed in 0..30 {
        let mut simulator = Simulator::new(seed);
        let disk = storage(&simulator);
        let one_segment = LogConfig {
            segment_bytes: 1 << 20,
            ..config()
        };
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &[one_segment]).await;
            let log = Rc::clone(&rig.logs[&0]);
            append(&log, 3).await;
            rig.shard.checkpoint_now().await.unwrap();
            let leftover = batches_of(3..9, 5_000);
            overwrite_from(&disk, &log, leftover).await;
            append(&log, 2).await;
            let reader = spawn({
                let log = Rc::clone(&log);
                async move {
                    let segment = log.active_segment();
                    sleep(Duration::from_micros(seed * 50)).await;
                    segment.load_index(&log.resources.storage).await;
                }
            });
            log.truncate(Offset::new(4)).await.unwrap();
            append(&log, 6).await;
            reader.await;
            rig.shard.checkpoint_now().await.unwrap();
            log.leave_cache();
            for offset in 0..10 {
                let read = read_from(&log, offset).await.unwrap();
                assert_eq!(read.first(), Some(&offset), "seed {seed}");
            }
        });
    }
}

/// Batches of one record of the given size at these offsets.
fn batches_of(offsets: std::ops::Range<i64>, length: usize) -> Vec<u8> {
    let at = |offset| {
        let mut bytes = batch(&[vec![1; length]], 1).to_vec();
        patch_base_offset(&mut bytes, Offset::new(offset), EPOCH);
        bytes
    };
    offsets.flat_map(at).collect()
}

/// Writes these bytes after the end of the log's only segment, where no batch is.
async fn overwrite_from(disk: &Storage, log: &PartitionLog, bytes: Vec<u8>) {
    let segment = log.active_segment();
    let file = disk
        .open(segment.path(), OpenMode::ReadWrite)
        .await
        .unwrap();
    let begun = segment.size() % BLOCK as u64;
    let block = segment.size() - begun;
    let kept = file.read_at(block, usize::try_from(begun).unwrap()).await;
    let all = [&kept.unwrap()[..], &bytes].concat();
    let mut buffer = BufferPool::new(1 << 20)
        .aligned(all.len().next_multiple_of(BLOCK))
        .unwrap();
    buffer.fill(0);
    buffer[..all.len()].copy_from_slice(&all);
    file.write_at(buffer, block).await.0.unwrap();
}

#[test]
fn files_below_the_log_start_go_after_their_delay_and_no_sooner_than_a_checkpoint() {
    let mut simulator = Simulator::new(2);
    let disk = storage(&simulator);
    simulator.run(async {
        let (rig, log) = rig(&disk).await;
        append(&log, 12).await;
        assert_eq!(files(&disk).await.len(), 3);
        log.advance_log_start(Offset::new(11)).await.unwrap();
        assert_eq!(log.segments().len(), 3, "a replay would want them");
        rig.shard.checkpoint_now().await.unwrap();
        assert_eq!(log.segments().len(), 1);
        sleep(Duration::from_secs(1)).await;
        let names = files(&disk).await;
        assert_eq!(names[0], "00000000000000000000.log.deleted");
        assert_eq!(names.len(), 3);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(files(&disk).await, ["00000000000000000010.log"]);
        assert_eq!(log.size_bytes(), log.segments()[0].size_bytes);
        assert_eq!(rig.shard.stats().segments_removed, 2);
    });
}

#[test]
fn deletion_keeps_up_with_appends_although_its_steps_are_too_small() {
    let mut simulator = Simulator::new(3);
    let disk = storage(&simulator);
    simulator.run(async {
        let config = LogConfig {
            segment_bytes: 1 << 20,
            file_delete_delay: Duration::ZERO,
            ..LogConfig::default()
        };
        let rig = start(disk.clone(), small_options(), &[config]).await;
        let (log, bytes) = (&rig.logs[&0], batch(&[vec![7; 200_000]], 1));
        // Up to 40 MB/s. Steps of 4 KiB free at most 4 MB/s.
        for _ in 0..200 {
            let end = log.log_end_offset();
            log.append(&bytes, end, EPOCH, None).await.unwrap();
            synced(log).await;
            log.advance_log_start(end).await.unwrap();
            sleep(Duration::from_millis(5)).await;
        }
        let left = files(&disk).await;
        assert!(left.len() < 10, "of 40 segments: {left:?}");
    });
}

#[test]
fn a_removed_segment_stays_readable_only_for_its_current_readers() {
    let mut simulator = Simulator::new(4);
    let disk = storage(&simulator);
    simulator.run(async {
        let (rig, log) = rig(&disk).await;
        append(&log, 12).await;
        rig.shard.checkpoint_now().await.unwrap();
        let removed: Vec<_> = log.segments().into_iter().take(2).collect();
        let log_segments = || log.state().segments().clone();
        let [read, unread] = [0, 5].map(|base| log_segments()[&Offset::new(base)].clone());
        let read_file = read.file(&disk).await.unwrap();
        // As an operator's shell would hold it.
        let unread_file = disk.open(unread.path(), OpenMode::Read).await.unwrap();
        log.advance_log_start(Offset::new(11)).await.unwrap();
        rig.shard.checkpoint_now().await.unwrap();
        sleep(Duration::from_secs(61)).await;
        assert_eq!(files(&disk).await, ["00000000000000000010.log"]);
        assert_eq!(read_file.len().await.unwrap(), removed[0].size_bytes);
        let left = unread_file.len().await.unwrap();
        assert!(
            left <= small_options().removal_step_bytes,
            "{left} bytes are left"
        );
    });
}

#[test]
fn what_an_operator_linked_keeps_its_bytes_when_its_segment_is_removed() {
    let mut simulator = Simulator::new(4);
    let disk = storage(&simulator);
    let simulated = simulator.disk();
    simulator.run(async move {
        let (rig, log) = rig(&disk).await;
        append(&log, 12).await;
        rig.shard.checkpoint_now().await.unwrap();
        let path = log.state().segments()[&Offset::new(0)].path().to_owned();
        let before = simulated.contents(&path).unwrap();
        let copy = Path::new("copy.log");
        simulated.link(&path, copy).unwrap();
        log.advance_log_start(Offset::new(11)).await.unwrap();
        rig.shard.checkpoint_now().await.unwrap();
        sleep(Duration::from_secs(61)).await;
        assert_eq!(files(&disk).await, ["00000000000000000010.log"]);
        assert_eq!(simulated.contents(copy).unwrap(), before);
    });
}

#[test]
fn a_full_disk_gets_the_space_of_removed_segments_at_once() {
    let mut simulator = Simulator::new(6);
    let disk = storage(&simulator);
    simulator.run(async {
        let (rig, log) = rig(&disk).await;
        append(&log, 40).await;
        rig.shard.checkpoint_now().await.unwrap();
        let active = log.active_segment().base_offset();
        log.advance_log_start(Offset::new(39)).await.unwrap();
        rig.shard.checkpoint_now().await.unwrap();
        sleep(Duration::from_millis(100)).await;
        assert!(files(&disk).await.len() > 5, "they have a minute");
        log.resources.disk_space.expedite_deletions();
        sleep(Duration::from_millis(100)).await;
        let kept = format!("{:020}.log", active.get());
        assert_eq!(files(&disk).await, [kept]);
    });
}

#[test]
fn what_a_crash_leaves_of_removed_segments_goes_at_the_next_start() {
    let mut simulator = Simulator::new(3);
    let disk = storage(&simulator);
    simulator.run(async {
        let (rig, log) = rig(&disk).await;
        append(&log, 12).await;
        log.advance_log_start(Offset::new(11)).await.unwrap();
        rig.shard.checkpoint_now().await.unwrap();
    });
    simulator.kill();
    simulator.run(async {
        let (_rig, log) = rig(&disk).await;
        assert_eq!(log.segments().len(), 1);
        sleep(Duration::from_secs(61)).await;
        assert_eq!(files(&disk).await, ["00000000000000000010.log"]);
        assert_eq!(read_from(&log, 11).await.unwrap(), [11]);
    });
}

#[test]
fn an_idle_segment_is_closed_and_stays_closed_after_a_power_cut() {
    for seed in 0..20 {
        let mut simulator = Simulator::new(seed);
        let disk = storage(&simulator);
        simulator.run(async {
            let (rig, log) = rig(&disk).await;
            assert!(!log.roll_idle(), "an empty segment is not closed");
            append(&log, 2).await;
            assert!(log.roll_idle());
            assert!(!log.roll_idle());
            if seed % 2 == 0 {
                rig.shard.checkpoint_now().await.unwrap();
                assert_eq!(files(&disk).await, ["00000000000000000000.log"]);
            }
            // Everything is old: the only segment left is the empty one.
            log.advance_log_start(Offset::new(2)).await.unwrap();
            rig.shard.checkpoint_now().await.unwrap();
            assert_eq!(log.segments().len(), 1);
            assert_eq!(log.size_bytes(), 0);
            sleep(Duration::from_millis(seed * 10)).await;
        });
        simulator.crash();
        simulator.run(async {
            let (_rig, log) = rig(&disk).await;
            assert_eq!(log.log_start_offset(), Offset::new(2));
            append(&log, 2).await;
            assert_eq!(read_from(&log, 2).await.unwrap(), [2, 3]);
        });
    }
}

#[test]
fn a_segment_is_closed_when_its_time_is_up() {
    let mut simulator = Simulator::new(4);
    let disk = storage(&simulator);
    simulator.run(async {
        let (_rig, log) = rig(&disk).await;
        append(&log, 1).await;
        assert!(!log.roll_if_due().await);
        let hour = Duration::from_secs(3600);
        let config = |jitter| LogConfig {
            segment_age: hour,
            segment_jitter: jitter,
            ..config()
        };
        log.reconfigure(config(Duration::ZERO));
        sleep(hour - Duration::from_secs(1)).await;
        assert!(!log.roll_if_due().await);
        sleep(Duration::from_secs(2)).await;
        assert!(log.roll_if_due().await);
        append(&log, 1).await;
        log.reconfigure(config(hour));
        assert!(!log.roll_if_due().await, "never before half the time");
        assert_eq!(log.segments().len(), 2);
    });
}

/// The batches of [`append`] are stamped 1 ms after 1970.
#[test]
fn the_age_of_a_segment_counts_from_its_first_record_after_a_restart() {
    let mut simulator = Simulator::new(6);
    let disk = storage(&simulator);
    simulator.run(async {
        let (rig, log) = rig(&disk).await;
        append(&log, 1).await;
        assert!(!log.roll_if_due().await);
        rig.shard.close().await.unwrap();
    });
    simulator.run(async {
        let (_rig, log) = rig(&disk).await;
        assert!(log.roll_if_due().await);
        assert!(!log.roll_if_due().await);
    });
}

#[test]
fn a_truncated_log_ends_there_and_goes_on_there() {
    for to in 0..12 {
        for seed in 0..4 {
            let mut simulator = Simulator::new(seed);
            let disk = storage(&simulator);
            simulator.run(async {
                let (rig, log) = rig(&disk).await;
                append(&log, 12).await;
                if seed % 2 == 0 {
                    rig.shard.checkpoint_now().await.unwrap();
                }
                let end = log.truncate(Offset::new(to)).await.unwrap();
                assert_eq!(end, Offset::new(to));
                assert_eq!(log.log_end_offset(), end);
                append(&log, 3).await;
                let expected: Vec<i64> = (0..to + 3).collect();
                assert_eq!(read_from(&log, 0).await.unwrap(), expected);
            });
            simulator.crash();
            simulator.run(async {
                let (rig, log) = rig(&disk).await;
                let expected: Vec<i64> = (0..to + 3).collect();
                assert_eq!(read_from(&log, 0).await.unwrap(), expected);
                rig.shard.close().await.unwrap();
            });
        }
    }
}

#[test]
fn a_truncation_below_the_log_start_is_rejected() {
    let mut simulator = Simulator::new(5);
    let disk = storage(&simulator);
    simulator.run(async {
        let (_rig, log) = rig(&disk).await;
        append(&log, 4).await;
        log.advance_log_start(Offset::new(2)).await.unwrap();
        let cut = log.truncate(Offset::new(1)).await;
        assert!(matches!(cut, Err(RearrangeError::OutOfRange { .. })));
        assert_eq!(log.truncate(Offset::new(9)).await.unwrap(), Offset::new(4));
        assert_eq!(read_from(&log, 2).await.unwrap(), [2, 3]);
    });
}

/// Leaves the checkpoint that the cleaner leaves.
async fn mark_as_cleaned(log: &PartitionLog, until: Offset) {
    let written = first_dirty::write(&log.resources.storage, log.dir(), until, false);
    written.await.unwrap();
    log.compaction.set_first_dirty(until);
}

/// The disk is too full to lower the cleaner's checkpoint, so the truncation removes it. If that
/// removal were lost, the records appended next would count as compacted.
#[test]
fn enospc_from_the_fsync_after_removing_the_cleaner_checkpoint_is_final() {
    for fsync_fails in [false, true] {
        let mut simulator = Simulator::new(1);
        let disk = storage(&simulator);
        let faults = simulator.disk();
        simulator.run(async {
            let (rig, log) = rig(&disk).await;
            append(&log, 3).await;
            log.resources.checkpoints.force().await.unwrap();
            mark_as_cleaned(&log, Offset::new(2)).await;
            let mut write_failed = false;
            faults.set_fault_hook(move |operation, path| {
                let is_write = path.ends_with("cleaner-offset-checkpoint.tmp");
                write_failed |= is_write;
                let is_fsync = write_failed && operation == Operation::SyncDirectory;
                (is_write || (is_fsync && fsync_fails)).then_some(Fault::NoSpace)
            });
            assert_eq!(log.truncate(Offset::new(1)).await.is_err(), fsync_fails);
            assert_eq!(rig.shard.failure().is_some(), fsync_fails);
        });
    }
}

/// A truncation syncs the partition's directory after it removes the indexes, and again after it
/// lowers the cleaner's checkpoint.
#[test]
fn a_failed_fsync_before_a_truncation_is_final_and_a_full_disk_is_not() {
    for (failing, first_failing, fault, is_final) in [
        (Operation::SyncDirectory, 1, Fault::Device, true),
        (Operation::SyncDirectory, 2, Fault::Device, true),
        (Operation::SyncDirectory, 1, Fault::NoSpace, true),
        (Operation::Remove, 1, Fault::Device, true),
        (Operation::Remove, 1, Fault::NoSpace, false),
    ] {
        let mut simulator = Simulator::new(1);
        let disk = storage(&simulator);
        let faults = simulator.disk();
        simulator.run(async {
            let (rig, log) = rig(&disk).await;
            append(&log, 3).await;
            log.resources.checkpoints.force().await.unwrap();
            mark_as_cleaned(&log, Offset::new(2)).await;
            let mut seen = 0;
            faults.set_fault_hook(move |operation, path| {
                let is_hit = operation == failing && path.starts_with("data/topic-0");
                seen += u32::from(is_hit);
                (is_hit && seen >= first_failing).then_some(fault)
            });
            assert!(log.truncate(Offset::new(1)).await.is_err());
            assert_eq!(rig.shard.failure().is_some(), is_final);
            assert_eq!(log.compaction.first_dirty(), Offset::new(2));
            faults.clear_faults();
            assert_eq!(log.truncate(Offset::new(1)).await.is_err(), is_final);
        });
    }
}

#[test]
fn a_segment_truncated_to_nothing_forgets_its_age() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let (_rig, log) = rig(&disk).await;
        append(&log, 3).await;
        log.resources.checkpoints.force().await.unwrap();
        assert_eq!(log.active_segment().first_timestamp(&disk).await, Some(1));
        log.truncate(Offset::new(1)).await.unwrap();
        assert_eq!(log.active_segment().created_at_ms(), Some(1));
        log.truncate(Offset::ZERO).await.unwrap();
        assert_eq!(log.active_segment().created_at_ms(), None);
    });
}
