//! Consumers share what they read from segments, and never get stale or corrupt bytes that way.

use std::cell::Cell;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_protocol::record::split_batches;
use corelog_runtime::{BufferPool, SimulatedDisk, Simulator, sleep};
use futures_util::future::{join, join_all};

use super::cache::{append, append_mib, is_cached_from, lag_by, until};
use crate::testing::rig::{Rig, batch, small_options, start_with_pool, storage};
use crate::{LogConfig, LogOptions, MemoryWait, PartitionLog, ReadBatches, ReadError, ReadLimits};

const MIB: usize = 1 << 20;
const POOL: usize = 4 * MIB;
const BATCHES_PER_MIB: usize = 32;
const SEGMENT: &str = "data/topic-0/00000000000000000000.log";

struct Backlog {
    rig: Rig,
    /// It is only on the disk at first. The rig has two more logs.
    log: Rc<PartitionLog>,
    pool: BufferPool,
    disk: SimulatedDisk,
}

fn with_backlog(mib: usize, scenario: impl AsyncFnOnce(&Backlog) + 'static) {
    let mut simulator = Simulator::new(1);
    let (storage, disk) = (storage(&simulator), simulator.disk());
    simulator.run(async move {
        let options = LogOptions {
            index_bytes: MIB,
            ..small_options()
        };
        let config = LogConfig {
            segment_bytes: 3 << 20,
            ..LogConfig::default()
        };
        let pool = BufferPool::new(POOL);
        let rig = start_with_pool(storage, options, &vec![config; 3], pool.clone()).await;
        let log = Rc::clone(&rig.logs[&0]);
        let backlog = Backlog {
            rig,
            log,
            pool,
            disk,
        };
        backlog.write(mib, 1).await;
        scenario(&backlog).await;
    });
}

impl Backlog {
    /// Appends batches with this timestamp, and evicts only the tail.
    async fn write(&self, mib: usize, timestamp: i64) {
        let batches = batch(&[vec![7; 32_000]], timestamp).repeat(BATCHES_PER_MIB);
        for _ in 0..mib {
            append(&self.log, &batches).await;
        }
        self.rig.shard.checkpoint_now().await.unwrap();
        self.log.evict_tail();
    }

    async fn fetch(&self, from: i64) -> Result<ReadBatches, ReadError> {
        let limits = ReadLimits {
            room: MemoryWait::Awaited,
            min_bytes: 0,
            max_bytes: MIB / 8,
            may_exceed: true,
        };
        let end = self.log.log_end_offset();
        self.log.read_portion(limits, Offset::new(from), end).await
    }

    /// Returns the timestamps of all batches, of which it reads four a second.
    async fn consume(&self) -> Vec<i64> {
        let mut timestamps = Vec::new();
        while (timestamps.len() as i64) < self.log.log_end_offset().get() {
            let from = timestamps.len() as i64;
            let read = self.fetch(from).await.unwrap();
            self.log.move_consumer(Offset::new(from), read.next_offset);
            let bytes = read.to_bytes();
            drop(read);
            assert!(!bytes.is_empty());
            for batch in split_batches(&bytes).map(Result::unwrap) {
                batch.verify_crc().unwrap();
                assert_eq!(batch.base_offset().get(), timestamps.len() as i64);
                timestamps.push(batch.header().max_timestamp.get());
            }
            sleep(Duration::from_secs(1)).await;
        }
        timestamps
    }

    /// Six consumers begin so far `apart`. The cache must hold what lies between the first and
    /// the last.
    async fn assert_is_read_once(&self, apart: Duration) {
        let before = self.disk.bytes_read();
        let consumers = (0..6).map(async |index| {
            sleep(apart * index).await;
            self.consume().await
        });
        join_all(consumers).await;
        let (read, size) = (self.disk.bytes_read() - before, self.log.size_bytes());
        assert!(
            (size..=size * 6 / 5).contains(&read),
            "{read} bytes for {size}"
        );
    }
}

