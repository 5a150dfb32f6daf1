//! Keyed records arrive for seconds on a limited disk, so write-outs, preallocations and checkpoints
//! run at their own pace, and tails wait for more. The machine stops while they are half done.

use std::cell::RefCell;
use std::panic::catch_unwind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::Durability::{self, Memory, Sync, Written};
use corelog_runtime::testing::seeds;
use corelog_runtime::{BufferPool, SimulatedDisk, Simulator, sleep, spawn};
use futures_util::FutureExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::shared_disk::{CLOUD_VOLUME, NVME_DRIVE, SPINNING_DISK};
use crate::canary::Canary;
use crate::testing::model::Model;
use crate::testing::rig::{Rig, small_options, start_with_pool, storage};
use crate::testing::workload::{acknowledge, check_all, pick, rearrange, try_append_one};
use crate::{LogConfig, LogOptions, ShardFile};

const ROUNDS: usize = 2;
const MAX_APPENDS: u32 = 600;

#[test]
fn no_power_cut_beside_paced_work_takes_an_acknowledged_record() {
    run_seeds(Sync);
}

#[test]
fn no_death_beside_paced_work_takes_a_written_record() {
    run_seeds(Written);
}

#[test]
fn a_journal_or_ring_that_is_reused_too_early_is_caught() {
    for (canary, level) in [
        (Canary::RecycleBeforeSegmentSync, Sync),
        (Canary::RingFreedEarly, Written),
    ] {
        let run = |seed| catch_unwind(|| run(seed, level, &mut Stops::default()));
        canary.assert_is_caught(500, run, |_| true);
    }
}

/// The number of stops that came at each kind of moment.
#[derive(Debug, Default)]
struct Stops {
    in_a_paced_checkpoint: u32,
    with_a_grown_ring: u32,
    after_a_bypass: u32,
}

impl Stops {
    fn count(&mut self, rig: &Rig, disk: &SimulatedDisk) {
        let resources = rig.shard.resources();
        let is_in_checkpoint = resources.checkpoints.lock().now_or_never().is_none();
        let ring = ShardFile::CACHE_RING.path(resources.shard);
        let ring_bytes = resources.options.journal.ring_bytes() as u64;
        let has_grown = disk
            .files()
            .iter()
            .any(|(path, len)| *path == ring && *len > ring_bytes);
        self.in_a_paced_checkpoint +=
            u32::from(is_in_checkpoint && !resources.are_write_outs_urgent());
        self.with_a_grown_ring += u32::from(has_grown);
        self.after_a_bypass += u32::from(rig.shard.stats().bypass_bytes > 0);
    }
}

fn run_seeds(level: Durability) {
    let (seeds, mut stops) = (seeds(4), Stops::default());
    let count = seeds.len();
    for seed in seeds {
        run(seed, level, &mut stops);
    }
    println!("{count} seeds: {stops:?}");
    let rarest = stops
        .in_a_paced_checkpoint
        .min(stops.with_a_grown_ring)
        .min(stops.after_a_bypass);
    assert!(count < 200 || rarest > 0, "{stops:?}");
}

/// Stops the machine in ways that the records at `level` must survive.
fn run(seed: u64, level: Durability, stops: &mut Stops) {
    let (mut simulator, mut random) = (Simulator::new(seed), StdRng::seed_from_u64(seed));
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    let devices = [CLOUD_VOLUME, NVME_DRIVE, SPINNING_DISK, (5_000_000, 3_000)];
    let (bandwidth, iops) = *pick(&mut random, &devices);
    disk.set_limits(bandwidth, iops);
    disk.set_flushes_as_one(random.random());
    disk.set_syncs_together(random.random_ratio(3, 4));
    let (mut options, configs) = settings(&mut random);
    let memory = *pick(&mut random, &[8 << 20, 32 << 20]);
    let models: Vec<Rc<RefCell<Model>>> = configs.iter().map(|_| Rc::default()).collect();
    for round in 0..=ROUNDS {
        options.pace = Arc::default();
        simulator.run(async {
            let pool = BufferPool::new(memory);
            let rig = start_with_pool(storage.clone(), options.clone(), &configs, pool).await;
            let context = format!("seed {seed}, round {round}");
            check_all(&rig, &models, &context).await.unwrap();
            if round == ROUNDS {
                return rig.shard.close().await.unwrap();
            }
            for (log, model) in rig.logs.values().zip(&models) {
                spawn(acknowledge(log.clone(), model.clone(), level)).detach();
            }
            produce(&rig, &models, &disk, &mut random).await;
            stops.count(&rig, &disk);
        });
        match level == Sync && random.random_ratio(3, 4) {
            true => simulator.crash(),
            false => simulator.kill(),
        }
    }
}

fn settings(random: &mut StdRng) -> (LogOptions, Vec<LogConfig>) {
    let mut options = small_options();
    options.journal.files = *pick(random, &[2, 4]);
    options.journal.checkpoint_bytes = 1 << random.random_range(20..23);
    options.journal.flush_age = Duration::from_millis(*pick(random, &[300, 30_000]));
    options.write_out_bytes = 1 << random.random_range(15..21);
    options.open_files = *pick(random, &[8, 512]);
    let mixes: [&[Durability]; 3] = [&[Sync], &[Written], &[Sync, Written, Memory]];
    let durabilities = *pick(random, &mixes);
    let segment_bytes = *pick(random, &[100 << 10, 400 << 10, 4 << 20]);
    let configs = (0..*pick(random, &[3, 10, 40])).map(|_| LogConfig {
        durability: *pick(random, durabilities),
        segment_bytes,
        ..LogConfig::default()
    });
    (options, configs.collect())
}

async fn produce(
    rig: &Rig,
    models: &[Rc<RefCell<Model>>],
    disk: &SimulatedDisk,
    random: &mut StdRng,
) {
    let interval = Duration::from_millis(*pick(random, &[2, 20, 100, 400]));
    for _ in 0..random.random_range(1..MAX_APPENDS) {
        let index = random.random_range(0..models.len());
        let appended = try_append_one(&rig.logs[&index], &models[index], random, 0);
        appended.await.unwrap();
        if random.random_ratio(2, MAX_APPENDS) {
            rearrange(&rig.logs[&index], &models[index], random).await;
        }
        if random.random_ratio(1, MAX_APPENDS) {
            disk.pause_for(Duration::from_millis(random.random_range(50..5000)));
        }
        if random.random_ratio(1, 10) {
            sleep(interval).await;
        }
    }
    let longest = *pick(random, &[1_000, 30_000, 1_500_000]);
    sleep(Duration::from_micros(random.random_range(1..longest))).await;
}
