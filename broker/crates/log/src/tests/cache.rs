//! What the shard's cache keeps, what it evicts first, and how much memory it takes.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{IsolationLevel, Offset};
use corelog_runtime::{BufferPool, Simulator, sleep, spawn};

use crate::testing::rig::{EPOCH, Rig, batch, small_options, start_with_pool, storage, synced};
use crate::{LogConfig, MemoryWait, PartitionLog, ReadCursor, ReadLimits};

const MIB: usize = 1 << 20;
const POOL: usize = 8 * MIB;
const ONE_BATCH: ReadLimits = ReadLimits {
    room: MemoryWait::Awaited,
    min_bytes: 0,
    max_bytes: 1,
    may_exceed: true,
};

fn with_logs(scenario: impl AsyncFnOnce(Rig, BufferPool) + 'static) {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async move {
        let (configs, pool) = (vec![LogConfig::default(); 3], BufferPool::new(POOL));
        let rig = start_with_pool(disk, small_options(), &configs, pool.clone()).await;
        scenario(rig, pool).await;
    });
}

pub(super) async fn append(log: &PartitionLog, batches: &[u8]) {
    log.append(batches, log.log_end_offset(), EPOCH, None)
        .await
        .unwrap();
    synced(log).await;
}

pub(super) async fn append_mib(log: &PartitionLog, mib: usize) {
    let batch = batch(&[vec![7; 128_000]], 1);
    for _ in 0..8 * mib {
        append(log, &batch).await;
    }
}

/// Reads as a consumer, from the offset `from` to the end.
async fn consume(log: &PartitionLog, from: i64) {
    let end = log.log_end_offset();
    for offset in (from..end.get()).map(Offset::new) {
        let read = log.read_with_deadline(ONE_BATCH, offset, end, None).await;
        assert_eq!(read.unwrap().next_offset.get(), offset.get() + 1);
        log.move_consumer(offset, Offset::new(offset.get() + 1));
    }
}

/// Leaves a consumer at offset 1, and so many MiB behind.
pub(super) async fn lag_by(log: &PartitionLog, mib: usize) {
    append(log, &batch(&[vec![7]], 1)).await;
    consume(log, 0).await;
    append_mib(log, mib).await;
}

pub(super) fn is_cached_from(log: &PartitionLog, offset: i64) -> bool {
    let read = log.read_from_tail(Offset::new(offset), 1, &mut ReadCursor::default());
    read.is_some()
}

