//! Recovery does not trust a checkpoint that omits partitions.

use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::Duration;

use corelog_protocol::Durability;
use corelog_runtime::sim::{CopyTool, SimulatedDisk};
use corelog_runtime::testing::seeds;
use corelog_runtime::{BLOCK, Simulator};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::closing_on_full_disks::Load;
use crate::canary::Canary;
use crate::checkpoint::format::Checkpoint;
use crate::testing::model::Fault;
use crate::testing::rig::{EPOCH, batch, known, small_options, start, start_any, storage};
use crate::testing::workload::{Stop, check_served, new_models, plan, start_checked};
use crate::{LogConfig, recover};

const SEEDS: u64 = 20;
const CHECKPOINT: &str = "journal/shard-0.checkpoint";

#[test]
fn a_partition_that_a_checkpoint_omits_is_suspect_or_has_everything() {
    let mut suspects = 0;
    for seed in seeds(SEEDS) {
        suspects += run_seed(seed).unwrap_or_else(|fault| panic!("{fault}"));
    }
    assert!(suspects > 0, "nobody is ever suspect");
}

#[test]
fn a_start_that_believes_every_checkpoint_is_caught() {
    // The bug may also trip an assertion of the run. Such a seed does not count.
    let shows = |seed: &u64| {
        matches!(
            std::panic::catch_unwind(|| run_seed(*seed)),
            Ok(Err(Fault::Lost(_)))
        )
    };
    let caught = Canary::OmittedIgnored.planted(|| (0..SEEDS).find(shows));
    let seed = caught.expect("a seed that catches it");
    assert!(run_seed(seed).is_ok(), "without the bug");
}

/// The process dies with appends that are written but not fsynced. Recovery trims their first
/// segment, and the power fails. The journal must still have the appends, or only the file's times
/// would tell the segment's length from the work of a checkpoint.
#[test]
fn a_power_cut_during_recovery_makes_no_partition_look_omitted() {
    let config = LogConfig {
        durability: Durability::Written,
        segment_bytes: 16 << 10,
        ..LogConfig::default()
    };
    let configs = [config];
    for seed in seeds(100) {
        let mut simulator = Simulator::new(seed);
        let (disk, sim_disk) = (storage(&simulator), simulator.disk());
        let start = || start(disk.clone(), small_options(), &configs);
        simulator.run(async { start().await.shard.close().await.unwrap() });
        simulator.kill();
        let rig = simulator.run(async {
            let rig = start().await;
            let (log, batch) = (&rig.logs[&0], batch(&[vec![7; 10_000]], 1));
            // The second closes the first segment.
            for _ in 0..2 {
                log.append(&batch, log.log_end_offset(), EPOCH, None)
                    .await
                    .unwrap();
            }
            while log.end_offset_at(Durability::Written) < log.log_end_offset() {
                log.changed().await;
            }
            rig
        });
        simulator.kill();
        drop(rig);

        let is_trimmed = || {
            let segment = sim_disk.contents(Path::new("data/topic-0/00000000000000000000.log"));
            segment.is_some_and(|it| !it.len().is_multiple_of(BLOCK))
        };
        let mut recovery = Box::pin(start());
        while !is_trimmed() {
            let started = simulator.run_until(Duration::from_micros(20), &mut recovery);
            assert!(started.is_none(), "the segment gets its exact length");
        }
        simulator.crash();
        drop(recovery);

        // Only a shard that does not own the partition writes a checkpoint in the next run.
        simulator.run(async {
            let recovered = recover(&disk, &known(1)).await.unwrap();
            let ends = recovered.partitions.values().map(|it| it.next_offset.get());
            assert_eq!(ends.collect::<Vec<_>>(), [2]);
            let of_another_shard = Checkpoint {
                generation: recovered.generation,
                covered_sequence: 0,
                flushed_sequence: 0,
                partitions: Default::default(),
                suspects: Default::default(),
                has_manifests: false,
            };
            let path = Path::new("journal/shard-1.checkpoint");
            sim_disk.put(path, &of_another_shard.encode()).unwrap();
            assert_eq!(recover(&disk, &known(1)).await.unwrap().suspects, []);
        });
    }
}

#[test]
fn a_file_that_is_left_from_a_truncation_is_no_trace_of_a_later_run() {
    assert!(!is_suspect(None, true, Trimmed::BeforeLastRun));
}

