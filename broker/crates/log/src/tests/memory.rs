//! Memory pressure: caches are evicted and tails written out for appends and reads, and no wait
//! deadlocks.

use std::future::Future;
use std::time::Duration;

use corelog_protocol::record::{ProducerStamp, patch_producer};
use corelog_protocol::{Durability, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{AppendBuffer, BLOCK, BufferPool, Charge, Simulator, sleep, spawn, timeout};
use futures_util::future::join_all;

use crate::resources::ControlEntry;
use crate::testing::rig::{EPOCH, batch, small_options, start_with_pool, storage, synced};
use crate::{AppendError, LogConfig, LogOptions, MemoryWait, PartitionLog, ReadLimits};

const MEMORY: usize = 4 << 20;
const VALUE_BYTES: usize = 60 << 10;

/// Every partition alone may cache, and keep from its segment, as much as there is.
fn options() -> LogOptions {
    LogOptions {
        cache_bytes_per_partition: MEMORY as u64,
        write_out_bytes: MEMORY as u64,
        ..small_options()
    }
}

async fn append(log: &PartitionLog) -> Result<(), AppendError> {
    let values = [vec![7; VALUE_BYTES]];
    log.append(&batch(&values, 1), log.log_end_offset(), EPOCH, None)
        .await
        .map(drop)
}

async fn until_written(log: &PartitionLog) {
    while log.end_offset_at(Durability::Written) < log.log_end_offset() {
        log.changed().await;
    }
}

/// Takes all free memory, so that more can only come from tails and caches.
fn take_the_rest(pool: &BufferPool) -> Charge {
    let rest = pool.charge(pool.budget() - pool.in_use()).unwrap();
    assert!(pool.charge(1).is_err());
    rest
}

/// Fails if `future` hangs. The timeout is in virtual time.
async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(600), future)
        .await
        .unwrap_or_else(|_| panic!("{what} waits for memory for ever"))
}

#[test]
fn an_append_gets_memory_from_what_others_have_not_written_out() {
    for is_written in [true, false] {
        let mut simulator = Simulator::new(1);
        let disk = storage(&simulator);
        simulator.run(async {
            let config = LogConfig {
                durability: Durability::Written,
                ..LogConfig::default()
            };
            let pool = BufferPool::new(MEMORY);
            let rig = start_with_pool(disk, options(), &vec![config; 2], pool.clone()).await;
            for _ in 0..16 {
                append(&rig.logs[&0]).await.unwrap();
            }
            if is_written {
                until_written(&rig.logs[&0]).await;
            }
            let rest = take_the_rest(&pool);
            in_time("an append", append(&rig.logs[&1])).await.unwrap();
            drop(rest);
            in_time("a clean stop", rig.shard.close()).await.unwrap();
        });
    }
}

/// Each partition ends in a partial block, which no write-out brings to the segment, and which
/// keeps the chunk that its batch begins in.
#[test]
fn appends_to_more_partitions_than_memory_holds_go_on() {
    let mut simulator = Simulator::new(4);
    let disk = storage(&simulator);
    simulator.run(async {
        let configs = vec![LogConfig::default(); 2 * MEMORY / VALUE_BYTES];
        let pool = BufferPool::new(MEMORY);
        let rig = start_with_pool(disk, options(), &configs, pool).await;
        for log in rig.logs.values() {
            in_time("an append", append(log)).await.unwrap();
        }
        for log in rig.logs.values() {
            let read = log.read(Offset::ZERO, Offset::new(1), 1 << 20);
            let read = in_time("a read", read).await.unwrap();
            assert!(read.bytes > VALUE_BYTES);
        }
        in_time("a clean stop", rig.shard.close()).await.unwrap();
    });
}

