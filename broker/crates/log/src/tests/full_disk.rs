//! The disk fills up during appends, truncation, retention and compaction, and may stay full across
//! a restart. No acknowledged record is lost, and deletions free space.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{Offset, ShardId};
use corelog_runtime::sim::Fault::NoSpace;
use corelog_runtime::sim::Operation;
use corelog_runtime::testing::seeds;
use corelog_runtime::{BufferPool, Simulator, Storage, now, sleep};
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::canary::Canary;
use crate::testing::model::{Fault, Model};
use crate::testing::rig::{
    EPOCH, MEMORY, Rig, batch, keyed_batch, known, partition, small_options, start,
    start_if_recovered, storage, synced,
};
use crate::testing::workload::{Stop, new_models, plan, round_of_appends, start_checked};
use crate::{
    AppendError, CompactionConfig, JournalOptions, LogConfig, LogError, PartitionLog, ShardFile,
    ShardLog, recover,
};

/// A seed of the workload takes as long as a dozen of the others.
const WORKLOAD_SEEDS: u64 = 15;
const SEEDS: u64 = 40;

#[test]
fn a_disk_that_fills_up_takes_no_acknowledged_record() {
    for seed in seeds(WORKLOAD_SEEDS) {
        let stop = match seed % 2 {
            0 => Stop::PowerCut,
            _ => Stop::Kill,
        };
        run_seed(seed, stop).unwrap_or_else(|fault| panic!("{fault}"));
    }
}

fn run_seed(seed: u64, stop: Stop) -> Result<(), Fault> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut simulator = Simulator::new(seed);
    let mut plan = plan(&mut random, stop);
    plan.filled = Some(simulator.disk());
    let disk = storage(&simulator);
    let models = new_models(&plan);
    for round in 0..plan.rounds {
        let context = format!("seed {seed}, {stop:?}, round {round}");
        // A shard looks once in a second whether there is space again.
        let millis = match random.random_range(0..10) {
            0 => 1500,
            _ => random.random_range(1..200),
        };
        let workload_seed = random.random();
        let round = round_of_appends(&disk, &plan, &models, workload_seed, &context);
        if let Some(Err(fault)) = simulator.run_until(Duration::from_millis(millis), round) {
            return Err(fault);
        }
        match stop {
            Stop::PowerCut => simulator.crash(),
            Stop::Kill => simulator.kill(),
        }
    }
    simulator.run(async {
        let context = format!("seed {seed}, {stop:?}, at the end");
        let rig = start_checked(&disk, &plan, &models, &context).await?;
        assert_eq!(rig.shard.failure(), None);
        Ok(())
    })
}

/// Scenario: a batch needs a new segment, whose file is made and then gets no space. A smaller
/// batch still fits the old segment, and the log grows past the name of that file. The next startup
/// took it for a segment, and served nothing from there on.
#[test]
fn a_segment_that_was_never_begun_does_not_come_between_the_others() {
    for seed in 0..20 {
        let mut simulator = Simulator::new(seed);
        let (sim_disk, disk) = (simulator.disk(), storage(&simulator));
        let configs = [LogConfig {
            segment_bytes: 100_000,
            ..LogConfig::default()
        }];
        let mut model = Model::default();
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            let log = &rig.logs[&0];
            for (size, has_room) in [
                (60_000, true),
                (60_000, false),
                (10_000, true),
                (9_000, true),
            ] {
                if !has_room {
                    sim_disk.set_fault_hook(|operation, _| {
                        (operation == Operation::Allocate).then_some(NoSpace)
                    });
                }
                let values = vec![vec![7; size]];
                let bytes = batch(&values, 1);
                let appended = log.append(&bytes, log.log_end_offset(), EPOCH, None).await;
                assert_eq!(appended.is_ok(), has_room, "{appended:?}");
                if has_room {
                    model.send(values);
                }
                sim_disk.clear_faults();
            }
            synced(log).await;
            model.acknowledged = model.sent.len();
        });
        match seed % 2 {
            0 => simulator.crash(),
            _ => simulator.kill(),
        }
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            let checked = model.check(&rig.logs[&0], "after the restart").await;
            checked.unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
        });
    }
}

