//! A fast disk stands still for moments, as shared disks do. A scheduler that took those moments for
//! the disk's limits would hold commits back long after the disk is back.

use std::time::Duration;

use corelog_protocol::Durability;
use corelog_runtime::testing::seeds;
use corelog_runtime::{Simulator, sleep};
use futures_util::future::join;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::shared_disk::{Broker, NVME_DRIVE, configs, options};
use crate::DiskOptions;
use crate::testing::rig::storage;

/// The disk has worked off what queued up this soon after a stall.
const RECOVERY: Duration = Duration::from_millis(200);
const ROUNDS: usize = 5;

/// Appends at `sync`, to three partitions of each shard in turn.
#[derive(Debug, Clone, Copy)]
struct Load {
    shards: u16,
    bytes: usize,
    per_second: u32,
}

/// After stalls, the first seems to lack bandwidth, and the second IOPS.
const LOADS: [Load; 2] = [
    Load {
        shards: 2,
        bytes: 60_000,
        per_second: 50,
    },
    Load {
        shards: 8,
        bytes: 100,
        per_second: 100,
    },
];

/// Stalls the disk `stalls` times in each round. Calls `check` with the sorted latencies of a second
/// before the first round, and with those of each second after a round's stalls.
fn after_stalls(
    seed: u64,
    load: Load,
    (stalls, length): (u32, Duration),
    check: impl Fn(&[Duration], &[Duration]),
) {
    let (mut simulator, mut random) = (Simulator::new(seed), StdRng::seed_from_u64(seed));
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    let options = options(DiskOptions::default(), (32 << 20) / u64::from(load.shards));
    let configs = configs(Durability::Sync, 3 * usize::from(load.shards));
    let (second, mut some_time) = (Duration::from_secs(1), |millis: u64| {
        Duration::from_micros(random.random_range(0..1000 * millis))
    });
    simulator.run(async {
        let broker = Broker::start(storage, &options, load.shards, &configs).await;
        disk.set_limits(NVME_DRIVE.0, NVME_DRIVE.1);
        disk.set_has_outliers(false);
        let produce = |time: Duration| {
            let interval = second / load.per_second;
            let count = time.div_duration_f64(interval) as u32;
            broker.produce_steadily(configs.len(), load.bytes, interval, count)
        };
        let usual = produce(second).await;
        for _ in 0..ROUNDS {
            let (before, between) = (some_time(200), some_time(20));
            let stall = async {
                sleep(before).await;
                for _ in 0..stalls {
                    disk.stall();
                    sleep(length).await;
                    disk.resume();
                    sleep(between).await;
                }
            };
            let time = before + (length + between) * stalls + RECOVERY;
            // The load goes on without waiting for these acknowledgements.
            let afterwards = async {
                sleep(time).await;
                for _ in 0..4 {
                    check(&usual, &produce(second).await);
                }
            };
            join(join(stall, produce(time)), afterwards).await;
        }
    });
}

#[test]
fn latency_is_as_usual_right_after_two_stalls() {
    for seed in seeds(2) {
        let (load, stalls) = (LOADS[seed as usize % 2], (2, Duration::from_millis(250)));
        after_stalls(seed, load, stalls, |usual, after| {
            let [usual, after] = [usual, after].map(|it| it[it.len() / 2]);
            assert!(after <= 2 * usual, "{load:?}: {usual:?}, then {after:?}");
        });
    }
}

/// These stalls are so short or so many that they do lower the estimates.
#[test]
fn no_estimate_holds_a_commit_back_for_more_than_50_ms() {
    for seed in seeds(4) {
        let load = LOADS[seed as usize % 2];
        let (count, millis) = [(8, 250), (4, 120)][seed as usize / 2 % 2];
        let stalls = (count, Duration::from_millis(millis));
        after_stalls(seed, load, stalls, |usual, after| {
            let [usual, after] = [usual, after].map(|it| it[it.len() - 1]);
            // An append may also wait for the commit before its own.
            let most = Duration::from_millis(50) + 3 * usual;
            assert!(after <= most, "{load:?}: {usual:?}, then {after:?}");
        });
    }
}
