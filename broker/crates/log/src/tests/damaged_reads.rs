//! Whatever the files hold, a read gives what was written or an error.

use std::path::Path;

use corelog_protocol::{Offset, Timestamp};
use corelog_runtime::sim::SimulatedDisk;
use corelog_runtime::{BufferPool, Simulator};

use crate::canary::Canary;
use crate::testing::rig::{EPOCH, batch, small_options, start, start_with_pool, storage, synced};
use crate::{LogConfig, PartitionLog, ReadError};

const SEGMENT: &str = "data/topic-0/00000000000000000000.log";
const BATCHES: i64 = 24;
/// Records per batch.
const RECORDS: i64 = 3;

/// Looks at a log of several segments, none of which is in memory, and at its bytes.
fn with_log(look: impl AsyncFnOnce(&PartitionLog, &SimulatedDisk, &[u8])) {
    let mut simulator = Simulator::new(1);
    let (disk, files) = (storage(&simulator), simulator.disk());
    let config = LogConfig {
        segment_bytes: 4 << 10,
        index_interval_bytes: 500,
        ..LogConfig::default()
    };
    simulator.run(async {
        let rig = start(disk, small_options(), &[config]).await;
        let log = &rig.logs[&0];
        for n in 0..BATCHES {
            let batch = batch(&vec![vec![7; 100]; RECORDS as usize], 1000 + 16 * n);
            let end = log.log_end_offset();
            log.append(&batch, end, EPOCH, None).await.unwrap();
        }
        synced(log).await;
        rig.shard.checkpoint_now().await.unwrap();
        log.leave_cache();
        let (written, _) = read_from(log, 0).await;
        look(log, &files, &written).await;
    });
}

/// Returns the bytes readable from `from`, and whether the read ended with a corruption error.
async fn read_from(log: &PartitionLog, from: i64) -> (Vec<u8>, bool) {
    log.read_aheads.clear();
    let (mut bytes, mut at) = (Vec::new(), Offset::new(from));
    while at < log.log_end_offset() {
        match log.read(at, log.log_end_offset(), 1000).await {
            Ok(read) => {
                assert!(read.next_offset > at, "the reader waits for ever at {at}");
                bytes.extend(read.to_bytes());
                at = read.next_offset;
            }
            Err(ReadError::Corrupt { .. }) => return (bytes, true),
            Err(error) => panic!("{error}"),
        }
    }
    (bytes, false)
}

/// How many bits of a batch's header, and of its first records, change what a consumer gets
/// unnoticed.
fn bits_that_pass() -> usize {
    let mut passed = 0;
    with_log(async |log, files, written| {
        let size = written.len() / BATCHES as usize;
        let last = log.segments()[1].base_offset.get() / RECORDS - 1;
        for index in [0, 4, last] {
            let at = size * index as usize;
            for (byte, bit) in (0..70).flat_map(|byte| [0, 1, 2, 7].map(|bit| (byte, bit))) {
                let flip = || files.flip_bit(Path::new(SEGMENT), (at + byte) as u64, bit);
                flip().unwrap();
                for from in [
                    0,
                    index * RECORDS,
                    index * RECORDS + 2,
                    (index + 1) * RECORDS,
                ] {
                    let (bytes, is_reported) = read_from(log, from).await;
                    let expected = &written[size * (from / RECORDS) as usize..];
                    let is_right =
                        expected.starts_with(&bytes) && (is_reported || bytes == expected);
                    passed += usize::from(!is_right);
                }
                flip().unwrap();
            }
        }
    });
    passed
}

#[test]
fn no_flipped_bit_of_a_batch_leaves_the_log() {
    assert_eq!(bits_that_pass(), 0);
}

#[test]
fn reads_that_are_not_checked_are_caught() {
    let caught = Canary::ReadsNotChecked.planted(|| std::panic::catch_unwind(bits_that_pass));
    assert!(!matches!(caught, Ok(0)));
}

#[test]
fn a_damaged_index_costs_no_record_and_is_no_damage_of_the_log() {
    with_log(async |log, files, written| {
        let size = written.len() / BATCHES as usize;
        let segment = log.state().segments()[&Offset::ZERO].clone();
        let end = log.segments()[0].end_offset.get();
        for extension in ["index", "timeindex"] {
            let path = Path::new(SEGMENT).with_extension(extension);
            let length = files.contents(&path).unwrap().len() as u64;
            for (byte, bit) in (0..length).flat_map(|byte| [0, 2, 5].map(|bit| (byte, bit))) {
                files.flip_bit(&path, byte, bit).unwrap();
                segment.evict_index();
                for from in (0..end).step_by(2) {
                    let index = from / RECORDS;
                    log.read_aheads.clear();
                    let read = log.read(Offset::new(from), log.log_end_offset(), 1).await;
                    let expected = &written[size * index as usize..][..size];
                    assert!(
                        read.unwrap().to_bytes() == expected,
                        "{path:?} {byte} {bit}"
                    );
                    let time = Timestamp::new(1000 + 16 * index);
                    let found = log.find_timestamp(time, log.log_end_offset()).await;
                    let first = Offset::new(index * RECORDS);
                    assert_eq!(found.unwrap(), Some((time, first)), "{path:?} {byte} {bit}");
                }
                files.flip_bit(&path, byte, bit).unwrap();
            }
        }
    });
}

/// Scenario: a read of the first segment went on in the third, and its consumer skipped records
/// without an error.
#[test]
fn a_read_does_not_step_over_segments_that_are_deleted_meanwhile() {
    with_log(async |log, _, written| {
        log.read_aheads.clear();
        let [second, third] = [1, 2].map(|it| log.segments()[it].base_offset);
        let mut read = std::pin::pin!(log.read(Offset::ZERO, log.log_end_offset(), 1 << 20));
        assert!(futures_util::poll!(&mut read).is_pending());
        log.advance_log_start(third).await.unwrap();
        log.retire_below_log_start();
        let read = read.await.unwrap();
        assert_eq!(read.next_offset, second);
        assert!(written.starts_with(&read.to_bytes()));
    });
}

/// Scenario: after a restart with less memory, one fetch makes each replica in turn report itself
/// as corrupt.
#[test]
fn a_batch_larger_than_the_memory_is_damage_only_if_its_crc_is_wrong() {
    let mut simulator = Simulator::new(2);
    let (disk, files) = (storage(&simulator), simulator.disk());
    let configs = [LogConfig::default()];
    simulator.run(async {
        let rig = start(disk, small_options(), &configs).await;
        let large = batch(&[vec![1; 3 << 20]], 1);
        let appended = rig.logs[&0].append(&large, Offset::ZERO, EPOCH, None);
        appended.await.unwrap();
        rig.shard.close().await.unwrap();
    });
    simulator.kill();
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start_with_pool(disk, small_options(), &configs, BufferPool::new(2 << 20)).await;
        let read = || rig.logs[&0].read(Offset::ZERO, Offset::new(1), 1 << 20);
        let error = read().await.unwrap_err();
        assert!(matches!(error, ReadError::Io { .. }), "{error}");
        assert!(error.to_string().contains("raise shard.memory.bytes"));
        files.flip_bit(Path::new(SEGMENT), 1 << 20, 0).unwrap();
        assert!(matches!(read().await, Err(ReadError::Corrupt { .. })));
    });
}