/// The truncation removes a producer's only batch, and scans the earlier batch for that producer.
/// The two batches do not fit in memory together.
#[test]
fn a_truncation_gets_memory_from_its_own_tail() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let configs = [LogConfig::default()];
        let pool = BufferPool::new(MEMORY);
        let rig = start_with_pool(disk, options(), &configs, pool).await;
        let log = &rig.logs[&0];
        for id in 0..2 {
            let mut bytes = batch(&[vec![7; MEMORY * 2 / 3]], 1).to_vec();
            let stamp = ProducerStamp {
                id: ProducerId::new(id),
                epoch: ProducerEpoch::ZERO,
                base_sequence: Sequence::new(0),
                transactional: false,
            };
            patch_producer(&mut bytes, stamp);
            let appended = log.append(&bytes, Offset::new(id), EPOCH, None);
            in_time("an append", appended).await.unwrap();
        }
        let end = in_time("a truncation", log.truncate(Offset::new(1))).await;
        assert_eq!(end.unwrap(), Offset::new(1));
    });
}

#[test]
fn a_read_from_a_segment_gets_memory_from_the_caches() {
    let mut simulator = Simulator::new(2);
    let disk = storage(&simulator);
    simulator.run(async {
        let configs = vec![LogConfig::default(); 2];
        let pool = BufferPool::new(MEMORY);
        let rig = start_with_pool(disk.clone(), options(), &configs, pool).await;
        append(&rig.logs[&0]).await.unwrap();
        rig.shard.close().await.unwrap();

        let pool = BufferPool::new(MEMORY);
        let rig = start_with_pool(disk, options(), &configs, pool.clone()).await;
        for _ in 0..16 {
            append(&rig.logs[&1]).await.unwrap();
        }
        let _rest = take_the_rest(&pool);
        let read = rig.logs[&0].read(Offset::ZERO, Offset::new(1), 1 << 20);
        let read = in_time("a read", read).await.unwrap();
        assert!(read.bytes > VALUE_BYTES);
    });
}

#[test]
fn a_wait_for_memory_fails_when_the_log_stops() {
    let mut simulator = Simulator::new(3);
    let storage_ = storage(&simulator);
    let disk = simulator.disk();
    simulator.run(async {
        let configs = vec![LogConfig::default(); 4];
        let pool = BufferPool::new(MEMORY);
        let rig = start_with_pool(storage_, options(), &configs, pool).await;
        append(&rig.logs[&0]).await.unwrap();
        disk.fail_nth(Operation::Write, 40, Fault::Device);
        let appends: Vec<_> = rig
            .logs
            .values()
            .cloned()
            .map(|log| spawn(async move { while append(&log).await.is_ok() {} }))
            .collect();
        for task in appends {
            in_time("an append", task).await;
        }
        assert!(rig.shard.failure().is_some());
        // Tails that will never be written out hold the memory; reads continue without it.
        let end = rig.logs[&0].log_end_offset();
        let read = rig.logs[&0].read(Offset::ZERO, end, 1 << 20);
        assert!(!in_time("a read", read).await.unwrap().is_empty());
    });
}

#[test]
fn a_direct_read_is_charged_for_as_long_as_its_bytes_live() {
    let mut simulator = Simulator::new(5);
    let disk = storage(&simulator);
    simulator.run(async {
        let configs = [LogConfig::default()];
        let rig = start_with_pool(disk.clone(), options(), &configs, BufferPool::new(MEMORY)).await;
        for _ in 0..16 {
            append(&rig.logs[&0]).await.unwrap();
        }
        rig.shard.close().await.unwrap();

        let pool = BufferPool::new(MEMORY);
        let rig = start_with_pool(disk, options(), &configs, pool.clone()).await;
        let (log, idle) = (&rig.logs[&0], pool.in_use());
        let end = log.log_end_offset();
        let first = log.read(Offset::ZERO, end, 1).await.unwrap();
        let second = log.read(Offset::new(1), end, 1).await.unwrap();
        let held = first.bytes + second.bytes;
        assert!(pool.in_use() >= idle + held, "{} bytes", pool.in_use());
        assert!(rig.shard.fetch_memory().lent() >= held);
        // A part keeps all that was read with it.
        let part = second.slices[0].clone();
        drop((first, second));
        assert_eq!(rig.shard.fetch_memory().lent(), 0);
        assert!(pool.in_use() > idle);
        drop(part);
        // Read-ahead buffers are released under memory pressure.
        let all = pool.charge_wait(pool.budget() - idle);
        let wanted = async {
            let another = log.read(Offset::ZERO, end, 1).await.unwrap();
            drop(another);
        };
        in_time("a read", wanted).await;
        log.read_aheads.clear();
        drop(in_time("all memory", all).await);
        assert_eq!(pool.in_use(), idle);
    });
}

