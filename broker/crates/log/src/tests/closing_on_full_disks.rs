//! Clean shutdown at any time, on a disk that is full, fills up or regains space.
//!
//! Scenario: a background checkpoint waits for space, gets it during shutdown, and runs after the
//! final checkpoint. The logs are closed, so it covers the whole journal but lists no partition,
//! and the next startup trusts it.

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{Durability, Offset};
use corelog_runtime::sim::{Fault as DiskFault, Operation, SimulatedDisk};
use corelog_runtime::testing::seeds;
use corelog_runtime::{BLOCK, Simulator, Task, sleep, spawn};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::canary::{Canary, is_planted};
use crate::testing::model::{Fault, Model};
use crate::testing::rig::{EPOCH, Rig, batch, small_options, start, start_any, storage, synced};
use crate::testing::workload::{
    Plan, Stop, acknowledge, check_all, new_models, plan, start_checked, try_append_one,
};
use crate::{AppendError, LogConfig, PartitionLog, ShardLog};

const SEEDS: u64 = 30;
/// The shutdown timeout of an operator or a container runtime.
const LONGEST_STOP: Duration = Duration::from_secs(10);

#[test]
fn a_clean_stop_loses_nothing_whatever_space_the_disk_has() {
    for seed in seeds(SEEDS) {
        run_seed(seed).unwrap_or_else(|fault| panic!("{fault}"));
    }
}

#[test]
fn a_checkpoint_behind_the_last_one_is_caught() {
    let is_lost = |fault: &Fault| matches!(fault, Fault::Lost(_) | Fault::Suspect(_));
    Canary::CheckpointAfterFinal.assert_is_caught(10 * SEEDS, run_seed, is_lost);
}

/// The next segment's file is created but cannot be allocated, and the previous segment grows past
/// its base offset. Loading that file at startup would hide all later records.
#[test]
fn a_file_that_got_no_space_does_not_pass_for_a_closed_segment() {
    for has_bytes in [false, true] {
        let mut simulator = Simulator::new(1);
        let (disk, sim_disk) = (storage(&simulator), simulator.disk());
        let unused = Path::new("data/topic-0/00000000000000000001.log");
        let configs = [LogConfig {
            segment_bytes: 100 << 10,
            ..LogConfig::default()
        }];
        let mut model = Model::default();
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            let log = &rig.logs[&0];
            let mut append = async |length: usize| {
                let value = vec![7; length];
                let bytes = batch(std::slice::from_ref(&value), 1);
                let appended = log.append(&bytes, log.log_end_offset(), EPOCH, None).await;
                appended.map(|_| model.send([value]))
            };
            append(60_001).await.unwrap();
            sim_disk.set_fault_hook(|operation, _| {
                (operation == Operation::Allocate).then_some(DiskFault::NoSpace)
            });
            let rejected = append(60_002).await;
            assert!(matches!(rejected, Err(AppendError::DiskFull { .. })));
            sim_disk.clear_faults();
            if has_bytes {
                // A file system may have given a part of what was asked for.
                sim_disk.put(unused, &[0; 2 * BLOCK]).unwrap();
            }
            for length in [103, 104, 60_005] {
                append(length).await.unwrap();
            }
            rig.shard.close().await.unwrap();
            model.acknowledged = model.sent.len();
            let again = start(disk.clone(), small_options(), &configs).await;
            let context = format!("a file with bytes: {has_bytes}");
            model.check(&again.logs[&0], &context).await.unwrap();
            assert_eq!(sim_disk.contents(unused), None);
        });
    }
}

/// A crash left an empty segment file whose directory entry was never fsynced.
#[test]
fn the_name_of_a_file_that_was_found_empty_is_made_durable() {
    for seed in 0..20 {
        let mut simulator = Simulator::new(seed);
        let (disk, sim_disk) = (storage(&simulator), simulator.disk());
        let configs = [LogConfig::default()];
        let append = async |rig: &Rig| {
            let log = &rig.logs[&0];
            let bytes = batch(&[b"kept".to_vec()], 1);
            let appended = log.append(&bytes, log.log_end_offset(), EPOCH, None).await;
            synced(log).await;
            appended.is_ok()
        };
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            sim_disk.set_fault_hook(|operation, _| {
                (operation == Operation::Allocate).then_some(DiskFault::NoSpace)
            });
            assert!(!append(&rig).await, "there is no room");
            sim_disk.clear_faults();
        });
        simulator.kill();
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            assert!(append(&rig).await);
        });
        simulator.crash();
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            assert_eq!(rig.logs[&0].log_end_offset().get(), 1, "seed {seed}");
        });
    }
}

fn run_seed(seed: u64) -> Result<(), Fault> {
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
        let mut disk_filler = None;
        simulator.run(async {
            disk_filler = Some(spawn(vary_free_space(sim_disk.clone(), random.random())));
        });
        let life = Duration::from_millis(random.random_range(1..200));
        simulator.run_until(life, pending::<()>());

        let is_cut_short = random.random_range(0..4) == 0;
        let stop = match is_cut_short {
            true => Duration::from_micros(random.random_range(1..50_000)),
            false => LONGEST_STOP,
        };
        let closed = simulator.run_until(stop, load.close(&models));
        assert!(closed.is_some() || is_cut_short, "{context}: it hangs");
        simulator.run(async { drop(disk_filler) });
        if closed.is_some() {
            let left = (sim_disk.files(), sim_disk.counters());
            simulator.run_until(LONGEST_STOP, pending::<()>());
            let is_same = left == (sim_disk.files(), sim_disk.counters());
            let is_expected = is_planted(Canary::CheckpointAfterFinal);
            assert!(is_same || is_expected, "{context}: written after the close");
        }
        if random.random() {
            simulator.crash();
        } else {
            simulator.kill();
        }
        sim_disk.set_capacity(None); // a start needs some room
    }
    simulator.run(async {
        let rig = start_any(disk.clone(), plan.options.clone(), &plan.configs).await;
        check_all(&rig, &models, &format!("seed {seed}, at the end")).await
    })
}

