//! Startup detects missing segments and lost checkpoints.

use std::path::{Path, PathBuf};

use corelog_protocol::Offset;
use corelog_runtime::{Progress, Simulator};

use crate::canary::Canary;
use crate::checkpoint::format::{Checkpoint, start_checkpoint_path};
use crate::inspect::SegmentManifest;
use crate::segments::log_file_name;
use crate::testing::rig::{
    EPOCH, Rig, batch, keyed_batch, known, partition, small_options, start, start_any, storage,
    synced,
};
use crate::{
    CompactionConfig, LogConfig, PartitionLog, Recovered, RecoveryRules, recover_with_rules,
};

const DIR: &str = "data/topic-0";
const SHARD_CHECKPOINT: &str = "journal/shard-0.checkpoint";

/// Five batches of [`append`] fill a segment.
fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 16 << 10,
        ..LogConfig::default()
    }
}

async fn append(log: &PartitionLog, batches: usize) {
    for _ in 0..batches {
        let batch = keyed_batch(&[vec![1; 3000]], Some(b"k"), 1);
        let end = log.log_end_offset();
        log.append(&batch, end, EPOCH, None).await.unwrap();
    }
    synced(log).await;
}

/// Runs a broker that is killed afterwards.
fn run<T>(simulator: &mut Simulator, config: LogConfig, work: impl AsyncFnOnce(Rig) -> T) -> T {
    let disk = storage(simulator);
    let done = simulator.run(async { work(start(disk, small_options(), &[config]).await).await });
    simulator.kill();
    done
}

/// Segments 0, 5, 10 and 15 are closed, and 20 holds one batch, which is shorter than a block.
fn stopped() -> Simulator {
    let mut simulator = Simulator::new(1);
    run(&mut simulator, config(), async |rig| {
        append(&rig.logs[&0], 21).await;
        rig.shard.close().await.unwrap();
    });
    simulator
}

fn segment(base: i64) -> PathBuf {
    Path::new(DIR).join(log_file_name(Offset::new(base)))
}

fn remove(simulator: &mut Simulator, path: &Path) {
    let disk = storage(simulator);
    simulator.run(async { disk.remove_file(path).await.unwrap() });
}

fn change(simulator: &Simulator, path: &Path, change: impl FnOnce(Vec<u8>) -> Vec<u8>) {
    let disk = simulator.disk();
    disk.put(path, &change(disk.contents(path).unwrap()))
        .unwrap();
}

fn suspicion(simulator: &mut Simulator) -> Option<String> {
    let disk = storage(simulator);
    let found = simulator.run(async {
        let mut rig = start_any(disk, small_options(), &[config()]).await;
        rig.suspects.remove(&0)
    });
    simulator.kill();
    found
}

/// As a broker below the feature level writes it.
fn drop_manifests(simulator: &Simulator) {
    change(simulator, Path::new(SHARD_CHECKPOINT), |bytes| {
        let mut checkpoint = Checkpoint::decode(&bytes).unwrap();
        checkpoint.has_manifests = false;
        checkpoint.encode()
    });
}

#[test]
fn a_missing_segment_makes_every_start_suspect_the_partition_with_a_manifest_or_without() {
    for (base, has_manifest) in [0, 5, 15]
        .into_iter()
        .flat_map(|it| [(it, true), (it, false)])
    {
        let mut simulator = stopped();
        if !has_manifest {
            drop_manifests(&simulator);
        }
        remove(&mut simulator, &segment(base));
        let expected = match has_manifest {
            true => format!("{} is missing", segment(base).display()),
            false => format!("offsets {base} up to, but not including, {}", base + 5),
        };
        for _ in 0..2 {
            let reason = suspicion(&mut simulator).unwrap();
            assert!(reason.contains(&expected), "{reason}");
        }
    }
}

#[test]
fn a_start_that_does_not_check_the_manifest_is_caught() {
    let mut simulator = stopped();
    remove(&mut simulator, &segment(5));
    let found = Canary::ManifestNotChecked.planted(|| suspicion(&mut simulator));
    assert_eq!(found, None);
}