#[test]
fn every_byte_of_the_budget_is_charged_to_its_holder() {
    let mut simulator = Simulator::new(8);
    let disk = storage(&simulator);
    simulator.run(async {
        let configs = [LogConfig::default()];
        let pool = BufferPool::new(MEMORY);
        let rig = start_with_pool(disk, options(), &configs, pool.clone()).await;
        let log = &rig.logs[&0];
        for _ in 0..4 {
            append(log).await.unwrap();
        }
        let stats = rig.shard.stats();
        assert!(stats.dirty_tail_bytes >= 4 * VALUE_BYTES as u64);
        assert_eq!(stats.tail_memory_bytes, pool.in_use() as u64);

        synced(log).await;
        rig.shard.checkpoint_now().await.unwrap();
        log.leave_cache();
        let stats = rig.shard.stats();
        assert_eq!(stats.dirty_tail_bytes, 0, "the segment has it");
        assert_eq!(stats.tail_memory_bytes, 0, "the begun block lies outside");
        assert_eq!(stats.read_memory_bytes, 0);

        let read = log
            .read(Offset::ZERO, log.log_end_offset(), 1)
            .await
            .unwrap();
        let stats = rig.shard.stats();
        assert!(stats.read_memory_bytes >= read.bytes as u64);
        assert_eq!(stats.compaction_memory_bytes, 0);
        assert_eq!(
            stats.tail_memory_bytes + stats.read_memory_bytes,
            pool.in_use() as u64
        );
    });
}

#[test]
fn readers_wait_for_each_other_at_their_bound_and_for_nobody_else() {
    let mut simulator = Simulator::new(6);
    let disk = storage(&simulator);
    simulator.run(async {
        let lent_bytes = 4 * VALUE_BYTES;
        let options = LogOptions {
            lent_bytes,
            ..options()
        };
        let configs = vec![LogConfig::default(); 8];
        let rig = start_with_pool(disk, options, &configs, BufferPool::new(MEMORY)).await;
        for log in rig.logs.values() {
            append(log).await.unwrap();
        }
        let read = |index: usize| rig.logs[&index].read(Offset::ZERO, Offset::new(1), 1 << 20);
        let mut held = Vec::new();
        for index in 0..8 {
            if let Ok(read) = timeout(Duration::from_millis(1), read(index)).await {
                held.push(read.unwrap());
            }
        }
        assert!((1..8).contains(&held.len()), "{} reads", held.len());
        assert!(rig.shard.fetch_memory().lent() <= lent_bytes);
        // A nonblocking read returns nothing, and appends continue.
        let log = &rig.logs[&7];
        let end = Offset::new(1);
        let portion = ReadLimits {
            room: MemoryWait::IfFree,
            min_bytes: 0,
            max_bytes: 1 << 20,
            may_exceed: true,
        };
        let none = log.read_portion(portion, Offset::ZERO, end).await;
        assert!(none.unwrap().is_empty());
        in_time("an append", append(log)).await.unwrap();
        let waiting = spawn({
            let log = log.clone();
            async move { log.read(Offset::ZERO, end, 1 << 20).await.unwrap().bytes }
        });
        drop(held);
        assert!(in_time("a read", waiting).await > VALUE_BYTES);
    });
}

#[test]
fn the_indexes_of_closed_segments_stay_within_their_bound() {
    let mut simulator = Simulator::new(7);
    let disk = storage(&simulator);
    simulator.run(async {
        let config = LogConfig {
            segment_bytes: 256 << 10,
            ..LogConfig::default()
        };
        let options = LogOptions {
            index_bytes: 512,
            ..options()
        };
        let rig = start_with_pool(disk, options, &[config], BufferPool::new(MEMORY)).await;
        let log = &rig.logs[&0];
        for _ in 0..200 {
            append(log).await.unwrap();
        }
        let end = log.log_end_offset();
        for round in 0..3 {
            for offset in (0..end.get()).step_by(3).map(Offset::new) {
                let read = log.read(offset, end, 1).await.unwrap();
                assert!(read.bytes > VALUE_BYTES, "round {round}, offset {offset}");
                let indexes = rig.shard.stats().index_bytes;
                assert!(indexes <= 512, "{indexes} bytes of indexes");
            }
        }
        assert!(rig.shard.stats().index_bytes > 0, "none was loaded");
    });
}

