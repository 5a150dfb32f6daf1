//! Bounds on what appends and startup ask of a disk with limited bandwidth and IOPS.

use std::time::Duration;

use corelog_protocol::{Durability, Offset, ShardId};
use corelog_runtime::testing::seeds;
use corelog_runtime::{Simulator, now};
use futures_util::future::join_all;

use super::shared_disk::{
    self, Broker, CLOUD_VOLUME, Limits, NVME_DRIVE, SPINNING_DISK, append, configs,
};
use crate::canary::{Canary, plant};
use crate::testing::rig::{batch, known, partition, small_options, start, storage, synced};
use crate::{DiskOptions, LogConfig, LogOptions, Recovered, ShardFile, recover};

const JOURNAL_FILE_BYTES: u64 = 8 << 20;
const SMALL_APPENDS: i64 = 1000;

fn options() -> LogOptions {
    let mut options = LogOptions::default();
    options.journal.file_bytes = JOURNAL_FILE_BYTES;
    options
}

/// Saturates a disk with Java's batches for 96 partitions. Returns the disk's bytes for one of
/// theirs, and the part of the disk's bandwidth that they are.
fn at_full_speed(
    seed: u64,
    (bandwidth, iops): Limits,
    durability: Durability,
    shards: u16,
) -> (f64, f64) {
    const REQUESTS: usize = 150;
    let mut simulator = Simulator::new(seed);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    disk.discard_writes(shared_disk::holds_records);
    let options = shared_disk::options(DiskOptions::default(), (64 << 20) / u64::from(shards));
    simulator.run(async {
        let broker = Broker::start(storage, &options, shards, &configs(durability, 96)).await;
        let drain = async || {
            join_all(broker.logs.iter().map(|log| log.flush())).await;
            join_all(broker.shards.iter().map(|it| it.checkpoint_now())).await;
        };
        disk.set_limits(bandwidth, iops);
        broker.produce_at_full_speed(REQUESTS).await;
        drain().await;
        // At `sync` the disk has every record that was acknowledged, and the load must not pause.
        let is_sync = durability == Durability::Sync;
        if is_sync {
            broker.produce_at_full_speed(REQUESTS).await;
        }
        let (before, began) = (disk.counters().bytes_written, now());
        let produced = broker.produce_at_full_speed(REQUESTS).await as f64;
        if !is_sync {
            drain().await;
        }
        let written = (disk.counters().bytes_written - before) as f64;
        let rate = produced / began.elapsed().as_secs_f64();
        (written / produced, rate / bandwidth as f64)
    })
}

#[test]
fn small_batches_below_sync_are_written_once() {
    for (disk, durability, shards) in [
        (CLOUD_VOLUME, Durability::Written, 1),
        (CLOUD_VOLUME, Durability::Written, 8),
        (NVME_DRIVE, Durability::Written, 1),
        (CLOUD_VOLUME, Durability::Memory, 1),
    ] {
        let (ratio, bandwidth) = at_full_speed(1, disk, durability, shards);
        assert!(
            (1.0..1.15).contains(&ratio),
            "{disk:?}, {durability:?}: {ratio}"
        );
        assert!(bandwidth > 0.7, "{disk:?}, {durability:?}: {bandwidth}");
    }
}

#[test]
fn small_batches_at_sync_bypass_the_journal_when_bandwidth_is_short() {
    for shards in [1, 8] {
        let (ratio, bandwidth) = at_full_speed(1, CLOUD_VOLUME, Durability::Sync, shards);
        assert!((1.0..1.35).contains(&ratio), "{shards}: {ratio}");
        assert!(bandwidth > 0.55, "{shards}: {bandwidth}");
    }
}

/// An extent costs it two seeks.
#[test]
fn a_spinning_disk_gets_small_batches_in_large_extents() {
    let mut bandwidths = Vec::new();
    for seed in seeds(1) {
        let (ratio, bandwidth) = at_full_speed(seed, SPINNING_DISK, Durability::Written, 1);
        assert!((1.0..1.2).contains(&ratio), "{ratio}");
        bandwidths.push(bandwidth);
        let (ratio, _) = at_full_speed(seed, SPINNING_DISK, Durability::Memory, 1);
        assert!(ratio < 1.15, "a backlog bypasses: {ratio}");
    }
    // A run is short, and one in a hundred gets a fifth less.
    let mean = bandwidths.iter().sum::<f64>() / bandwidths.len() as f64;
    assert!(mean > 0.2, "{bandwidths:?}");
}

/// The writes and fsyncs per second for a steady load, after as much of it for warming up.
fn operations(
    stated: DiskOptions,
    limits: Limits,
    durability: Durability,
    shards: u16,
    (bytes, rate): (usize, u32),
) -> (f64, f64) {
    const SECONDS: u32 = 3;
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    let options = shared_disk::options(stated, 2 << 20);
    simulator.run(async {
        let broker = Broker::start(storage, &options, shards, &configs(durability, 32)).await;
        disk.set_limits(limits.0, limits.1);
        let produce =
            || broker.produce_steadily(32, bytes, Duration::from_secs(1) / rate, SECONDS * rate);
        produce().await;
        let (before, began) = (disk.counters(), now());
        produce().await;
        let (after, seconds) = (disk.counters(), began.elapsed().as_secs_f64());
        assert!(seconds < 1.1 * f64::from(SECONDS), "the disk keeps up");
        let writes = (after.writes - before.writes) as f64;
        (
            writes / seconds,
            (after.syncs - before.syncs) as f64 / seconds,
        )
    })
}

#[test]
fn lone_records_at_written_share_their_writes() {
    for disk in [CLOUD_VOLUME, NVME_DRIVE, SPINNING_DISK] {
        let (writes, _) = operations(
            DiskOptions::default(),
            disk,
            Durability::Written,
            1,
            (100, 1000),
        );
        assert!(writes < 20.0, "{disk:?}: {writes}");
    }
}

#[test]
fn sixteen_shards_stay_below_the_disks_iops() {
    let operations = |iops, limits| {
        let stated = DiskOptions {
            iops,
            ..DiskOptions::default()
        };
        let (writes, fsyncs) = operations(stated, limits, Durability::Sync, 16, (500, 2000));
        writes + fsyncs
    };
    let unlimited = operations(None, NVME_DRIVE);
    let stated = operations(Some(1000), NVME_DRIVE);
    let measured = operations(None, (125_000_000, 1000));
    assert!(unlimited > 2000.0, "{unlimited}");
    assert!(stated < 850.0, "{stated}");
    assert!(measured < 850.0, "{measured}");
}

#[test]
fn a_disk_without_a_volatile_cache_gets_no_fsync_for_each_mebibyte() {
    let fsyncs = |has_volatile_cache| {
        let mut simulator = Simulator::new(1);
        let storage = storage(&simulator);
        let disk = DiskOptions {
            has_volatile_cache,
            ..DiskOptions::default()
        };
        let options = shared_disk::options(disk, JOURNAL_FILE_BYTES);
        simulator.run(async {
            let broker =
                Broker::start(storage, &options, 1, &configs(Durability::Written, 1)).await;
            broker
                .produce_steadily(1, 256 << 10, Duration::from_millis(5), 42)
                .await;
            broker.shards[0].stats().journal_flushes
        })
    };
    assert_eq!((fsyncs(true), fsyncs(false)), (10, 0));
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