#[test]
fn a_closed_segment_that_was_shortened_is_found_also_where_a_batch_ends() {
    for fifths in [0, 4] {
        for less in [0, 1] {
            let mut simulator = stopped();
            change(&simulator, &segment(10), |bytes| {
                bytes[..(bytes.len() / 5 * fifths).saturating_sub(less)].to_vec()
            });
            let reason = suspicion(&mut simulator).unwrap();
            assert!(reason.contains("00010.log"), "{reason}");
        }
    }
}

/// Scenario: the start restored the last segment from its saved block, and took it for the whole
/// log.
#[test]
fn a_lost_directory_is_found_although_its_last_segment_can_be_restored() {
    for has_manifest in [true, false] {
        let mut simulator = stopped();
        if !has_manifest {
            drop_manifests(&simulator);
        }
        for (path, _) in simulator.disk().files() {
            if path.starts_with(DIR) {
                remove(&mut simulator, &path);
            }
        }
        assert!(suspicion(&mut simulator).is_some());
    }
}

#[test]
fn segments_that_only_a_replay_has_closed_are_listed_too() {
    let mut simulator = Simulator::new(2);
    run(&mut simulator, config(), async |rig| {
        append(&rig.logs[&0], 21).await;
    });
    assert_eq!(suspicion(&mut simulator), None);
    remove(&mut simulator, &segment(10));
    assert!(suspicion(&mut simulator).is_some());
}

#[test]
fn a_compaction_since_the_checkpoint_is_no_damage_and_the_loss_of_its_segment_is() {
    let mut simulator = stopped();
    let compacted = LogConfig {
        compaction: Some(CompactionConfig::default()),
        segment_bytes: 32 << 10,
        ..config()
    };
    run(&mut simulator, compacted, async |rig| {
        let end = rig.logs[&0].log_end_offset();
        assert!(rig.shard.compact_next(|_| Some(end)).await.unwrap());
        assert_eq!(rig.logs[&0].segments().len(), 3);
    });
    let lost = simulator.disk().snapshot();
    // The topic is compacted no more.
    run(&mut simulator, config(), async |rig| {
        let (log, end) = (&rig.logs[&0], Offset::new(21));
        let read = log.read(Offset::ZERO, end, 1 << 20).await.unwrap();
        assert_eq!(read.next_offset, end);
        assert!(!log.is_gapless_from(Offset::new(19)));
        assert!(log.is_gapless_from(Offset::new(20)));
    });
    lost();
    remove(&mut simulator, &segment(10));
    assert!(suspicion(&mut simulator).is_some());
}

#[test]
fn after_a_reset_the_segments_are_served_as_they_are() {
    let mut simulator = stopped();
    remove(&mut simulator, &segment(5));
    change(&simulator, Path::new(SHARD_CHECKPOINT), |bytes| {
        let listed = &SegmentManifest::decode(&bytes).unwrap()[&partition(0)];
        assert_eq!(listed.segments.len(), 4);
        SegmentManifest::reset(&bytes, partition(0)).unwrap()
    });
    for _ in 0..2 {
        run(&mut simulator, config(), async |rig| {
            let read = rig.logs[&0].read(Offset::new(5), Offset::new(11), 1 << 20);
            assert_eq!(read.await.unwrap().next_offset, Offset::new(11));
            rig.shard.close().await.unwrap();
        });
    }
}

#[test]
fn a_flipped_bit_in_the_topic_id_of_a_directory_is_damage() {
    let mut simulator = stopped();
    let path = Path::new(DIR).join("partition.metadata");
    simulator.disk().flip_bit(&path, 25, 0).unwrap();
    let reason = suspicion(&mut simulator).unwrap();
    assert!(reason.contains("partition.metadata is damaged"), "{reason}");
}

#[test]
fn a_start_writes_the_epochs_of_an_idle_log_again() {
    let mut simulator = stopped();
    let path = Path::new(DIR).join("leader-epoch-checkpoint");
    let written = simulator.disk().contents(&path);
    change(&simulator, &path, |_| Vec::new());
    assert_eq!(suspicion(&mut simulator), None);
    assert_eq!(simulator.disk().contents(&path), written);
}

