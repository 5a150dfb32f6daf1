//! A new journal is small, and grows when its shard gets load.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Durability::{Sync, Written};
use corelog_runtime::sim::Operation;
use corelog_runtime::testing::seeds;
use corelog_runtime::{SimulatedDisk, Simulator, sleep, spawn};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::shared_disk::{append, configs, holds_records, options};
use crate::testing::model::Model;
use crate::testing::rig::{Rig, batch, start, storage, synced};
use crate::testing::workload::{acknowledge, check_all, pick, try_append_one};
use crate::{DiskOptions, LogOptions, ShardFile};

const MIB: u64 = 1 << 20;
const A_WHILE: Duration = Duration::from_secs(10);

/// In MiB, by index.
fn lengths(disk: &SimulatedDisk) -> Vec<u64> {
    let is_journal =
        |path: &Path| matches!(ShardFile::of(path), Some((_, ShardFile::Journal(..4))));
    let files = disk.files().into_iter().filter(|it| is_journal(&it.0));
    files.map(|(_, length)| length / MIB).collect()
}

/// Commits a batch of 30 KB to each log at a time, until the journal has taken `bytes` in this run.
async fn commit_until(rig: &Rig, bytes: u64) {
    let batch = batch(&[vec![7; 30_000]], 1);
    while rig.shard.stats().journal_bytes < bytes {
        for log in rig.logs.values() {
            append(log, &batch).await;
        }
        for log in rig.logs.values() {
            synced(log).await;
        }
    }
}

#[test]
fn an_idle_shard_takes_little_of_its_disk_however_often_it_starts() {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    for _ in 0..3 {
        simulator.run(async {
            let rig = start(storage.clone(), LogOptions::default(), &configs(Sync, 1)).await;
            commit_until(&rig, 1).await;
            sleep(A_WHILE).await;
            rig.shard.close().await.unwrap();
        });
    }
    assert_eq!(lengths(&disk), [8, 0]);
    assert!(disk.counters().bytes_written < 9 * MIB);
    // With the reserve.
    assert!(disk.used_bytes() < 27 * MIB, "{}", disk.used_bytes());
}

#[test]
fn zeros_precede_small_commits_and_wait_for_the_end_of_large_ones() {
    for (logs, has_lead) in [(1, true), (10, false)] {
        let mut simulator = Simulator::new(1);
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        simulator.run(async {
            let options = options(DiskOptions::default(), 16 * MIB);
            let rig = start(storage, options, &configs(Sync, logs)).await;
            commit_until(&rig, 10 * MIB).await;
            assert_eq!(lengths(&disk)[0] > 12, has_lead, "{:?}", lengths(&disk));
            sleep(A_WHILE).await;
            assert_eq!(lengths(&disk), [16; 4]);
        });
    }
}

#[test]
fn beside_large_batches_zeros_stay_just_ahead_and_commits_take_one_fsync() {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    disk.set_flushes_as_one(true);
    disk.discard_writes(holds_records);
    let fsyncs = Rc::new(Cell::new(0));
    let counted = Rc::clone(&fsyncs);
    disk.observe(move |operation, path, _| {
        let is_journal = path.ends_with("shard-0-0.journal");
        counted.update(|it| it + u64::from(is_journal && operation == Operation::SyncData));
    });
    simulator.run(async {
        let rig = start(storage, LogOptions::default(), &configs(Sync, 1)).await;
        let batch = batch(&[vec![7; 600_000]], 1);
        while rig.shard.stats().journal_bytes < 11 * MIB {
            append(&rig.logs[&0], &batch).await;
            synced(&rig.logs[&0]).await;
        }
        let written: u64 = lengths(&disk).iter().sum();
        assert!((13..=17).contains(&written), "{written} MiB");
        assert!(
            fsyncs.get() < rig.shard.stats().journal_groups / 20,
            "{fsyncs:?}"
        );
    });
}

#[test]
fn a_journal_without_space_to_grow_is_recycled_and_grows_later() {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    simulator.run(async {
        let options = options(DiskOptions::default(), 32 * MIB);
        let rig = start(storage, options, &configs(Sync, 1)).await;
        disk.leave_room(Some(30 * MIB));
        commit_until(&rig, 20 * MIB).await;
        assert_eq!(lengths(&disk), [8, 8]);
        disk.leave_room(None);
        sleep(A_WHILE).await;
        assert_eq!(lengths(&disk), [32; 4]);
    });
}

/// Large groups catch up with the zeros, and small ones start them again. Zeros that land after a
/// group, or a file whose name or length is not durable, would lose acknowledged records.
#[test]
fn no_crash_while_the_journal_grows_takes_an_acknowledged_record() {
    for seed in seeds(3) {
        let (mut simulator, mut random) = (Simulator::new(seed), StdRng::seed_from_u64(seed));
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        disk.set_flushes_as_one(random.random_ratio(3, 4));
        let level = *pick(&mut random, &[Sync, Sync, Sync, Written]);
        // The smallest files are added to the journal, and the largest are extended too.
        let (file_bytes, files) = *pick(&mut random, &[(MIB, 20), (2 * MIB, 10), (9 * MIB, 8)]);
        let configs = configs(level, 8);
        let models: Vec<Rc<RefCell<Model>>> = configs.iter().map(|_| Rc::default()).collect();
        for (round, most) in [2 * file_bytes + 2 * MIB, 3 * MIB, 0]
            .into_iter()
            .enumerate()
        {
            let mut options = options(DiskOptions::default(), file_bytes);
            options.journal.files = files;
            simulator.run(async {
                let rig = start(storage.clone(), options, &configs).await;
                let context = format!("seed {seed}, round {round}");
                check_all(&rig, &models, &context).await.unwrap();
                for (log, model) in rig.logs.values().zip(&models) {
                    spawn(acknowledge(log.clone(), model.clone(), level)).detach();
                }
                let bytes = random.random_range(most / 3..=most);
                while rig.shard.stats().journal_bytes < bytes
                    && rig.shard.stats().bypass_bytes < bytes
                {
                    for _ in 0..*pick(&mut random, &[1, 1, 40]) {
                        let index = random.random_range(0..models.len());
                        let log = &rig.logs[&index];
                        try_append_one(log, &models[index], &mut random, 1)
                            .await
                            .unwrap();
                    }
                    let longest = *pick(&mut random, &[300, 3_000, 50_000]);
                    sleep(Duration::from_micros(random.random_range(1..longest))).await;
                }
            });
            match level == Sync && random.random_ratio(3, 4) {
                true => simulator.crash(),
                false => simulator.kill(),
            }
        }
    }
}