/// On ext4, an allocation that finds the disk full leaves the file as long as it has got.
#[test]
fn a_closed_segment_is_trimmed_after_a_failed_allocation() {
    let mut simulator = Simulator::new(1);
    let (sim_disk, disk) = (simulator.disk(), storage(&simulator));
    let configs = [LogConfig::default()];
    let start = || start(disk.clone(), small_options(), &configs);
    let bytes = batch(&[vec![7; 10_000]], 1);
    let append =
        async |log: &PartitionLog| log.append(&bytes, log.log_end_offset(), EPOCH, None).await;
    simulator.run(async {
        let rig = start().await;
        append(&rig.logs[&0]).await.unwrap();
        rig.close().await;
    });
    simulator.kill();
    simulator.run(async {
        let rig = start().await;
        let log = &rig.logs[&0];
        let file = log.active_segment().file(&disk).await.unwrap();
        file.allocate(0, 16 << 10).await.unwrap();
        sim_disk
            .set_fault_hook(|operation, _| (operation == Operation::Allocate).then_some(NoSpace));
        let appended = append(log).await;
        assert!(
            matches!(appended, Err(AppendError::DiskFull { .. })),
            "{appended:?}"
        );
        sim_disk.clear_faults();
        assert!(log.roll_idle());
        log.flush().await.unwrap();
        rig.shard.checkpoint_now().await.unwrap();
    });
    simulator.kill();
    simulator.run(async { assert_eq!(start().await.logs[&0].log_end_offset().get(), 1) });
}

/// Scenario: another process fills the disk. The operator deletes records or a topic and expects
/// produces to succeed again, with or without a restart.
#[test]
fn deleting_on_a_full_disk_frees_space() {
    for seed in seeds(SEEDS) {
        delete_on_a_full_disk(seed).unwrap_or_else(|problem| panic!("seed {seed}: {problem}"));
    }
}

#[test]
fn a_log_that_holds_nothing_back_is_caught() {
    Canary::NoDiskReserve.assert_is_caught(SEEDS, delete_on_a_full_disk, |_| true);
}

fn delete_on_a_full_disk(seed: u64) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut simulator = Simulator::new(seed);
    let (sim_disk, disk) = (simulator.disk(), storage(&simulator));
    let configs = vec![
        LogConfig {
            segment_bytes: random.random_range(100_000..4_000_000),
            ..LogConfig::default()
        };
        random.random_range(2..5)
    ];
    let mut models = vec![Model::default(); configs.len()];
    let free_bytes = random.random_range(1 << 20..6 << 20);
    let is_restarted = random.random_range(0..3) > 0;
    simulator.run(async {
        let rig = start(disk.clone(), small_options(), &configs).await;
        sim_disk.leave_room(Some(free_bytes));
        for (log, model) in rig.logs.values().zip(&mut models) {
            while append(log, model, &mut random).await {}
        }
        sim_disk.leave_room(Some(0));
        // Let pending fsyncs complete.
        sleep(Duration::from_secs(random.random_range(1..4))).await;
        for model in &mut models {
            model.acknowledged = model.sent.len();
        }
        match is_restarted {
            false => delete_and_append(&rig, &models, &mut random).await,
            true => Ok(()),
        }
    })?;
    if !is_restarted {
        return Ok(());
    }
    match random.random_range(0..2) {
        0 => simulator.crash(),
        _ => simulator.kill(),
    }
    sim_disk.leave_room(Some(0));
    simulator.run(async {
        // It starts, and serves what there is.
        let pool = BufferPool::new(MEMORY);
        let started = start_if_recovered(disk.clone(), small_options(), &configs, vec![pool]).await;
        let rig = started.map_err(|error| error.to_string())?;
        assert_eq!(rig.suspects, BTreeMap::new());
        delete_and_append(&rig, &models, &mut random).await
    })
}

/// Appends a batch; `false` when there is no space for it.
async fn append(log: &PartitionLog, model: &mut Model, random: &mut StdRng) -> bool {
    let values = vec![vec![random.random(); random.random_range(1..60_000)]];
    let bytes = batch(&values, 1);
    match log.append(&bytes, log.log_end_offset(), EPOCH, None).await {
        Err(AppendError::DiskFull { .. }) => false,
        appended => {
            appended.unwrap();
            model.send(values);
            true
        }
    }
}

