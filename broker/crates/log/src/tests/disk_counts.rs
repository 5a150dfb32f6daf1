//! Bounds on what appends and startup ask of a disk with limited bandwidth and IOPS.

use std::time::Duration;

use corelog_protocol::{Durability, Offset, ShardId};
use corelog_runtime::{BufferPool, Simulator, now, sleep};
use futures_util::future::join_all;

use crate::canary::{Canary, plant};
use crate::testing::rig::{
    EPOCH, batch, known, partition, small_options, start, start_with_pool, storage, synced,
};
use crate::{LogConfig, LogOptions, PartitionLog, Recovered, ShardFile, recover};

/// Bytes and operations per second.
const CLOUD_VOLUME: (u64, u32) = (125_000_000, 3_000);
const NVME_DRIVE: (u64, u32) = (2_000_000_000, 200_000);
const SPINNING_DISK: (u64, u32) = (150_000_000, 150);

const JOURNAL_FILE_BYTES: u64 = 8 << 20;
const SMALL_APPENDS: i64 = 1000;

fn options() -> LogOptions {
    let mut options = LogOptions::default();
    options.journal.file_bytes = JOURNAL_FILE_BYTES;
    options
}

async fn append(log: &PartitionLog, batch: &[u8]) {
    let appended = log.append(batch, log.log_end_offset(), EPOCH, None);
    appended.await.unwrap();
}

/// Java's producer fills batches of 16 KiB. Returns the disk's bytes for one of theirs.
fn write_amplification((bytes_per_second, iops): (u64, u32)) -> f64 {
    const PARTITIONS: usize = 20;
    const BATCHES: usize = 300;
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    let config = LogConfig {
        durability: Durability::Memory,
        ..LogConfig::default()
    };
    let (configs, batch) = (vec![config; PARTITIONS], batch(&[vec![7; 16_000]], 1));
    simulator.run(async {
        let rig = start_with_pool(storage, options(), &configs, BufferPool::new(32 << 20)).await;
        // Until all journal files are filled.
        sleep(Duration::from_secs(1)).await;
        disk.set_limits(bytes_per_second, iops);
        let produce = |batches| {
            let batch = &batch;
            join_all(rig.logs.values().map(move |log| async move {
                for _ in 0..batches {
                    append(log, batch).await;
                }
            }))
        };
        // A new segment is preallocated in small steps, and appends that wait for them saturate no disk.
        produce(BATCHES / 4).await;
        join_all(rig.logs.values().map(|log| log.flush())).await;
        rig.shard.checkpoint_now().await.unwrap();
        let (before, began) = (disk.counters().bytes_written, now());
        produce(BATCHES).await;
        rig.shard.close().await.unwrap();
        let written = (disk.counters().bytes_written - before) as f64;
        assert!(written / began.elapsed().as_secs_f64() <= bytes_per_second as f64);
        written / (PARTITIONS * BATCHES * batch.len()) as f64
    })
}

#[test]
fn a_backlog_of_small_batches_is_written_once() {
    for disk in [CLOUD_VOLUME, NVME_DRIVE, SPINNING_DISK] {
        let ratio = write_amplification(disk);
        assert!((1.0..1.15).contains(&ratio), "{disk:?}: {ratio}");
    }
}

/// A disk whose journal has one group for each of [`SMALL_APPENDS`], with a checkpoint after the
/// first.
fn after_small_appends(is_closed: bool) -> Simulator {
    let mut simulator = Simulator::new(1);
    let storage = storage(&simulator);
    simulator.run(async {
        let rig = start(storage, options(), &[LogConfig::default()]).await;
        let (log, batch) = (&rig.logs[&0], batch(&[vec![7; 200]], 1));
        for count in 0..SMALL_APPENDS {
            append(log, &batch).await;
            synced(log).await;
            if count == 0 {
                rig.shard.checkpoint_now().await.unwrap();
            }
        }
        if is_closed {
            rig.shard.close().await.unwrap();
        }
    });
    simulator.kill();
    simulator
}

/// Returns the log end offset that recovery finds, its reads, and their bytes.
fn recovery_of(simulator: &mut Simulator) -> (i64, u64, u64) {
    let (disk, storage) = (simulator.disk(), storage(simulator));
    let (reads, bytes) = (disk.counters().reads, disk.bytes_read());
    let Recovered {
        partitions,
        suspects,
        ..
    } = simulator.run(async { recover(&storage, &known(1)).await.unwrap() });
    assert_eq!(suspects, []);
    (
        partitions[&partition(0)].log_end_offset().get(),
        disk.counters().reads - reads,
        disk.bytes_read() - bytes,
    )
}

#[test]
fn a_start_after_a_clean_shutdown_reads_no_journal() {
    let (end, _, bytes) = recovery_of(&mut after_small_appends(true));
    assert_eq!(end, SMALL_APPENDS);
    assert!(bytes < 16 << 10, "{bytes}");
}

#[test]
fn a_start_after_a_crash_reads_the_journal_in_large_pieces() {
    let (end, reads, _) = recovery_of(&mut after_small_appends(false));
    assert_eq!(end, SMALL_APPENDS);
    assert!(reads < 60, "{reads}");
}

#[test]
fn a_start_that_takes_a_crash_for_a_clean_shutdown_is_caught() {
    let mut simulator = after_small_appends(false);
    plant(Some(Canary::CleanShutdownAssumed));
    let storage = storage(&simulator);
    let recovered = simulator.run(async { recover(&storage, &known(1)).await.unwrap() });
    plant(None);
    let start = recovered.partitions.get(&partition(0));
    assert!(start.is_none_or(|it| it.log_end_offset().get() < SMALL_APPENDS));
}

/// The disk has lost the last checkpoint's write, or the progress file.
#[test]
fn the_journal_is_read_unless_both_files_show_a_clean_shutdown() {
    let shard = ShardId::new(0);
    for lost in [
        ShardFile::Checkpoint.path(shard),
        ShardFile::progress_path(shard),
    ] {
        let mut simulator = Simulator::new(1);
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        let older = simulator.run(async {
            let rig = start(storage, small_options(), &[LogConfig::default()]).await;
            let (log, batch) = (&rig.logs[&0], batch(&[vec![7; 200]], 1));
            append(log, &batch).await;
            synced(log).await;
            rig.shard.checkpoint_now().await.unwrap();
            let older = disk.contents(&lost).unwrap();
            append(log, &batch).await;
            rig.shard.close().await.unwrap();
            assert_eq!(log.log_end_offset(), Offset::new(2));
            older
        });
        simulator.kill();
        disk.put(&lost, &older).unwrap();
        let (end, _, bytes) = recovery_of(&mut simulator);
        assert_eq!(end, 2, "{lost:?}");
        assert!(bytes > 1 << 20, "{lost:?}: {bytes}");
    }
}