/// Appends and whatever else changes the logs of a shard, until it is closed.
pub(super) struct Load {
    shard: ShardLog,
    is_over: Rc<Cell<bool>>,
    tasks: Vec<Task<()>>,
}

impl Load {
    pub(super) async fn start(
        rig: Rig,
        plan: &Plan,
        models: &[Rc<RefCell<Model>>],
        sim_disk: &SimulatedDisk,
        seed: u64,
    ) -> Load {
        // Wait until the journal files are allocated.
        let journal = &plan.options.journal;
        let prepared = || {
            let files = sim_disk.files().into_iter();
            let whole = files.filter(|(path, length)| {
                path.extension().is_some_and(|it| it == "journal") && *length == journal.file_bytes
            });
            whole.count()
        };
        while prepared() < journal.files {
            sleep(Duration::from_millis(1)).await;
        }
        let is_over = Rc::new(Cell::new(false));
        let mut tasks = Vec::new();
        for (&index, log) in &rig.logs {
            let (log, model) = (log.clone(), models[index].clone());
            spawn(acknowledge(log.clone(), model.clone(), Durability::Sync)).detach();
            let random = StdRng::seed_from_u64(seed ^ index as u64);
            let shares = (plan.large_percent, plan.rearranging_percent);
            let is_over = is_over.clone();
            tasks.push(spawn(append_until(is_over, log, model, random, shares)));
        }
        spawn(ask_for_checkpoints(rig.shard.clone(), seed)).detach();
        let (shard, over) = (rig.shard.clone(), is_over.clone());
        let logs: Vec<_> = rig.logs.into_values().collect();
        tasks.push(spawn(async move {
            while !over.get() {
                let readable = |id| {
                    let log = logs.iter().find(|log| log.id() == id)?;
                    Some(log.end_offset_at(Durability::Sync))
                };
                // Compaction fails once the logs have stopped.
                let _compacted = shard.compact_next(readable).await;
                sleep(Duration::from_millis(3)).await;
            }
        }));
        Load {
            shard: rig.shard,
            is_over,
            tasks,
        }
    }

    /// Ends the appends, then the log. A stop that left a checkpoint has kept everything.
    pub(super) async fn close(self, models: &[Rc<RefCell<Model>>]) {
        self.is_over.set(true);
        self.shard.begin_close();
        for task in self.tasks {
            task.await;
        }
        self.shard.close().await.unwrap();
        if self.shard.failure().is_none() {
            for model in models {
                let mut model = model.borrow_mut();
                model.acknowledged = model.sent.len();
            }
        }
    }
}

/// As housekeeping does, and at any moment of the stop too.
async fn ask_for_checkpoints(shard: ShardLog, seed: u64) {
    let mut random = StdRng::seed_from_u64(!seed);
    while shard.checkpoint_now().await.is_ok() {
        sleep(Duration::from_millis(random.random_range(1..100))).await;
    }
}

async fn append_until(
    is_over: Rc<Cell<bool>>,
    log: Rc<PartitionLog>,
    model: Rc<RefCell<Model>>,
    mut random: StdRng,
    (large_percent, rearranging_percent): (u32, u32),
) {
    while !is_over.get() {
        if random.random_range(0..100) >= rearranging_percent {
            match try_append_one(&log, &model, &mut random, large_percent).await {
                Ok(()) => {}
                Err(AppendError::DiskFull { .. } | AppendError::Stopped(_)) => {
                    sleep(Duration::from_millis(5)).await;
                }
                Err(error) => panic!("{error}"),
            }
        } else if random.random() {
            log.roll_idle();
        } else {
            let (start, end) = (log.log_start_offset().get(), log.log_end_offset().get());
            let to = random.random_range(start..=end);
            model.borrow_mut().requested_log_start = usize::try_from(to).unwrap();
            if log.advance_log_start(Offset::new(to)).await.is_ok() {
                model.borrow_mut().log_start = usize::try_from(to).unwrap();
            }
        }
        if random.random_range(0..4) == 0 {
            sleep(Duration::from_micros(random.random_range(1..3000))).await;
        }
    }
}

/// Repeatedly fills and frees the disk.
async fn vary_free_space(sim_disk: SimulatedDisk, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    loop {
        let files = sim_disk.files().into_iter();
        let used: u64 = files
            .map(|(_, length)| length.next_multiple_of(BLOCK as u64))
            .sum();
        sim_disk.set_capacity(match random.random_range(0..3) {
            0 => None,
            1 => Some(used),
            _ => Some(used + random.random_range(0..400_000)),
        });
        let longest = *[10, 100, 3_000].get(random.random_range(0..3)).unwrap();
        sleep(Duration::from_millis(random.random_range(1..longest))).await;
    }
}
