//! More shards neither look like a slower disk, nor meet in the scheduler's memory.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_log_scheduler::{IoClass, IoKind, MAX_COMMIT_DELAY, ShardDisk, SmallAppends};
use corelog_protocol::Durability;
use corelog_runtime::testing::seeds;
use corelog_runtime::{Simulator, now, sleep, sleep_until, spawn};
use futures_util::future::select;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::shared_disk::{Broker, append, configs, options};
use crate::testing::rig::{batch, storage, synced};
use crate::{DiskOptions, DiskScheduler};

const MS: Duration = Duration::from_millis(1);
const ALONE: Duration = Duration::from_secs(10);
const BESIDE_A_READER: Duration = Duration::from_secs(20);
/// The reader takes this much in a millisecond, unless it is held back.
const READ_BYTES: u64 = 100_000;

/// A device that serves all operations side by side.
#[derive(Debug, Clone, Copy)]
enum Device {
    /// An fsync takes 10 ms, and one in 100 takes 160 ms.
    WithOutliers,
    /// An fsync takes 1 ms, and none ends in the last 60 ms of each 100. That is how a cgroup
    /// throttles.
    Throttled,
}

impl Device {
    fn fsync(self, age: Duration, random: &mut StdRng) -> Duration {
        match (self, age.subsec_millis() % 100) {
            (Device::WithOutliers, _) if random.random_ratio(1, 100) => 160 * MS,
            (Device::WithOutliers, _) => 10 * MS,
            (Device::Throttled, 0..40) => MS,
            (Device::Throttled, millis) => (101 - millis) * MS,
        }
    }
}

#[derive(Debug, Default)]
struct Outcome {
    held_commits: Cell<u64>,
    was_saturated: Cell<bool>,
    read_bytes: Cell<u64>,
}

/// Each shard has a producer with one request in flight, who pauses for about `pause`.
fn run(seed: u64, device: Device, shards: u64, pause: Duration) -> Rc<Outcome> {
    let (scheduler, outcome) = (Arc::new(DiskScheduler::default()), Rc::<Outcome>::default());
    Simulator::new(seed).run(async {
        let new_disk = || Rc::new(ShardDisk::new(Arc::clone(&scheduler)));
        let disks: Vec<_> = (0..shards).map(|_| new_disk()).collect();
        let produce = |(disk, shard): (&Rc<ShardDisk>, u64)| {
            let random = StdRng::seed_from_u64(seed * shards + shard);
            let (disk, outcome) = (Rc::clone(disk), Rc::clone(&outcome));
            spawn(async move { produce(&disk, device, pause, random, &outcome).await })
        };
        let _producers: Vec<_> = disks.iter().zip(0..).map(produce).collect();
        sleep(ALONE).await;
        select(
            pin!(read(&disks[0], &outcome)),
            pin!(sleep(BESIDE_A_READER)),
        )
        .await;
    });
    outcome
}

async fn produce(
    disk: &ShardDisk,
    device: Device,
    pause: Duration,
    mut random: StdRng,
    outcome: &Outcome,
) {
    let start = now();
    loop {
        sleep(pause.mul_f64(random.random_range(0.5..1.5))).await;
        let began = now();
        let turn = disk.reserve_commit(MAX_COMMIT_DELAY, began);
        if turn > began {
            outcome.held_commits.update(|it| it + 1);
            sleep_until(turn).await;
        }
        disk.commit_began(SmallAppends::default(), false, now());
        disk.run(IoKind::Commit, 4096, async {}).await;
        let fsync = device.fsync(start.elapsed(), &mut random);
        disk.run(IoKind::Fsync, 4096, sleep(fsync)).await;
        disk.appends_acknowledged(began, 1);
        (outcome.was_saturated).update(|it| it || disk.scheduler().is_saturated());
    }
}

async fn read(disk: &ShardDisk, outcome: &Outcome) {
    loop {
        (disk.admit(IoClass::ReadAhead, READ_BYTES, 0.0, || false)).await;
        disk.run(IoKind::Read, READ_BYTES, sleep(MS)).await;
        outcome.read_bytes.update(|it| it + READ_BYTES);
    }
}

/// Returns the bytes that the reader has got.
fn assert_outliers_are_no_limit(seed: u64, shards: u64, pause: u32) -> u64 {
    let outcome = run(seed, Device::WithOutliers, shards, pause * MS);
    let context = format!("seed {seed}, {shards} shards, pauses of {pause} ms: {outcome:?}");
    assert_eq!(outcome.held_commits.get(), 0, "{context}");
    assert!(!outcome.was_saturated.get(), "{context}");
    outcome.read_bytes.get()
}

const UNHINDERED_BYTES: u64 = READ_BYTES * BESIDE_A_READER.as_millis() as u64;

#[test]
fn rare_slow_fsyncs_hold_no_commit_back_and_leave_read_ahead_its_rate() {
    for (shards, pause) in [(48, 40), (192, 40), (48, 1)] {
        let read = seeds(1).map(|seed| assert_outliers_are_no_limit(seed, shards, pause));
        let read: Vec<_> = read.collect();
        let mean = read.iter().sum::<u64>() / read.len() as u64;
        assert!(mean > UNHINDERED_BYTES * 3 / 4, "{shards} shards: {read:?}");
    }
}

/// The seeds are fixed: in one run of a hundred, outliers on two shards come close enough to look like
/// a limit. They are also as frequent as the tolerated late appends, so the rate is a random walk.
#[test]
fn rare_slow_fsyncs_on_few_shards_leave_read_ahead_most_of_its_rate() {
    for (shards, quarters) in [(2, 2), (8, 3)] {
        let mut read = [0, 1, 2, 3, 4].map(|seed| assert_outliers_are_no_limit(seed, shards, 40));
        read.sort_unstable();
        let least = UNHINDERED_BYTES * quarters / 4;
        assert!(read[2] > least, "{shards} shards: {read:?}");
    }
}

#[test]
fn a_throttle_is_noticed_with_any_number_of_shards() {
    for (shards, pause) in [(1, 1), (8, 10), (192, 200)] {
        let outcome = run(1, Device::Throttled, shards, pause * MS);
        assert!(outcome.was_saturated.get(), "{shards} shards");
    }
}

/// The scheduler's debug output shows all that shards share of it.
#[test]
fn commits_change_the_shared_scheduler_only_by_periodic_reports() {
    const COMMITS: u32 = 500;
    for bytes in [1000, 100_000] {
        let mut simulator = Simulator::new(1);
        let storage = storage(&simulator);
        simulator.disk().set_has_outliers(false);
        let options = options(DiskOptions::default(), 8 << 20);
        simulator.run(async {
            let broker = Broker::start(storage, &options, 2, &configs(Durability::Sync, 2)).await;
            let (log, batch) = (&broker.logs[0], batch(&[vec![7; bytes]], 1));
            let (began, mut changes, mut shared) = (now(), 0, String::new());
            for _ in 0..COMMITS {
                append(log, &batch).await;
                log.time_append();
                synced(log).await;
                log.note_acknowledged(log.log_end_offset());
                let before = std::mem::replace(&mut shared, format!("{:?}", options.pace));
                changes += u32::from(before != shared);
            }
            let reports = began.elapsed().div_duration_f64(20 * MS) as u32 + 1;
            // A report, the fsync after it, and the times of the last commit and the last append.
            assert!(changes <= 4 * reports, "{changes} in {reports} intervals");
            assert!(4 * reports < COMMITS / 3, "commits outnumber the reports");
        });
    }
}