#[test]
fn a_file_that_the_last_run_trimmed_is_a_trace_in_a_copy_too() {
    let tools = [CopyTool::Fresh, CopyTool::Changed, CopyTool::InPlace].map(Some);
    for tool in [None].into_iter().chain(tools) {
        for has_identity in [true, false] {
            let is_suspect = is_suspect(tool, has_identity, Trimmed::InLastRun);
            assert!(is_suspect, "{tool:?}, identity: {has_identity}");
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Trimmed {
    BeforeLastRun,
    InLastRun,
}

/// A segment lies beyond the partition's end, and no shard of the last run has left a file.
fn is_suspect(tool: Option<CopyTool>, has_identity: bool, trimmed: Trimmed) -> bool {
    let mut simulator = Simulator::new(1);
    let (disk, sim_disk) = (storage(&simulator), simulator.disk());
    simulator.run(async {
        let rig = start(disk.clone(), small_options(), &[LogConfig::default()]).await;
        let (log, batch) = (&rig.logs[&0], batch(&[vec![7; 100]], 1));
        let appended = log.append(&batch, log.log_end_offset(), EPOCH, None);
        appended.await.unwrap();
        rig.shard.close().await.unwrap();
    });
    let trim = || {
        let segment = Path::new("data/topic-0/00000000000000000005.log");
        disk.replace_file(segment, &[1; 100])
    };
    if trimmed == Trimmed::BeforeLastRun {
        simulator.run(trim()).unwrap();
    }
    simulator.kill();
    let identity = Path::new("journal/start.identity");
    let first_identity = sim_disk.contents(identity).unwrap();
    simulator.run(async {
        assert_eq!(recover(&disk, &known(1)).await.unwrap().suspects, []);
        if !has_identity {
            disk.replace_file(identity, &first_identity).await.unwrap();
        }
        if trimmed == Trimmed::InLastRun {
            trim().await.unwrap();
        }
        for entry in disk.list(Path::new("journal")).await.unwrap() {
            if entry.name.starts_with("shard-") {
                let path = Path::new("journal").join(entry.name);
                disk.remove_file(&path).await.unwrap();
            }
        }
        if let Some(tool) = tool {
            let folder = sim_disk.copy_folder(Path::new("")).unwrap();
            sim_disk.copy_back(&folder, tool).unwrap();
        }
        !recover(&disk, &known(1)).await.unwrap().suspects.is_empty()
    })
}

/// Closes a log cleanly, takes partitions out of its checkpoint and starts. Returns how many are
/// suspect: nothing of them may have changed.
fn run_seed(seed: u64) -> Result<usize, Fault> {
    let mut random = StdRng::seed_from_u64(seed);
    let plan = plan(&mut random, Stop::PowerCut);
    let mut simulator = Simulator::new(seed);
    let disk = storage(&simulator);
    let sim_disk = simulator.disk();
    let models = new_models(&plan);
    for round in 0..plan.rounds {
        let context = format!("seed {seed}, round {round}");
        let load = simulator.run(async {
            let rig = start_checked(&disk, &plan, &models, &context).await?;
            Ok(Load::start(rig, &plan, &models, &sim_disk, random.random()).await)
        })?;
        let life = Duration::from_millis(random.random_range(1..200));
        simulator.run_until(life, pending::<()>());
        simulator.run(load.close(&models));
        simulator.kill();
    }
    let bytes = sim_disk.contents(Path::new(CHECKPOINT)).unwrap();
    let mut checkpoint = Checkpoint::decode(&bytes).unwrap();
    let keeps_some = random.random();
    checkpoint
        .partitions
        .retain(|_, _| keeps_some && random.random());
    sim_disk
        .put(Path::new(CHECKPOINT), &checkpoint.encode())
        .unwrap();

    let before = data_files(&sim_disk);
    simulator.run(async {
        let rig = start_any(disk.clone(), plan.options.clone(), &plan.configs).await;
        let context = format!("seed {seed}, left out");
        check_served(&rig, &models, &context).await?;
        for index in rig.suspects.keys() {
            let dir = format!("data/topic-{index}");
            let of_dir = |files: &[(PathBuf, Vec<u8>)]| -> Vec<_> {
                let files = files.iter().filter(|(path, _)| path.starts_with(&dir));
                files.cloned().collect()
            };
            let is_same = of_dir(&before) == of_dir(&data_files(&sim_disk));
            assert!(is_same, "{context}: {dir} was changed");
        }
        Ok(rig.suspects.len())
    })
}

fn data_files(sim_disk: &SimulatedDisk) -> Vec<(PathBuf, Vec<u8>)> {
    let files = sim_disk.files().into_iter();
    files
        .filter(|(path, _)| path.starts_with("data"))
        .map(|(path, _)| (path.clone(), sim_disk.contents(&path).unwrap()))
        .collect()
}
