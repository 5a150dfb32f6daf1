//! Retention under appends that never pause.
//!
//! Scenario: at `memory`, producers outran the disk. The log start offset waited for a moment without
//! queued appends, so nothing was deleted and the disk filled.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Durability;
use corelog_runtime::{BufferPool, Simulator, sleep, spawn, timeout};

use crate::testing::rig::{EPOCH, batch, small_options, start, start_with_pool, storage};
use crate::{LogConfig, PartitionLog};

fn config(segment_bytes: u64) -> LogConfig {
    LogConfig {
        durability: Durability::Memory,
        segment_bytes,
        file_delete_delay: Duration::ZERO,
        ..LogConfig::default()
    }
}

async fn append(log: Rc<PartitionLog>, batches: i64) {
    let bytes = batch(&[vec![7; 30_000]], 1);
    for _ in 0..batches {
        let end = log.log_end_offset();
        log.append(&bytes, end, EPOCH, None).await.unwrap();
    }
}

#[test]
fn the_log_start_offset_advances_while_appends_are_queued() {
    // Every run must advance it early and durably. But no load keeps the queue filled, because the
    // producer also waits for disk space: in about half of the runs it does so at that moment. With
    // the fault, the queue would be empty in all of them.
    let queued = (1..=8).filter(|seed| advance_the_log_start_offset_under_load(*seed));
    assert!(queued.count() >= 2);
}

/// Returns whether appends were queued when it had advanced.
fn advance_the_log_start_offset_under_load(seed: u64) -> bool {
    const BATCHES: i64 = 16_000;
    let mut simulator = Simulator::new(seed);
    let disk = storage(&simulator);
    let (log_start, was_queued) = simulator.run(async {
        // Groups in flight cannot hold all of this memory, so some appends are always queued.
        let (configs, pool) = ([config(16 << 20)], BufferPool::new(64 << 20));
        let rig = start_with_pool(disk, small_options(), &configs, pool).await;
        let log = &rig.logs[&0];
        let _producer = spawn(append(log.clone(), BATCHES));
        while log.end_offset_at(Durability::Sync).get() == 0 {
            sleep(Duration::from_millis(1)).await;
        }
        let to = log.log_end_offset();
        assert_eq!(log.advance_log_start(to).await.unwrap(), to);
        assert!(log.end_offset_at(Durability::Sync).get() < BATCHES * 3 / 4);
        (to, log.state().is_queued())
    });
    simulator.crash();
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start(disk, small_options(), &[config(1 << 20)]).await;
        assert_eq!(rig.logs[&0].log_start_offset(), log_start);
        assert!(rig.logs[&0].log_end_offset() >= log_start);
    });
    was_queued
}

#[test]
fn deletion_keeps_up_with_small_segments() {
    let mut simulator = Simulator::new(2);
    let (disk, files) = (storage(&simulator), simulator.disk());
    simulator.run(async {
        let rig = start(disk, small_options(), &vec![config(64 << 10); 8]).await;
        let producers = rig.logs.values().map(|log| async move {
            for _ in 0..25 {
                let end = log.log_end_offset();
                append(log.clone(), 10).await;
                log.advance_log_start(end).await.unwrap();
            }
        });
        futures_util::future::join_all(producers).await;
        let files = files.files();
        let is_segment = |path: &str| path.contains(".log");
        let left = files
            .iter()
            .filter(|(path, _)| is_segment(path.to_str().unwrap()))
            .count();
        assert!(left < 250, "{left} of 1,000 segments are left");
    });
}

#[test]
fn rolls_are_throttled_while_checkpoints_fall_behind() {
    let mut simulator = Simulator::new(3);
    let disk = storage(&simulator);
    simulator.run(async {
        // Only the number of rolls can start a checkpoint.
        let mut options = small_options();
        options.journal.file_bytes = 16 << 20;
        options.journal.checkpoint_bytes = u64::MAX;
        let rig = start(disk, options, &[config(32 << 10), config(64 << 10)]).await;
        let (log, other) = (&rig.logs[&0], &rig.logs[&1]);
        let stalled_checkpoint = rig.shard.resources().checkpoints.lock().await;
        let producer = spawn(append(log.clone(), 1000));
        sleep(Duration::from_secs(20)).await;
        let segments = log.segments().len();
        assert!((256..500).contains(&segments), "{segments} segments");

        let first_roll = timeout(Duration::from_millis(100), append(other.clone(), 3));
        assert!(first_roll.await.is_ok(), "a log's first roll does not wait");

        drop(stalled_checkpoint);
        assert!(timeout(Duration::from_secs(20), producer).await.is_ok());
    });
}

#[test]
fn rolls_are_throttled_while_deletion_falls_behind() {
    let mut simulator = Simulator::new(4);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start(disk, small_options(), &[config(32 << 10)]).await;
        let log = &rig.logs[&0];
        let stalled_deletion = rig.shard.segments().removal.pause_deletions().await;
        let retained = log.clone();
        let producer = spawn(async move {
            for _ in 0..100 {
                let end = retained.log_end_offset();
                append(retained.clone(), 10).await;
                retained.advance_log_start(end).await.unwrap();
            }
        });
        sleep(Duration::from_secs(20)).await;
        let segments = log.log_end_offset().get();
        assert!((256..600).contains(&segments), "{segments} segments");

        drop(stalled_deletion);
        assert!(timeout(Duration::from_secs(20), producer).await.is_ok());
    });
}