#[test]
fn reserved_space_does_not_grow_with_the_number_of_crashes() {
    let mut simulator = Simulator::new(3);
    for _ in 0..6 {
        run(&mut simulator, LogConfig::default(), async |rig| {
            let (log, batch) = (&rig.logs[&0], batch(&[vec![1]], 1));
            let end = log.log_end_offset();
            log.append(&batch, end, EPOCH, None).await.unwrap();
            synced(log).await;
        });
    }
    let reserved = simulator.disk().contents(&segment(0)).unwrap();
    assert_eq!(reserved.len(), 64 << 10);
}

fn recover_in_cluster(simulator: &mut Simulator) -> Recovered {
    let disk = storage(simulator);
    let rules = RecoveryRules {
        keeps_manifests: true,
        has_replicas: true,
        is_redundant: false,
    };
    let (topics, progress) = (known(1), Progress::default());
    let replicated = topics.partitions.keys().copied().collect();
    let recovered = recover_with_rules(
        &disk,
        Default::default(),
        &topics,
        &replicated,
        &|_| None,
        &progress,
        rules,
    );
    simulator.run(recovered).unwrap()
}

#[test]
fn a_broker_with_replicas_starts_without_its_checkpoint_and_suspects_its_partitions() {
    let start = start_checkpoint_path();
    type Damage<'a> = &'a dyn Fn(&mut Simulator);
    let harms: [(Damage<'_>, &str); 6] = [
        (
            &|it| it.disk().flip_bit(&start, 4, 0).unwrap(),
            "it names format 7",
        ),
        (
            &|it| {
                it.disk().flip_bit(&start, 4, 0).unwrap();
                it.disk().flip_bit(&start, 21, 7).unwrap();
            },
            "it names format 7",
        ),
        (&|it| remove(it, &start), "start.checkpoint is missing"),
        (
            &|it| it.disk().flip_bit(&start, 30, 1).unwrap(),
            "start.checkpoint is damaged",
        ),
        (
            &|it| {
                change(it, Path::new(SHARD_CHECKPOINT), |bytes| {
                    bytes[..60].to_vec()
                })
            },
            "shard-0.checkpoint is damaged",
        ),
        (
            &|it| {
                let older = it.disk().contents(&start).unwrap();
                run(it, config(), async |rig| append(&rig.logs[&0], 1).await);
                change(it, &start, |_| older);
            },
            "start.checkpoint is older",
        ),
    ];
    for (harm, expected) in harms {
        let mut simulator = stopped();
        harm(&mut simulator);
        let first = recover_in_cluster(&mut simulator).suspects;
        assert!(first[0].reason.contains(expected), "{first:?}");
        assert_eq!(recover_in_cluster(&mut simulator).suspects, first);
    }
}

#[test]
fn a_journal_directory_that_went_back_as_a_whole_is_noticed() {
    let mut simulator = stopped();
    let disk = simulator.disk();
    let files = disk.files().into_iter().map(|(path, _)| path);
    let older = files.filter(|path| path.starts_with("journal"));
    let older: Vec<_> = older.map(|it| (disk.contents(&it).unwrap(), it)).collect();
    assert_eq!(recover_in_cluster(&mut simulator).suspects, []);
    let noted = disk.contents(Path::new("generation")).unwrap();
    assert_eq!(noted, include_bytes!("fixtures/generation"));
    for (bytes, path) in older {
        disk.put(&path, &bytes).unwrap();
    }
    assert_eq!(recover_in_cluster(&mut simulator).suspects.len(), 1);
}

#[test]
fn a_directory_that_has_lost_its_journal_and_its_data_does_not_pass_for_a_new_one() {
    let mut simulator = stopped();
    assert_eq!(recover_in_cluster(&mut simulator).suspects, []);
    for dir in ["journal", "data"] {
        simulator.disk().lose(Path::new(dir)).unwrap();
    }
    assert_eq!(recover_in_cluster(&mut simulator).suspects.len(), 1);
}

#[test]
fn a_damaged_checkpoint_of_an_earlier_run_is_harmless() {
    let mut simulator = stopped();
    assert_eq!(recover_in_cluster(&mut simulator).suspects, []);
    let disk = simulator.disk();
    disk.flip_bit(Path::new(SHARD_CHECKPOINT), 70, 1).unwrap();
    assert_eq!(recover_in_cluster(&mut simulator).suspects, []);
}