#[test]
fn a_deleted_segment_leaves_nothing_in_the_cache_of_indexes() {
    let mut simulator = Simulator::new(7);
    let disk = storage(&simulator);
    simulator.run(async {
        let config = LogConfig {
            segment_bytes: 256 << 10,
            ..LogConfig::default()
        };
        let delay = config.file_delete_delay;
        let options = LogOptions {
            index_bytes: 1 << 20,
            ..options()
        };
        let rig = start_with_pool(disk, options, &[config], BufferPool::new(MEMORY)).await;
        let log = &rig.logs[&0];
        for _ in 0..200 {
            append(log).await.unwrap();
        }
        rig.shard.checkpoint_now().await.unwrap();
        let end = log.log_end_offset();
        for offset in (0..end.get()).map(Offset::new) {
            log.read(offset, end, 1).await.unwrap();
        }
        let before = rig.shard.stats().index_bytes;
        let mut left = Vec::new();
        for start in [Offset::new(end.get() / 2), end] {
            log.advance_log_start(start).await.unwrap();
            sleep(delay * 2).await;
            left.push(rig.shard.stats().index_bytes);
        }
        assert!((1..before).contains(&left[0]), "{left:?} of {before} bytes");
        assert_eq!(left[1], 0);
    });
}

#[test]
fn a_partition_that_is_idle_at_its_checkpoint_has_no_file_open_and_little_memory() {
    let mut simulator = Simulator::new(8);
    let disk = storage(&simulator);
    simulator.run(async {
        const IDLE: usize = 20;
        let pool = BufferPool::new(MEMORY);
        let options = LogOptions {
            open_files: 100,
            ..options()
        };
        let configs = vec![LogConfig::default(); IDLE + 1];
        let rig = start_with_pool(disk, options, &configs, pool.clone()).await;
        for index in 0..IDLE {
            append(&rig.logs[&index]).await.unwrap();
        }
        for index in 0..IDLE {
            until_written(&rig.logs[&index]).await;
        }
        // The first one may have begun before.
        let before = rig.shard.stats().checkpoints;
        while rig.shard.stats().checkpoints < before + 2 {
            append(&rig.logs[&IDLE]).await.unwrap();
        }
        let open = rig.shard.stats().open_files;
        assert!(
            open <= 1,
            "{open} files are open, and one partition is busy"
        );
        // Cached records are free for the asking.
        rig.shard.resources().memory.cache.make_room(MEMORY);
        let rest = rig.logs[&IDLE].state().tail().memory_bytes();
        let idle = pool.in_use().saturating_sub(rest) / IDLE;
        assert!(idle <= 4096, "an idle partition holds {idle} bytes");
        assert!(rest > 0);
    });
}

async fn append_bytes(log: &PartitionLog, bytes: usize) -> Result<(), AppendError> {
    let batch = batch(&[vec![7; bytes]], 1);
    let appended = log.append(&batch, log.log_end_offset(), EPOCH, None);
    in_time("an append", appended).await.map(drop)
}

#[test]
fn more_partitions_than_the_memory_has_blocks_take_records_also_after_a_restart() {
    let mut simulator = Simulator::new(9);
    let disk = storage(&simulator);
    simulator.run(async {
        let configs = vec![LogConfig::default(); 100];
        for records in [2, 4] {
            let pool = BufferPool::new(32 * BLOCK);
            let rig = start_with_pool(disk.clone(), options(), &configs, pool).await;
            for bytes in [100, 5_000] {
                let appends = rig.logs.values().map(|log| append_bytes(log, bytes));
                join_all(appends).await.into_iter().for_each(Result::unwrap);
            }
            for (log, offset) in rig.logs.values().zip((0..records).cycle()) {
                let read = log.read(Offset::new(offset), Offset::new(records), 1);
                let read = in_time("a read", read).await.unwrap();
                assert_eq!(read.next_offset.get(), offset + 1);
            }
            in_time("a clean stop", rig.shard.close()).await.unwrap();
        }
    });
}