/// Fails after two minutes of simulated time.
pub(super) async fn until(what: &str, holds: impl Fn() -> bool) {
    for _ in 0..1200 {
        if holds() {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("{what}: never");
}

#[test]
fn a_lagging_consumer_reads_from_memory_also_after_a_checkpoint() {
    with_logs(async |rig, _| {
        lag_by(&rig.logs[&0], 6).await;
        rig.shard.checkpoint_now().await.unwrap();
        consume(&rig.logs[&0], 1).await;
        assert_eq!(rig.shard.stats().read_bytes, 0);
    });
}

#[test]
fn records_that_nobody_has_yet_to_read_take_no_more_memory() {
    with_logs(async |rig, pool| {
        rig.shard.extend_cache(64 * MIB, || i64::MAX);
        for round in 0..10 {
            append_mib(&rig.logs[&0], 1).await;
            append_mib(&rig.logs[&1], 1).await;
            consume(&rig.logs[&1], 8 * round).await;
            // Records stay in memory until their write-out has ended.
            sleep(Duration::from_millis(200)).await;
            assert!(pool.in_use() < 2 * MIB, "{} bytes", pool.in_use());
        }
    });
}

#[test]
fn the_slowest_consumer_counts_however_many_there_are() {
    for others in [1, 40] {
        with_logs(async move |rig, _| {
            let log = &rig.logs[&0];
            lag_by(log, 0).await;
            for from in [0, 9, 17] {
                append_mib(log, 1).await;
                for _ in 0..others {
                    consume(log, from).await;
                }
            }
            assert!(is_cached_from(log, 1));
        });
    }
}

#[test]
fn the_oldest_records_go_first_and_those_that_the_isr_lacks_last() {
    with_logs(async |rig, _| {
        let [uncommitted, older, newer] = [0, 1, 2].map(|index| &rig.logs[&index]);
        uncommitted.set_high_watermark(Offset::ZERO);
        append_mib(uncommitted, 3).await;
        lag_by(older, 3).await;
        lag_by(newer, 3).await;
        assert!(!is_cached_from(older, 1));
        assert!(is_cached_from(older, 20));
        assert!(is_cached_from(newer, 1));
        append_mib(newer, 10).await;
        assert!(is_cached_from(uncommitted, 0));
        // A follower that never reads stops no append.
        append_mib(uncommitted, 10).await;
        assert!(!is_cached_from(uncommitted, 0));
    });
}

#[test]
fn the_cache_grows_up_to_its_limit_and_shrinks_once_its_consumer_is_gone() {
    with_logs(async |rig, pool| {
        let log = &rig.logs[&0];
        rig.shard.extend_cache(10 * MIB, || i64::MAX);
        lag_by(log, 16).await;
        assert!(is_cached_from(log, 1));
        append_mib(log, 8).await;
        assert!((16 * MIB..=18 * MIB).contains(&pool.in_use()));
        until("the extension ends", || pool.extension() == 0).await;
        rig.shard.close().await.unwrap();
    });
}

#[test]
fn a_consumer_that_has_disconnected_keeps_its_records_but_extends_no_pool() {
    with_logs(async |rig, pool| {
        let log = &rig.logs[&0];
        rig.shard.extend_cache(64 * MIB, || i64::MAX);
        lag_by(log, 0).await;
        log.remove_consumer(Offset::new(1));
        append_mib(log, 6).await;
        assert!(is_cached_from(log, 1));
        append_mib(log, 16).await;
        assert_eq!(pool.extension(), 0);
        log.move_consumer(Offset::new(1), Offset::new(170));
        append_mib(log, 16).await;
        assert!(is_cached_from(log, 170));
    });
}

/// Partitions that fill together take memory for a long time in which none adds to the cache.
#[test]
fn the_pool_is_not_extended_while_records_can_be_evicted() {
    with_logs(async |rig, pool| {
        rig.shard.extend_cache(64 * MIB, || i64::MAX);
        lag_by(&rig.logs[&0], 7).await;
        consume(&rig.logs[&0], 1).await;
        let _held = Vec::from_iter((0..40).map(|_| rig.shard.charge_copy(MIB / 8).unwrap()));
        assert_eq!(pool.extension(), 0);
    });
}

#[test]
fn the_cache_gives_memory_back_when_the_machine_runs_short() {
    with_logs(async |rig, pool| {
        let (log, machine) = (&rig.logs[&0], Rc::new(Cell::new(6 * MIB)));
        let (left, taken) = (Rc::clone(&machine), pool.clone());
        rig.shard.extend_cache(64 * MIB, move || {
            left.get() as i64 - taken.extension() as i64
        });
        log.set_high_watermark(Offset::ZERO);
        append_mib(log, 16).await;
        assert_eq!(pool.extension(), 6 * MIB);
        machine.set(MIB);
        until("the cache shrinks", || pool.in_use() <= POOL + MIB).await;
        rig.shard.delete_partition(log.id()).await.unwrap();
        assert_eq!((pool.extension(), rig.shard.cache_bytes()), (0, 0));
    });
}

#[test]
fn memory_is_found_at_once_although_a_response_pins_the_oldest_records() {
    with_logs(async |rig, _| {
        let log = &rig.logs[&0];
        lag_by(log, 7).await;
        let _response = log
            .read(Offset::new(1), log.log_end_offset(), 4 * MIB)
            .await;
        assert!(rig.shard.charge_copy(2 * MIB).is_some());
    });
}

#[test]
fn the_bookkeeping_of_tiny_batches_counts_against_the_budget() {
    with_logs(async |rig, pool| {
        let (log, _others) = (&rig.logs[&0], pool.charge(POOL - MIB).unwrap());
        lag_by(log, 0).await;
        let batches = batch(&[vec![7]], 1).repeat(200);
        for _ in 0..100 {
            append(log, &batches).await;
        }
        let state = log.state();
        let batches = &state.tail().batches;
        let all = log.state().tail().memory_bytes() + batches.len() * size_of_val(&batches[0]);
        assert!((MIB / 2..=MIB).contains(&all), "{all} bytes");
    });
}

#[cfg(debug_assertions)]
#[test]
fn neither_the_journal_nor_a_reader_with_a_cursor_searches_the_tail() {
    with_logs(async |rig, _| {
        let (log, mut cursor) = (&rig.logs[&0], ReadCursor::default());
        lag_by(log, 12).await;
        rig.shard.checkpoint_now().await.unwrap();
        let mut exchange = async || {
            let from = log.log_end_offset();
            append(log, &batch(&[vec![7; 900]], 1)).await;
            let (until, isolation) = (log.log_end_offset(), IsolationLevel::ReadUncommitted);
            let read = log.try_read(ONE_BATCH, from, until, isolation, &mut cursor);
            assert_eq!(read.unwrap().next_offset, until);
            log.state().tail().searches.take()
        };
        exchange().await;
        for _ in 0..40 {
            assert_eq!(exchange().await, 0);
        }
    });
}

#[test]
fn a_cursor_from_before_a_truncation_misleads_no_read() {
    with_logs(async |rig, _| {
        let (log, mut cursor) = (&rig.logs[&0], ReadCursor::default());
        lag_by(log, 1).await;
        log.read_from_tail(Offset::new(4), 1, &mut cursor).unwrap();
        log.truncate(Offset::new(2)).await.unwrap();
        append(log, &batch(&vec![vec![7; 9000]; 3], 1).repeat(9)).await;
        let read = log.read_from_tail(Offset::new(5), 1, &mut cursor).unwrap();
        assert_eq!(read.to_bytes()[..8], 5_i64.to_be_bytes());
    });
}

/// A truncation finds its batch in the tail and then waits, while another partition needs memory.
#[test]
fn a_truncation_outlasts_the_eviction_of_its_batch() {
    with_logs(async |rig, _| {
        let log = &rig.logs[&0];
        lag_by(log, 1).await;
        let (lock, truncated) = (log.lock_txn_indexes().await, Rc::clone(log));
        let truncation = spawn(async move { truncated.truncate(Offset::new(3)).await });
        until("it waits", || log.active_segment().is_index_load_blocked()).await;
        rig.shard.resources().memory.cache.make_room(POOL);
        assert!(!is_cached_from(log, 3));
        drop(lock);
        assert_eq!(truncation.await.unwrap(), Offset::new(3));
        append_mib(log, 1).await;
        rig.shard.checkpoint_now().await.unwrap();
        log.leave_cache();
        consume(log, 0).await;
    });
}
