//! Creating, writing and recovering many partitions with shared fsyncs loses nothing in a power
//! loss.

use std::time::Duration;

use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{SimulatedDisk, Simulator, Storage};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::testing::model::Model;
use crate::testing::rig::{EPOCH, Rig, batch, partition, small_options, start, storage, synced};
use crate::{LogConfig, LogError, NewPartition, ShardLog};

const PARTITIONS: usize = 40;

async fn start_all(disk: &Storage) -> Rig {
    let configs = vec![LogConfig::default(); PARTITIONS];
    start(disk.clone(), small_options(), &configs).await
}

/// A shard without partitions, and those it is to create.
async fn start_empty(disk: &Storage) -> (ShardLog, Vec<NewPartition>) {
    let rig = start(disk.clone(), small_options(), &[]).await;
    let new = (0..PARTITIONS).map(|n| {
        let id = partition(i32::try_from(n).unwrap());
        NewPartition {
            id,
            folder: format!("topic-{n}"),
            config: LogConfig::default(),
        }
    });
    (rig.shard, new.collect())
}

/// Creates all partitions and appends to each, from nothing to several blocks.
async fn create_and_fill(disk: &Storage, random: &mut StdRng) -> Vec<Model> {
    let (shard, new) = start_empty(disk).await;
    let mut models = Vec::new();
    for log in shard.create_logs(new).await.into_values() {
        let log = log.unwrap();
        let mut model = Model::default();
        for _ in 0..random.random_range(0..4) {
            let values = vec![vec![random.random(); random.random_range(0..5000)]];
            let bytes = batch(&values, 1);
            model.send(values);
            log.append(&bytes, log.log_end_offset(), EPOCH, None)
                .await
                .unwrap();
        }
        synced(&log).await;
        model.acknowledged = model.sent.len();
        models.push(model);
    }
    models
}

fn syncs(disk: &SimulatedDisk) -> u64 {
    let counters = disk.counters();
    counters.syncs + counters.directory_syncs
}

#[test]
fn a_start_that_is_cut_short_again_and_again_loses_nothing() {
    for seed in 0..40 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut simulator = Simulator::new(seed);
        let disk = storage(&simulator);
        simulator.disk().set_syncs_together(seed % 4 != 0);
        let mut models = simulator.run(create_and_fill(&disk, &mut random));
        simulator.crash();
        for _ in 0..random.random_range(0..6) {
            let millis = Duration::from_millis(random.random_range(1..60));
            simulator.run_until(millis, start_all(&disk));
            simulator.crash();
        }
        simulator.run(async {
            let rig = start_all(&disk).await;
            for (log, model) in rig.logs.values().zip(&mut models) {
                model.check(log, &format!("seed {seed}")).await.unwrap();
            }
            rig.shard.close().await.unwrap();
        });
    }
}

#[test]
fn partitions_share_the_syncs_of_their_creation_and_of_a_start() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    let sim_disk = simulator.disk();
    simulator.run(async {
        let (shard, new) = start_empty(&disk).await;
        let before = sim_disk.counters().syncs;
        let created = shard.create_logs(new).await;
        assert_eq!(created.len(), PARTITIONS);
        let syncs = sim_disk.counters().syncs - before;
        assert!(syncs < 10, "{syncs} syncs of files");
        for log in created.into_values() {
            let log = log.unwrap();
            let bytes = batch(&[vec![1; 100]], 1);
            log.append(&bytes, log.log_end_offset(), EPOCH, None)
                .await
                .unwrap();
            synced(&log).await;
        }
    });
    simulator.crash();
    simulator.run(async {
        let before = syncs(&sim_disk);
        start_all(&disk).await;
        let syncs = syncs(&sim_disk) - before;
        assert!(syncs < PARTITIONS as u64, "{syncs} syncs");
    });
}

/// The directory may be a crash leftover or another broker's; only opening it can tell.
#[test]
fn a_directory_that_is_there_already_is_left_alone() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let (shard, new) = start_empty(&disk).await;
        disk.create_dir_all("data/topic-3".as_ref()).await.unwrap();
        let created = shard.create_logs(new).await;
        assert_eq!(created.len(), PARTITIONS - 1);
        assert!(!created.contains_key(&partition(3)));
        assert!(disk.list("data/topic-3".as_ref()).await.unwrap().is_empty());
    });
}

/// Files that a failed sync left may be mistaken for durable when they are looked at again.
#[test]
fn a_sync_that_fails_leaves_no_partition_to_be_opened() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    let sim_disk = simulator.disk();
    simulator.run(async {
        let (shard, new) = start_empty(&disk).await;
        sim_disk.fail_nth(Operation::SyncTogether, 1, Fault::Device);
        let created = shard.create_logs(new).await;
        assert_eq!(created.len(), PARTITIONS);
        for log in created.into_values() {
            let error = log.map(|log| log.id()).unwrap_err();
            assert!(matches!(*error, LogError::Io { .. }), "{error}");
        }
    });
}
