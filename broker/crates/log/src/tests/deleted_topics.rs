//! A deleted topic's records stay for the delay, unless the disk needs the space.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::{Offset, ShardId};
use corelog_runtime::{BufferPool, SimulatedDisk, Simulator, Storage, sleep};

use crate::directories::Directories;
use crate::testing::rig::{EPOCH, MEMORY, batch, partition, small_options, start, storage, synced};
use crate::{KnownTopics, LogConfig, PARTITION_METADATA, ShardLog, recover};

const DELAY: Duration = Duration::from_secs(100);
const MOMENT: Duration = Duration::from_secs(2);

/// A log with the offsets 3 to 19, the last of which are only in the journal.
async fn with_records(storage: &Storage) -> ShardLog {
    let config = LogConfig {
        segment_bytes: 8 << 10,
        ..LogConfig::default()
    };
    let rig = start(storage.clone(), small_options(), &[config]).await;
    let log = &rig.logs[&0];
    for offset in 0..20 {
        let bytes = batch(&[vec![1; 1000]], 1);
        log.append(&bytes, Offset::new(offset), EPOCH, None)
            .await
            .unwrap();
        synced(log).await;
        if offset == 10 {
            rig.shard.checkpoint_now().await.unwrap();
        }
    }
    log.advance_log_start(Offset::new(3)).await.unwrap();
    rig.shard
}

async fn delete(shard: ShardLog) {
    shard
        .delete_with_delay(partition(0), "topic-0", DELAY)
        .await
        .unwrap();
}

/// Starts as a broker does whose metadata has the deletion.
async fn restart(storage: &Storage) -> ShardLog {
    let topics = KnownTopics {
        deleted: [partition(0).topic_id].into(),
        ..KnownTopics::default()
    };
    let directories = Arc::<Directories>::default();
    directories.deleted.load(storage).await;
    let recovered = recover(storage, &topics).await.unwrap();
    assert_eq!(recovered.suspects, []);
    directories
        .deleted
        .finish_deletions(storage, &topics.deleted, DELAY)
        .await
        .unwrap();
    let (pool, id) = (BufferPool::new(MEMORY), ShardId::new(0));
    ShardLog::start_sharing(
        storage.clone(),
        pool,
        small_options(),
        id,
        recovered.generation,
        directories,
    )
    .await
    .unwrap()
}

fn kept(disk: &SimulatedDisk) -> Vec<PathBuf> {
    let paths = disk.files().into_iter().map(|(path, _)| path);
    paths.filter(|path| path.starts_with("deleted")).collect()
}

/// The power fails at any point after the metadata has the deletion. The operator then imports what
/// was kept, and must find each acknowledged record that DeleteRecords had left.
#[test]
fn no_power_cut_takes_records_from_a_deleted_topic() {
    for steps in (1..).step_by(2) {
        let mut simulator = Simulator::new(steps);
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        let shard = simulator.run(with_records(&storage));
        let has_ended = simulator.run_steps(steps, delete(shard)).is_some();
        simulator.crash();
        simulator.run(async {
            let shard = restart(&storage).await;
            assert!(storage.list(Path::new("data")).await.unwrap().is_empty());
            for path in kept(&disk)
                .iter()
                .filter(|it| !it.ends_with(PARTITION_METADATA))
            {
                let copy = Path::new("data/topic-1").join(path.file_name().unwrap());
                disk.put(&copy, &disk.contents(path).unwrap()).unwrap();
            }
            let log = shard.load_log(partition(1), "topic-1", LogConfig::default(), None);
            let log = log.await.unwrap();
            let offsets = log.log_start_offset().get()..log.log_end_offset().get();
            assert_eq!(offsets, 3..20, "after {steps} steps");
        });
        if has_ended {
            break;
        }
    }
}

#[test]
fn the_files_go_after_the_delay_with_or_without_a_restart() {
    for restarts in [false, true] {
        let mut simulator = Simulator::new(1);
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        simulator.run(async {
            let shard = with_records(&storage).await;
            delete(shard.clone()).await;
            sleep(DELAY / 2).await;
            if restarts {
                shard.close().await.unwrap();
                restart(&storage).await;
            }
            sleep(DELAY / 2 - MOMENT).await;
            assert!(!kept(&disk).is_empty());
            sleep(2 * MOMENT).await;
            assert!(storage.list(Path::new("deleted")).await.unwrap().is_empty());
        });
    }
}

#[test]
fn the_files_go_early_if_the_disk_needs_the_space() {
    for cause in ["full before", "fills", "fills while down", "quota"] {
        let mut simulator = Simulator::new(1);
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        let fill = || disk.leave_room(Some(1 << 20));
        simulator.run(async {
            let shard = with_records(&storage).await;
            if cause == "full before" {
                fill();
            }
            delete(shard.clone()).await;
            assert_eq!(kept(&disk).is_empty(), cause == "full before");
            match cause {
                "quota" => shard.resources().disk_space.expedite_deletions(),
                "fills while down" => {
                    shard.close().await.unwrap();
                    fill();
                    Directories::default().deleted.load(&storage).await;
                }
                _ => fill(),
            }
            sleep(MOMENT).await;
            assert!(kept(&disk).is_empty(), "{cause}");
        });
    }
}

#[test]
fn the_files_put_no_pressure_on_other_data() {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    simulator.run(async {
        let shard = with_records(&storage).await;
        delete(shard.clone()).await;
        disk.leave_room(Some(0));
        disk.leave_room(Some(storage.free_space().unwrap().total_bytes / 4));
        assert!(shard.disk_use().pressure() < storage.disk_use().pressure());
    });
}