#[test]
fn six_consumers_of_a_backlog_larger_than_the_pool_read_it_once() {
    for apart in [0, 1] {
        with_backlog(8, async move |it| {
            it.assert_is_read_once(Duration::from_secs(apart)).await;
            let (stats, size) = (it.rig.shard.stats(), it.log.size_bytes());
            assert_eq!(
                (stats.read_bytes, stats.cached_read_bytes),
                (size, 5 * size)
            );
        });
    }
}

/// After an outage the producers go on, and the consumers are far from what they write.
#[test]
fn a_tail_that_nobody_has_reached_leaves_room_for_shared_reads() {
    with_backlog(6, async |it| {
        lag_by(&it.rig.logs[&1], 6).await;
        it.assert_is_read_once(Duration::from_secs(1)).await;
    });
}

#[test]
fn a_scan_evicts_nothing_that_a_follower_or_a_tailing_consumer_needs() {
    with_backlog(8, async |it| {
        let [uncommitted, tailed] = [1, 2].map(|index| &it.rig.logs[&index]);
        uncommitted.set_high_watermark(Offset::ZERO);
        append_mib(uncommitted, 1).await;
        lag_by(tailed, 2).await;
        it.consume().await;
        assert!(is_cached_from(uncommitted, 0));
        assert!(is_cached_from(tailed, 1));
    });
}

#[test]
fn ranges_take_spare_memory_until_the_machine_runs_short_or_nobody_reads_them() {
    with_backlog(8, async |it| {
        let (shard, machine) = (&it.rig.shard, Rc::new(Cell::new(16 * MIB)));
        let (left, pool) = (Rc::clone(&machine), it.pool.clone());
        shard.extend_cache(64 * MIB, move || {
            left.get() as i64 - pool.extension() as i64
        });
        it.assert_is_read_once(Duration::from_secs(20)).await;
        machine.set(MIB);
        until("the cache shrinks", || it.pool.in_use() <= POOL + MIB).await;
        sleep(Duration::from_secs(130)).await;
        until("the ranges expire", || shard.cache_bytes() == 0).await;
        assert_eq!(it.pool.extension(), 0);
    });
}

#[test]
fn a_lone_scan_takes_no_spare_memory_but_its_repetition_does() {
    with_backlog(12, async |it| {
        let most = Rc::new(Cell::new(0));
        let (seen, pool) = (Rc::clone(&most), it.pool.clone());
        it.rig.shard.extend_cache(64 * MIB, move || {
            seen.update(|it| pool.extension().max(it));
            i64::MAX
        });
        it.consume().await;
        assert_eq!((most.get(), it.pool.extension()), (0, 0));
        it.consume().await;
        let before = it.disk.bytes_read();
        it.consume().await;
        assert_eq!(it.disk.bytes_read(), before);
    });
}

#[test]
fn a_scan_takes_spare_memory_for_a_consumer_that_follows_it() {
    with_backlog(12, async |it| {
        it.rig.shard.extend_cache(64 * MIB, || i64::MAX);
        let slow = async {
            // It needs all of the backlog, since it stays at its start.
            for at in 0..3 {
                it.log.move_consumer(Offset::new(at), Offset::new(at + 1));
                sleep(Duration::from_secs(30)).await;
            }
        };
        let unread = &it.rig.logs[&1];
        append(unread, &batch(&[vec![7; 20_000]], 1)).await;
        it.rig.shard.checkpoint_now().await.unwrap();
        unread.release_memory();
        assert!(it.rig.shard.cache_bytes() > 0 && is_cached_from(unread, 0));
        join(slow, it.consume()).await;
        assert!(is_cached_from(unread, 0), "the ranges have taken the pool");
        let before = it.disk.bytes_read();
        it.consume().await;
        assert_eq!(it.disk.bytes_read(), before);
    });
}

#[test]
fn a_seek_in_a_cached_backlog_reads_no_disk() {
    with_backlog(2, async |it| {
        it.consume().await;
        it.fetch(1).await.unwrap();
        let before = it.disk.bytes_read();
        for from in (0..64).rev() {
            assert!(!it.fetch(from).await.unwrap().is_empty());
        }
        assert_eq!(it.disk.bytes_read(), before);
    });
}