/// Deletes the records of one log, or all of it, and has another one take a record soon.
async fn delete_and_append(rig: &Rig, models: &[Model], random: &mut StdRng) -> Result<(), String> {
    for (log, model) in rig.logs.values().zip(models) {
        if log.log_start_offset() == Offset::ZERO {
            let mut model = model.clone();
            let checked = model.check(log, "on the full disk").await;
            checked.map_err(|fault| fault.to_string())?;
        }
    }
    let fullest = rig.logs.values().max_by_key(|log| log.size_bytes());
    let fullest = Rc::clone(fullest.unwrap());
    let others = rig.logs.values().find(|log| !Rc::ptr_eq(log, &fullest));
    let other = Rc::clone(others.unwrap());
    if random.random() {
        let end = fullest.log_end_offset();
        let moved = fullest.advance_log_start(end).await;
        assert_eq!(moved.unwrap(), end);
    } else {
        rig.shard.delete_partition(fullest.id()).await.unwrap();
    }
    let deadline = now() + Duration::from_secs(10);
    let mut sink = Model::default();
    while !append(&other, &mut sink, random).await {
        if now() > deadline {
            return Err(format!(
                "{} was deleted, and there is no room",
                fullest.id()
            ));
        }
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(rig.shard.failure(), None);
    Ok(())
}

/// Scenario: a backup by `cp -a` shares the journal's blocks, and then the disk fills. An overwrite
/// that finds no space must not fail the shard, even if it is larger than the reserve.
#[test]
fn overwrites_of_shared_blocks_wait_for_space() {
    for seed in seeds(SEEDS) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut simulator = Simulator::new(seed);
        let (sim_disk, disk) = (simulator.disk(), storage(&simulator));
        let (configs, mut model) = ([LogConfig::default()], Model::default());
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            let log = &rig.logs[&0];
            for _ in 0..random.random_range(1..150) {
                assert!(append(log, &mut model, &mut random).await);
            }
            rig.shard.checkpoint_now().await.unwrap();
            sim_disk.reflink_all();
            sim_disk.leave_room(Some(0));
            let is_paced = random.random();
            while append(log, &mut model, &mut random).await {
                if is_paced {
                    synced(log).await;
                }
            }
            match is_paced {
                true => rig.shard.checkpoint_now().await.unwrap(),
                false => sleep(Duration::from_secs(5)).await,
            }
            sim_disk.leave_room(None);
            while !append(log, &mut model, &mut random).await {
                sleep(Duration::from_millis(20)).await;
            }
            synced(log).await;
            model.acknowledged = model.sent.len();
        });
        simulator.crash();
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            let checked = model.check(&rig.logs[&0], "after the restart").await;
            checked.unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
        });
    }
}

#[test]
fn a_copy_stops_while_records_are_still_taken() {
    let mut simulator = Simulator::new(1);
    let (sim_disk, disk) = (simulator.disk(), storage(&simulator));
    sim_disk.set_capacity(Some(20 << 20));
    let (mut model, mut random) = (Model::default(), StdRng::seed_from_u64(1));
    simulator.run(async {
        let configs = [LogConfig::default(), LogConfig::default()];
        let rig = start(disk, small_options(), &configs).await;
        rig.logs[&0].set_being_added(true);
        while append(&rig.logs[&0], &mut model, &mut random).await {}
        assert!(!rig.shard.is_disk_full().await);
        while append(&rig.logs[&1], &mut model, &mut random).await {}
        assert!(rig.logs[&1].size_bytes() > 900 << 10);
        assert!(rig.shard.is_disk_full().await);
    });
}

/// Scenario: retention asks for each of 10,000 partitions whether a nearly full disk is full. Each
/// question took the reserve's lock for a probe. Checkpoints waited for that lock, and produces for them.
#[test]
fn many_partitions_share_a_probe_of_a_nearly_full_disk() {
    let mut simulator = Simulator::new(1);
    let (sim_disk, disk) = (simulator.disk(), storage(&simulator));
    simulator.run(async {
        let rig = start(disk, small_options(), &[LogConfig::default()]).await;
        sleep(Duration::from_secs(5)).await;
        let probes = Rc::new(Cell::new(0));
        let counted = Rc::clone(&probes);
        sim_disk.observe(move |operation, _, _| {
            counted.update(|it| it + u32::from(operation == Operation::Allocate));
        });
        for (room, is_full) in [(8 << 20, false), (0, true), (8 << 20, false)] {
            sim_disk.leave_room(Some(room));
            let answers = join_all((0..1000).map(|_| rig.logs[&0].is_disk_full())).await;
            assert!(answers.iter().all(|it| *it == is_full), "with {room} bytes");
            assert_eq!(probes.take(), 1);
            sleep(Duration::from_secs(1)).await;
        }
    });
}

