//! The size of a read does not depend on segment, chunk or buffer boundaries.

use corelog_protocol::record::split_batches;
use corelog_protocol::{Durability, Offset};
use corelog_runtime::{BufferPool, Simulator, sleep};

use crate::testing::rig::{EPOCH, batch, small_options, start, start_with_pool, storage, synced};
use crate::{LogConfig, MemoryWait, PartitionLog, ReadError, ReadLimits};

/// One record a batch, so that offsets count batches.
const VALUE_BYTES: usize = 3000;

fn config() -> LogConfig {
    LogConfig {
        durability: Durability::Sync,
        segment_bytes: 100 << 10,
        ..LogConfig::default()
    }
}

async fn append(log: &PartitionLog, batches: usize) {
    for _ in 0..batches {
        let values = [vec![1; VALUE_BYTES]];
        log.append(&batch(&values, 1), log.log_end_offset(), EPOCH, None)
            .await
            .unwrap();
    }
    synced(log).await;
}

/// Reads once and returns the offset after what came. Less than half of `max_bytes` comes only
/// where the log ends.
async fn read_much(log: &PartitionLog, from: i64, max_bytes: usize) -> i64 {
    let end = log.log_end_offset();
    let (next, bytes) = read_some(log, from, max_bytes).await;
    assert!(
        bytes >= max_bytes / 2 || next == end.get(),
        "a read of {max_bytes} from {from} brought {bytes} bytes, and the log ends at {end}"
    );
    next
}

/// Reads once and returns the offset after what came, and the bytes.
async fn read_some(log: &PartitionLog, from: i64, max_bytes: usize) -> (i64, usize) {
    let end = log.log_end_offset();
    let read = log.read(Offset::new(from), end, max_bytes).await.unwrap();
    assert!(read.bytes <= max_bytes, "{} of {max_bytes}", read.bytes);
    let bytes = read.to_bytes();
    let mut next = from;
    for batch in split_batches(&bytes) {
        let batch = batch.unwrap();
        batch.verify_crc().unwrap();
        assert_eq!(batch.base_offset().get(), next, "in order, without a gap");
        next += 1;
    }
    (next, read.bytes)
}

#[test]
fn a_read_goes_on_across_segments_and_into_the_cache() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start(disk, small_options(), &[config()]).await;
        let log = &rig.logs[&0];
        append(log, 200).await;
        // The write-out continues after the last append, and the cache shrinks with it.
        sleep(std::time::Duration::from_secs(1)).await;
        append(log, 5).await;
        for max_bytes in [8 << 10, 32 << 10, 64 << 10] {
            for from in 0..205 {
                read_much(log, from, max_bytes).await;
            }
        }
        let stats = rig.shard.stats();
        assert!(stats.read_bytes > 0, "some of it lies in segments only");
        assert!(stats.cached_read_bytes > 0, "and some in memory");
    });
}

#[test]
fn a_reader_that_caught_up_is_not_served_what_it_read_ahead_alone() {
    let mut simulator = Simulator::new(2);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start(disk, small_options(), &[config()]).await;
        let log = &rig.logs[&0];
        let mut at = 0;
        for _ in 0..20 {
            append(log, 50).await;
            sleep(std::time::Duration::from_secs(1)).await;
            // Small reads near the end leave little read ahead; then the log grows.
            for max_bytes in [64 << 10, 8 << 10, 8 << 10, 64 << 10] {
                at = read_much(log, at, max_bytes).await;
            }
        }
    });
}

#[test]
fn a_batch_larger_than_a_direct_read_comes_whole_and_only_where_it_fits() {
    let mut simulator = Simulator::new(3);
    let disk = storage(&simulator);
    simulator.run(async {
        let read_bytes = small_options().read_bytes;
        let rig = start(disk, small_options(), &[config()]).await;
        let log = &rig.logs[&0];
        let large = batch(&[vec![2; read_bytes + 5000]], 1);
        append(log, 1).await;
        log.append(&large, Offset::new(1), EPOCH, None)
            .await
            .unwrap();
        append(log, 100).await;
        sleep(std::time::Duration::from_secs(1)).await;
        let end = log.log_end_offset();
        for (from, max_bytes, batches) in [(1, 100, 1), (0, 8 << 10, 1), (0, 1 << 20, 2)] {
            let read = log.read(Offset::new(from), end, max_bytes).await.unwrap();
            let bytes = read.to_bytes();
            let found = split_batches(&bytes).count();
            assert!(
                found == batches || (batches == 2 && found > 2),
                "{found} batches from {from} within {max_bytes}"
            );
        }
    });
}