#[test]
fn a_repeated_seek_reads_no_disk() {
    with_backlog(1, async |it| {
        it.fetch(29).await.unwrap();
        let before = it.disk.bytes_read();
        it.fetch(29).await.unwrap();
        assert_eq!(it.disk.bytes_read(), before);
    });
}

#[test]
fn the_brokers_own_reads_and_a_deleted_partition_leave_nothing_cached() {
    with_backlog(2, async |it| {
        let (shard, end) = (&it.rig.shard, it.log.log_end_offset());
        shard.extend_cache(64 * MIB, || i64::MAX);
        it.log
            .each_batch(Offset::ZERO, end, |_, _| {})
            .await
            .unwrap();
        assert_eq!((shard.cache_bytes(), it.pool.extension()), (0, 0));
        it.consume().await;
        shard.delete_partition(it.log.id()).await.unwrap();
        assert_eq!((shard.cache_bytes(), it.pool.extension()), (0, 0));
    });
}

#[test]
fn a_segment_that_grows_is_read_on_from_the_end_of_its_ranges() {
    with_backlog(1, async |it| {
        it.consume().await;
        it.write(1, 2).await;
        assert_eq!(it.consume().await, [[1; 32], [2; 32]].concat());
        assert_eq!(it.rig.shard.stats().read_bytes, it.log.size_bytes());
    });
}

/// The new batches have the offsets, sizes and epoch of the old ones, so no check tells them apart.
#[test]
fn neither_a_cached_range_nor_a_read_in_flight_outlasts_a_truncation() {
    with_backlog(1, async |it| {
        it.fetch(20).await.unwrap();
        let mut early = pin!(it.fetch(0));
        assert!(futures_util::poll!(&mut early).is_pending());
        it.log.truncate(Offset::new(1)).await.unwrap();
        it.write(1, 2).await;
        early.await.unwrap();
        assert_eq!(it.consume().await, [&[1][..], &[2; 32]].concat());
    });
}

#[test]
fn a_corrupt_batch_is_neither_served_nor_kept() {
    with_backlog(1, async |it| {
        let flip = || it.disk.flip_bit(Path::new(SEGMENT), 70_000, 0).unwrap();
        flip();
        it.fetch(29).await.unwrap();
        for read in join_all([it.fetch(0), it.fetch(0)]).await {
            assert_eq!(read.unwrap().next_offset, Offset::new(2));
        }
        assert!(matches!(it.fetch(2).await, Err(ReadError::Corrupt { .. })));
        let before = it.rig.shard.stats().read_bytes;
        it.fetch(29).await.unwrap();
        assert_eq!(
            it.rig.shard.stats().read_bytes,
            before,
            "the rest of the segment stays cached"
        );
        flip();
        assert_eq!(it.consume().await, [1; 32]);
    });
}

/// The third batch lies in two ranges, of which only the first is evicted.
#[test]
fn a_batch_is_checked_again_if_a_part_of_it_is_read_again() {
    with_backlog(1, async |it| {
        it.consume().await;
        it.log.active_segment().ranges().at(0).unwrap().evict();
        it.disk.flip_bit(Path::new(SEGMENT), 65_000, 0).unwrap();
        assert_eq!(it.fetch(0).await.unwrap().next_offset, Offset::new(2));
    });
}

#[test]
fn a_repair_reads_the_disk_although_the_batches_are_cached() {
    with_backlog(1, async |it| {
        it.consume().await;
        it.disk.flip_bit(Path::new(SEGMENT), 100, 0).unwrap();
        assert_eq!(it.consume().await, [1; 32]);
        let read = it
            .log
            .read_unconfirmed(Offset::ZERO, Offset::new(1), 1)
            .await;
        assert!(matches!(read, Err(ReadError::Corrupt { .. })));
    });
}
