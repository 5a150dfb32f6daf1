//! Small batches arrive faster than the disk takes them, so their chunks bypass the journal. The
//! machine stops while some of those writes are torn, and their first and last blocks are journaled.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Durability;
use corelog_runtime::testing::seeds;
use corelog_runtime::{Simulator, now, sleep, spawn};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::testing::model::Model;
use crate::testing::rig::{EPOCH, batch, small_options, start, storage, synced};
use crate::testing::workload::{acknowledge, check_all, try_append_one};
use crate::{LogConfig, LogOptions, PartitionLog};

const ROUNDS: usize = 3;

/// Returns the bytes that bypassed the journal.
fn run(seed: u64) -> u64 {
    let (mut simulator, mut random) = (Simulator::new(seed), StdRng::seed_from_u64(seed));
    let (disk, bypassed) = (storage(&simulator), Cell::new(0));
    simulator.disk().set_flushes_as_one(random.random());
    simulator.disk().set_limits(100_000_000, 5_000);
    let durability = [Durability::Sync, Durability::Written][random.random_range(0..2)];
    let configs = [LogConfig {
        durability,
        segment_bytes: random.random_range(600_000..3_000_000),
        ..LogConfig::default()
    }];
    let models = [Rc::new(RefCell::new(Model::default()))];
    for round in 0..=ROUNDS {
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            let context = format!("seed {seed}, round {round}");
            check_all(&rig, &models, &context).await.unwrap();
            if round == ROUNDS {
                return;
            }
            let log = &rig.logs[&0];
            let _acknowledger = spawn(acknowledge(log.clone(), models[0].clone(), durability));
            for _ in 0..random.random_range(1..4) {
                for _ in 0..random.random_range(1..120) {
                    let appended = try_append_one(log, &models[0], &mut random, 0);
                    appended.await.unwrap();
                }
                sleep(Duration::from_micros(random.random_range(1..20_000))).await;
            }
            bypassed.update(|sum| sum + rig.shard.stats().bypass_bytes);
        });
        match durability == Durability::Sync && random.random_ratio(3, 4) {
            true => simulator.crash(),
            false => simulator.kill(),
        }
    }
    bypassed.get()
}

/// Recovery reads all small batches after the last checkpoint, and their extents hardly fill the
/// journal.
#[test]
fn a_backlog_larger_than_the_journal_starts_a_checkpoint() {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    let mut options = LogOptions::default();
    options.journal.file_bytes = 4 << 20;
    let (configs, batch) = ([LogConfig::default()], batch(&[vec![7; 16_000]], 1));
    simulator.run(async {
        let rig = start(storage, options, &configs).await;
        let log = &rig.logs[&0];
        disk.set_limits(100_000_000, 5_000);
        for _ in 0..5_000 {
            let appended = log.append(&batch, log.log_end_offset(), EPOCH, None);
            appended.await.unwrap();
        }
        synced(log).await;
        let stats = rig.shard.stats();
        assert!(stats.bypass_bytes > 70_000_000, "{stats:?}");
        assert!(stats.journal_bytes < 4 << 20, "{stats:?}");
        // The checkpoint may end after the last commit.
        let synced_at = now();
        while rig.shard.stats().checkpoints == 0 {
            assert!(synced_at.elapsed() < Duration::from_secs(5), "{stats:?}");
            sleep(Duration::from_millis(10)).await;
        }
    });
}

/// Producers at `sync` saturate the disk, so their commits are gathered and their small batches
/// bypass the journal.
#[test]
fn no_power_cut_in_gathered_commits_takes_an_acknowledged_record() {
    // A seed takes about a second.
    for seed in seeds(50).step_by(25) {
        let (mut simulator, mut random) = (Simulator::new(seed), StdRng::seed_from_u64(seed));
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        disk.set_flushes_as_one(random.random());
        let configs = vec![LogConfig::default(); 8];
        let models: Vec<_> = configs.iter().map(|_| Rc::default()).collect();
        let mut options = small_options();
        (options.journal.file_bytes, options.journal.checkpoint_bytes) = (8 << 20, 1 << 30);
        simulator.run(async {
            let rig = start(storage.clone(), options.clone(), &configs).await;
            // Until all journal files are filled.
            sleep(Duration::from_secs(1)).await;
            disk.set_limits(5_000_000, 5_000);
            let _producers: Vec<_> = (rig.logs.values().zip(&models))
                .map(|(log, model)| {
                    spawn(produce_in_bursts(
                        log.clone(),
                        Rc::clone(model),
                        random.random(),
                    ))
                })
                .collect();
            let began = now();
            let scheduler = rig.shard.resources().disk.scheduler();
            while !scheduler.gathers_commits() || rig.shard.stats().bypass_bytes < 500_000 {
                assert!(began.elapsed() < Duration::from_secs(60), "seed {seed}");
                sleep(Duration::from_millis(10)).await;
            }
            sleep(Duration::from_millis(random.random_range(0..400))).await;
        });
        simulator.crash();
        simulator.run(async {
            let rig = start(storage, options, &configs).await;
            check_all(&rig, &models, &format!("seed {seed}"))
                .await
                .unwrap();
        });
    }
}

async fn produce_in_bursts(log: Rc<PartitionLog>, model: Rc<RefCell<Model>>, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    loop {
        for _ in 0..random.random_range(7..12) {
            try_append_one(&log, &model, &mut random, 0).await.unwrap();
        }
        synced(&log).await;
        let mut model = model.borrow_mut();
        model.acknowledged = model.sent.len();
    }
}

#[test]
fn no_crash_in_a_backlog_takes_an_acknowledged_record() {
    let seeds = seeds(20);
    let count = seeds.len() as u64;
    let bypassed: u64 = seeds.map(run).sum();
    assert!(count < 20 || bypassed > count * 500_000, "{bypassed}");
}