/// Scenario: a read ended inside a batch header, there was no memory to read ahead, and the log was
/// wrongly reported as corrupt.
#[test]
fn a_reader_goes_on_where_there_is_no_memory_to_read_ahead() {
    let mut simulator = Simulator::new(4);
    let disk = storage(&simulator);
    simulator.run(async {
        let pool = BufferPool::new(4 << 20);
        let rig = start_with_pool(disk, small_options(), &[config()], pool.clone()).await;
        let log = &rig.logs[&0];
        for index in 0..4000 {
            let values = [vec![3; index % 50]];
            log.append(&batch(&values, 1), log.log_end_offset(), EPOCH, None)
                .await
                .unwrap();
        }
        sleep(std::time::Duration::from_secs(1)).await;
        for spare in [16 << 10, 80 << 10, 1 << 20] {
            log.read_aheads.clear();
            let free = pool.budget() - pool.in_use();
            let _held = pool.charge(free - spare).unwrap();
            let mut at = 0;
            while at < log.log_end_offset().get() {
                let (next, _) = read_some(log, at, 8 << 10).await;
                assert!(next > at, "nothing came at {at}");
                at = next;
            }
        }
        assert!(rig.shard.stats().read_bytes > 0, "it lies in segments");
    });
}

/// A large fetch does not return early after each disk read.
#[test]
fn a_read_of_the_disk_goes_on_until_it_has_what_is_asked_for() {
    let mut simulator = Simulator::new(5);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start(disk, small_options(), &[config()]).await;
        let log = &rig.logs[&0];
        append(log, 400).await;
        sleep(std::time::Duration::from_secs(1)).await;
        let portion = ReadLimits {
            room: MemoryWait::Awaited,
            min_bytes: 300 << 10,
            max_bytes: 400 << 10,
            may_exceed: true,
        };
        let end = log.log_end_offset();
        for from in [0, 1, 7, 50].map(Offset::new) {
            let read = log.read_portion(portion, from, end).await.unwrap();
            assert!((portion.min_bytes..=portion.max_bytes).contains(&read.bytes));
            assert!(
                rig.shard.fetch_memory().lent() >= read.bytes,
                "it holds no more than it was lent"
            );
        }
    });
}

#[test]
fn a_base_offset_that_is_damaged_upwards_is_not_taken_for_a_gap() {
    let mut simulator = Simulator::new(1);
    let (disk, files) = (storage(&simulator), simulator.disk());
    simulator.run(async {
        let rig = start(disk, small_options(), &[config()]).await;
        let log = &rig.logs[&0];
        append(log, 100).await;
        rig.shard.checkpoint_now().await.unwrap();
        log.leave_cache();
        // Change the batch at offset 4 to claim offset 12.
        let segment = std::path::Path::new("data/topic-0/00000000000000000000.log");
        let position = log.size_bytes() / 100 * 4 + 7;
        files.flip_bit(segment, position, 3).unwrap();
        let read = |from| log.read(Offset::new(from), log.log_end_offset(), 1 << 20);
        assert_eq!(read(0).await.unwrap().next_offset, Offset::new(4));
        let error = read(4).await.unwrap_err();
        assert!(matches!(error, ReadError::Corrupt { .. }), "{error}");
    });
}

/// Whether the read brings the batch after it or not, and wherever the search for it begins.
#[test]
fn no_flipped_bit_of_a_base_offset_passes_for_a_gap() {
    let mut simulator = Simulator::new(1);
    let (disk, files) = (storage(&simulator), simulator.disk());
    simulator.run(async {
        let rig = start(disk, small_options(), &[config()]).await;
        let log = &rig.logs[&0];
        append(log, 100).await;
        rig.shard.checkpoint_now().await.unwrap();
        log.leave_cache();
        let segment = std::path::Path::new("data/topic-0/00000000000000000000.log");
        let batch_bytes = log.size_bytes() / 100;
        for offset in 1..16 {
            let position = batch_bytes * offset as u64 + 7;
            for (bit, max_bytes) in (0..5).flat_map(|bit| [(bit, 1), (bit, 1 << 20)]) {
                files.flip_bit(segment, position, bit).unwrap();
                let read = log.read(Offset::new(offset), log.log_end_offset(), max_bytes);
                let is_found = matches!(read.await, Err(ReadError::Corrupt { .. }));
                assert!(is_found, "bit {bit} of offset {offset}, {max_bytes} bytes");
                files.flip_bit(segment, position, bit).unwrap();
            }
        }
    });
}
