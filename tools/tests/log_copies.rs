//! `corelog log` on followers' logs: offset gaps, truncations and resets.

use std::fs;
use std::path::Path;

use corelog_log::{KnownTopics, LogConfig, LogOptions, PartitionLog, ShardLog, recover};
use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, ShardId, TopicId};
use corelog_runtime::{BufferPool, ExecutorOptions, Storage, launch_shard};
use corelog_types::TopicPartition;
use serde_json::Value;
use tempfile::TempDir;

use crate::log_directory::{assert_damage, batches, damages, flip, log, segment, verify};

/// A data directory with one partition, after these steps and a clean shutdown.
fn directory_after(steps: impl AsyncFnOnce(&PartitionLog) + Send + 'static) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().to_owned();
    let run = move || async move {
        let storage = Storage::real(root).await.unwrap();
        let id = TopicPartition {
            topic_id: TopicId::from_bytes([1; 16]),
            partition: PartitionIndex::new(0),
        };
        let topics = KnownTopics {
            partitions: [(id, "events-0".to_owned())].into(),
            ..KnownTopics::default()
        };
        let generation = recover(&storage, &topics).await.unwrap().generation;
        let (pool, mut options) = (BufferPool::new(32 << 20), LogOptions::default());
        options.journal.file_bytes = 1 << 20;
        let shard = ShardLog::start_alone(storage, pool, options, ShardId::new(0), generation);
        let shard = shard.await.unwrap();
        let log = shard.load_log(id, "events-0", LogConfig::default(), None);
        steps(&log.await.unwrap()).await;
        shard.close().await.unwrap();
    };
    let shard = launch_shard(ExecutorOptions::default(), run).unwrap();
    shard.join().unwrap();
    dir
}

/// Offsets 0 to 19 of epoch 1, and 50 to 69 of epoch 3.
async fn copy_with_a_gap(log: &PartitionLog) {
    let copied = [batches(0, 20, 1), batches(50, 70, 3)].concat();
    log.append_as_is(&copied).await.unwrap();
}

fn dumped(path: &Path, kind: &str) -> Vec<Value> {
    let output = log(&["dump", "--format", "json"], path).stdout;
    let lines = serde_json::Deserializer::from_slice(&output).into_iter::<Value>();
    let lines = lines.map(Result::unwrap);
    lines.filter(|line| line["kind"] == kind).collect()
}

/// The report of a directory whose only damage is that it was written without a broker.
#[track_caller]
fn verify_log(dir: &Path) -> Value {
    let (_, report) = verify(dir);
    let missing = ("meta.properties".to_owned(), "it is missing".to_owned());
    assert_eq!(damages(&report), [missing], "{report:#}");
    report
}

#[track_caller]
fn assert_is_well(dir: &Path) {
    verify_log(dir);
    let accept = ["repair", "--partition", "events-0", "--accept", "--apply"];
    let checkpoint = || fs::read(dir.join("journal/shard-0.checkpoint")).unwrap();
    let before = checkpoint();
    let output = log(&accept, dir);
    assert!(output.status.success(), "{output:?}");
    assert!(checkpoint() == before, "{output:?}");
}

#[test]
fn gaps_the_high_watermark_and_dropped_tombstones_are_shown() {
    let dir = directory_after(async |log| {
        log.note_dropped_tombstones(Offset::new(45));
        copy_with_a_gap(log).await;
        log.set_high_watermark(Offset::new(60));
    });
    let journal = dir.path().join("journal");
    let partitions = dumped(&journal.join("shard-0.checkpoint"), "partition");
    assert_eq!(partitions[0]["high_watermark"], 60);
    assert_eq!(partitions[0]["dropped_tombstones_end"], 45);
    let entries = dumped(&journal.join("shard-0-0.journal"), "entry");
    assert_eq!(entries[0]["has_gaps"], true);
    assert_is_well(dir.path());
}

#[test]
fn a_log_that_was_cut_back_into_a_gap_is_well() {
    let dir = directory_after(async |log| {
        copy_with_a_gap(log).await;
        log.truncate(Offset::new(35)).await.unwrap();
    });
    assert_is_well(dir.path());
}

#[test]
fn a_segment_that_was_closed_after_a_cut_into_a_gap_is_well() {
    let dir = directory_after(async |log| {
        copy_with_a_gap(log).await;
        log.truncate(Offset::new(35)).await.unwrap();
        assert!(log.roll_idle());
        log.append_as_is(&batches(35, 55, 4)).await.unwrap();
    });
    // Nothing says yet that this log has gaps.
    assert_damage(dir.path(), "00000000000000000035.log", "from 20 up to 35");
    let compacted = dir.path().join("data/events-0/cleaner-offset-checkpoint");
    fs::write(compacted, "0\n1\nevents 0 0\n").unwrap();
    verify_log(dir.path());
}

#[test]
fn offsets_that_are_missing_before_the_log_start_are_no_damage() {
    let dir = directory_after(async |log| {
        log.append_as_is(&batches(0, 20, 1)).await.unwrap();
        log.start_anew_at(Offset::new(500)).await.unwrap();
        log.append_as_is(&batches(500, 520, 2)).await.unwrap();
    });
    // Simulates a crash before the segment's removal.
    let partition = dir.path().join("data/events-0");
    fs::write(segment(&partition, 0), batches(0, 20, 1)).unwrap();
    verify_log(dir.path());
}

#[test]
fn a_file_of_epochs_that_lags_is_no_damage_unless_the_checkpoint_agrees_with_it() {
    let dir = directory_after(async |log| {
        copy_with_a_gap(log).await;
        log.note_epoch(LeaderEpoch::new(7));
    });
    assert_is_well(dir.path());
    let partition = dir.path().join("data/events-0");
    let file = partition.join("leader-epoch-checkpoint");
    let whole = fs::read(&file).unwrap();
    fs::write(&file, "0\n2\n1 0\n2 10\n").unwrap();
    let report = verify_log(dir.path());
    assert_eq!(report["notes"], 1, "{report:#}");
    fs::write(&file, whole).unwrap();
    // The epoch of the third batch becomes 1.
    let third = batches(0, 20, 1).len();
    flip(&segment(&partition, 0), third + 15, 1);
    assert_damage(dir.path(), "leader-epoch-checkpoint", "epoch 3 begins");
}