#[test]
fn the_largest_batches_are_appended_read_and_searched_side_by_side_and_larger_ones_rejected() {
    let mut simulator = Simulator::new(10);
    let disk = storage(&simulator);
    simulator.run(async {
        let (configs, options) = (vec![LogConfig::default(); 3], options());
        let rig = start_with_pool(disk, options, &configs, BufferPool::new(MEMORY)).await;
        let largest = rig.shard.max_append_bytes();
        let loads = rig.logs.values().map(async |log| {
            for bytes in [largest - 100, 10, largest / 2] {
                append_bytes(log, bytes).await.unwrap();
                let end = log.log_end_offset();
                let read = in_time("a read", log.read(Offset::ZERO, end, 1)).await;
                assert!(read.unwrap().bytes > largest - 100);
                let found = in_time("a search", log.find_timestamp(Timestamp::new(0), end)).await;
                assert_eq!(found.unwrap().unwrap().1, Offset::ZERO);
            }
            let rejected = append_bytes(log, largest).await;
            assert!(matches!(rejected, Err(AppendError::TooLarge { .. })));
        });
        join_all(loads).await;
        in_time("a clean stop", rig.shard.close()).await.unwrap();
    });
}

/// Under memory pressure every partition puts its partial block into the journal at the same time.
#[test]
fn more_partial_blocks_than_a_journal_file_holds_are_recorded_in_several_groups() {
    let mut simulator = Simulator::new(11);
    let disk = storage(&simulator);
    simulator.run(async {
        let configs = [LogConfig::default()];
        let rig = start_with_pool(disk, options(), &configs, BufferPool::new(MEMORY)).await;
        let (commits, mut block) = (
            &rig.shard.resources().commit_queue,
            AppendBuffer::unpooled(BLOCK),
        );
        block.pad_to(BLOCK - 1);
        let recorded = (0..300).map(|_| {
            commits.record_block(
                ControlEntry::Block {
                    log: rig.logs[&0].id(),
                    segment_base: Offset::ZERO,
                    position: 0,
                    bytes: block.slice(0..BLOCK - 1),
                },
                Duration::ZERO,
            )
        });
        let recorded = in_time("a block", join_all(recorded)).await;
        recorded.into_iter().for_each(Result::unwrap);
        assert!(commits.flushed() > 1);
    });
}

#[test]
fn checkpoints_move_the_indexes_of_busy_partitions_to_their_files() {
    let mut simulator = Simulator::new(12);
    let disk = storage(&simulator);
    simulator.run(async {
        let config = LogConfig {
            index_interval_bytes: 0,
            ..LogConfig::default()
        };
        let rig = start_with_pool(disk, small_options(), &[config], BufferPool::new(MEMORY)).await;
        let (log, records) = (&rig.logs[&0], 20_000);
        let segment = log.active_segment();
        for offset in 0..records {
            let batch = batch(&[vec![7; 10]], offset);
            log.append(&batch, Offset::new(offset), EPOCH, None)
                .await
                .unwrap();
            if offset % 100 == 0 {
                rig.shard.resources().checkpoints.request_urgently();
                until_written(log).await;
            }
            let index = segment.index.borrow();
            assert_eq!(
                index.offset_index_bytes(),
                8 * offset as u64,
                "all entries count"
            );
            // Unless it is being evicted, for which it is loaded.
            if offset > records / 2 && !segment.has_whole_index() {
                assert!(index.entry_counts().0 < 5000);
            }
        }
        rig.shard.checkpoint_now().await.unwrap();
        drop(rig.shard.resources().checkpoints.lock().await);
        assert!(segment.index.borrow().entry_counts().0 < 5000);
        for offset in (0..records).step_by(997) {
            let found = log.find_timestamp(Timestamp::new(offset), Offset::new(records));
            assert_eq!(found.await.unwrap().unwrap().1.get(), offset);
        }
        assert_eq!(
            segment.index.borrow().entry_counts(),
            (records as usize - 1, 0)
        );
    });
}