/// The log has one segment, and more live records than the smallest reserve has space for.
#[test]
fn a_compacted_log_that_has_filled_the_disk_frees_it_again() {
    let mut simulator = Simulator::new(1);
    let (sim_disk, disk) = (simulator.disk(), storage(&simulator));
    sim_disk.set_capacity(Some(24 << 20));
    simulator.run(async {
        let configs = [LogConfig {
            compaction: Some(CompactionConfig::default()),
            ..LogConfig::default()
        }];
        let rig = start(disk, small_options(), &configs).await;
        let log = &rig.logs[&0];
        for key in (0..10).cycle() {
            let bytes = keyed_batch(&[vec![key; 100_000]], Some(&[key]), 1);
            let appended = log.append(&bytes, log.log_end_offset(), EPOCH, None).await;
            if appended.is_err() {
                break;
            }
        }
        assert!(rig.shard.is_disk_full().await);
        log.roll_for_compaction();
        // The roll must reach the journal before the checkpoint.
        sleep(Duration::from_secs(2)).await;
        rig.shard.checkpoint_now().await.unwrap();
        let compacted = rig.shard.compact_next(|_| Some(log.log_end_offset())).await;
        assert!(compacted.unwrap());
        assert_eq!(log.size_bytes() / 100_000, 10);
        sleep(Duration::from_secs(5)).await;
        assert!(!rig.shard.is_disk_full().await);
    });
}

async fn start_shard(disk: Storage, journal: JournalOptions) -> Result<ShardLog, LogError> {
    let recovered = recover(&disk, &Default::default()).await.unwrap();
    let mut options = small_options();
    options.journal = journal;
    let pool = BufferPool::new(1 << 20);
    ShardLog::start_alone(disk, pool, options, ShardId::new(0), recovered.generation).await
}

/// Journal files are allocated at startup. Those that fit are used, even if the disk fills up
/// during zero-filling.
#[test]
fn a_journal_works_with_the_files_that_fit() {
    for (megabytes, expected) in [(8, Ok(4)), (3, Ok(3)), (2, Ok(2)), (1, Err(()))] {
        let mut simulator = Simulator::new(megabytes);
        let (sim_disk, disk) = (simulator.disk(), storage(&simulator));
        sim_disk.set_capacity(Some((megabytes << 20) + (600 << 10)));
        simulator.run(async {
            let journal = JournalOptions {
                files: 4,
                ..small_options().journal
            };
            let started = start_shard(disk, journal).await;
            sim_disk.leave_room(Some(0));
            sleep(Duration::from_secs(5)).await;
            let files = sim_disk.files();
            let files = files.iter().filter(|(path, len)| {
                matches!(ShardFile::of(path), Some((_, ShardFile::Journal(..4)))) && *len == 1 << 20
            });
            match (started, expected) {
                (Ok(shard), Ok(expected)) => {
                    assert_eq!(files.count(), expected);
                    assert_eq!(shard.failure(), None);
                }
                (Err(error), Err(())) => {
                    let error = error.to_string();
                    assert!(error.contains("journal.file.bytes=1048576"), "{error}");
                }
                (Ok(_), Err(())) => panic!("{megabytes} MiB are too little"),
                (Err(error), Ok(_)) => panic!("{megabytes} MiB: {error}"),
            }
        });
    }
}

/// A broker is killed on a full disk that copies on write. Its segments have most of what the
/// journal has, which is more than the reserve could hold a second time.
#[test]
fn a_replay_needs_no_space_for_blocks_that_the_segments_have() {
    let mut simulator = Simulator::new(1);
    let (sim_disk, disk) = (simulator.disk(), storage(&simulator));
    let mut options = small_options();
    (options.journal.file_bytes, options.journal.checkpoint_bytes) = (8 << 20, 64 << 20);
    simulator.run(async {
        let rig = start(disk.clone(), options, &[LogConfig::default()]).await;
        let (log, bytes) = (&rig.logs[&0], batch(&[vec![1; 10_000]], 1));
        for offset in 0..300 {
            log.append(&bytes, Offset::new(offset), EPOCH, None)
                .await
                .unwrap();
            synced(log).await;
        }
        sleep(Duration::from_secs(5)).await;
        assert_eq!(rig.shard.stats().checkpoints, 0);
    });
    simulator.kill();
    sim_disk.reflink_all();
    sim_disk.leave_room(Some(256 << 10));
    let recovered = simulator.run(recover(&disk, &known(1))).unwrap();
    assert_eq!(recovered.partitions[&partition(0)].next_offset.get(), 300);
}
