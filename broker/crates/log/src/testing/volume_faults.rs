//! A seeded scenario of what happens to a volume between two runs: reads fail for a while, the
//! folder is moved by a program that does not fsync, or a snapshot is copied back without a remount.
//!
//! A round begins with a start on a healthy disk, which must serve every acknowledged record. The
//! logs take appends until a kill, a power cut or a clean shutdown, and then the faults follow.
//! Records count from `written` on in a round that only kills, and otherwise from `sync` on.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::sim::{CopyTool, DirectorySnapshot, Operation, ReadFault};
use corelog_runtime::testing::seeds;
use corelog_runtime::{SimulatedDisk, Simulator, Storage, sleep, timeout};
use futures_util::future::join;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::model::{Fault, Model};
use super::rig::{Rig, known, pools, recover_on, try_open_recovered};
use super::workload::{
    Plan, Stop, append_durably, check_all, check_served, new_models, pick, plan, run_load,
};

/// Few starts take more steps.
const STEPS_OF_A_START: u64 = 500;
const MAX_LOAD_MICROS: u64 = 50_000;
/// Every read, open and listing of the simulated disk ends within this time.
const SLOWEST_READ: Duration = Duration::from_millis(5);

/// The faults that a run mixes with kills and power cuts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mix {
    ReadErrors,
    UnsyncedCopies,
    Snapshots,
    All,
}

impl Mix {
    fn of(seed: u64) -> Mix {
        match seed % 5 {
            0 => Mix::ReadErrors,
            1 => Mix::UnsyncedCopies,
            2 => Mix::Snapshots,
            _ => Mix::All,
        }
    }

    fn has(self, faults: Mix) -> bool {
        self == faults || self == Mix::All
    }
}

/// Stops at the first seed that fails, unless `CORELOG_TEST_KEEP_GOING` is set.
#[inline]
pub fn run_seeds(usual: u64) {
    let keeps_going = std::env::var_os("CORELOG_TEST_KEEP_GOING").is_some();
    let mut failed = Vec::new();
    for seed in seeds(usual) {
        let mix = Mix::of(seed);
        let mut simulator = Simulator::new(seed);
        let mut scenario = Scenario::new(&simulator, mix);
        let problem = match catch_unwind(AssertUnwindSafe(|| scenario.run(&mut simulator))) {
            Ok(Ok(())) => continue,
            Ok(Err(fault)) => fault.to_string(),
            Err(_) => "a panic".to_owned(),
        };
        let history = scenario.history.borrow().join("\n  ");
        let report = format!("seed {seed}, {mix:?}: {problem}\n  {history}");
        assert!(keeps_going, "{report}");
        println!("{report}");
        failed.push(seed);
    }
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

#[inline]
pub fn run_seed(seed: u64, mix: Mix) -> Result<(), Fault> {
    let mut simulator = Simulator::new(seed);
    Scenario::new(&simulator, mix).run(&mut simulator)
}

struct Scenario {
    mix: Mix,
    disk: SimulatedDisk,
    random: StdRng,
    plan: Plan,
    models: Vec<Rc<RefCell<Model>>>,
    /// The latest snapshot of the volume.
    snapshot: Option<Backup>,
    /// The source of a copy that neither the operator nor a complete start has fsynced. Nothing
    /// protects that copy from a power cut, after which the operator makes it again.
    unsynced: Option<Backup>,
    /// What has happened, for the report of a failure.
    history: Rc<RefCell<Vec<String>>>,
}

/// A folder, and the records that it must hold.
#[derive(Clone)]
struct Backup {
    folder: DirectorySnapshot,
    models: Vec<Model>,
}

impl Scenario {
    #[inline]
    fn new(simulator: &Simulator, mix: Mix) -> Scenario {
        let mut random = StdRng::seed_from_u64(simulator.seed());
        let plan = plan(&mut random, Stop::PowerCut);
        Scenario {
            mix,
            disk: simulator.disk(),
            random,
            models: new_models(&plan),
            plan,
            snapshot: None,
            unsynced: None,
            history: Rc::default(),
        }
    }

    #[inline]
    fn run(&mut self, simulator: &mut Simulator) -> Result<(), Fault> {
        self.disk.set_flushes_as_one(self.random.random());
        self.disk.set_syncs_together(self.random.random());
        if simulator.seed().is_multiple_of(3) {
            self.disk.delay_cached_writes(10, Duration::from_millis(5));
        }
        for _ in 0..self.plan.rounds.max(2) {
            self.plan.stop = *pick(
                &mut self.random,
                &[Stop::PowerCut, Stop::PowerCut, Stop::Kill],
            );
            simulator.run(async {
                let rig = self.start_healthy().await?;
                self.work(&rig).await
            })?;
            self.stop(simulator);
            for _ in 0..self.random.random_range(1..4) {
                self.inject_fault(simulator)?;
            }
        }
        simulator.run(async { self.start_healthy().await.map(drop) })
    }

    #[inline]
    fn inject_fault(&mut self, simulator: &mut Simulator) -> Result<(), Fault> {
        let mut faults = vec![Mix::ReadErrors, Mix::UnsyncedCopies, Mix::Snapshots];
        faults.retain(|it| self.mix.has(*it));
        let fault = *pick(&mut self.random, &faults);
        match self.random.random_ratio(3, 4).then_some(fault) {
            Some(Mix::ReadErrors) => {
                simulator.run(self.run_with_read_errors())?;
                self.stop(simulator);
            }
            Some(Mix::UnsyncedCopies) => {
                self.note("the folder is moved");
                let folder = self.disk.copy_folder(Path::new("")).unwrap();
                self.copy_back(self.backup(folder), CopyTool::Fresh);
            }
            Some(Mix::Snapshots) if self.snapshot.is_some() => {
                let tool = *pick(
                    &mut self.random,
                    &[CopyTool::Fresh, CopyTool::Changed, CopyTool::InPlace],
                );
                self.note(format!("the snapshot is copied back: {tool:?}"));
                self.copy_back(self.snapshot.clone().unwrap(), tool);
            }
            _ => self.interrupt_a_start(simulator),
        }
        Ok(())
    }

    /// Runs recovery, and opens the partitions that can be opened.
    async fn start(&mut self) -> Result<Rig, String> {
        self.plan.draw_shards(&mut self.random);
        let storage = Storage::simulated(self.disk.clone());
        let (options, configs) = (self.plan.options.clone(), &self.plan.configs);
        let topics = known(i32::try_from(configs.len()).unwrap());
        let recovered = recover_on(self.plan.shards, &storage, &topics).await;
        let recovered = recovered.map_err(|error| error.to_string())?;
        let opened = try_open_recovered(
            storage,
            options,
            configs,
            pools(self.plan.shards),
            recovered,
        );
        let (mut rig, errors) = opened.await.map_err(|error| error.to_string())?;
        for (index, error) in errors {
            rig.suspects.insert(index, error.to_string());
        }
        self.note(format!(
            "{}; not served: {:?}",
            rig.recovered.report, rig.suspects
        ));
        self.unsynced = None;
        Ok(rig)
    }

    async fn start_healthy(&mut self) -> Result<Rig, Fault> {
        self.note("a start on a healthy disk");
        let started = self.start().await;
        let rig = started.map_err(|error| Fault::Suspect(format!("the start fails: {error}")))?;
        check_all(&rig, &self.models, "on a healthy disk").await?;
        Ok(rig)
    }

    #[inline]
    fn interrupt_a_start(&mut self, simulator: &mut Simulator) {
        let steps = self.random.random_range(1..STEPS_OF_A_START);
        self.note(format!("a start of at most {steps} steps"));
        simulator.run_steps(steps, async { drop(self.start().await) });
        self.snapshot = self.take_snapshot().or(self.snapshot.take());
        self.stop(simulator);
    }

    /// This start may fail, or leave partitions unserved. Those that it serves must be complete.
    async fn run_with_read_errors(&mut self) -> Result<(), Fault> {
        self.note("a start with read errors");
        self.fail_reads();
        let started = self.start().await;
        if let Ok(rig) = &started {
            self.read_and_compact(rig).await?;
        }
        self.disk.clear_faults();
        sleep(SLOWEST_READ).await;
        match started {
            Err(error) => self.note(format!("the start fails: {error}")),
            Ok(rig) if rig.logs.is_empty() || rig.shards().any(|it| it.failure().is_some()) => {}
            Ok(rig) => {
                check_served(&rig, &self.models, "after read errors").await?;
                if self.random.random() {
                    self.work(&rig).await?;
                }
            }
        }
        Ok(())
    }

    /// Picks operations of one kind or of all, on one kind of file or on all. After a few of them,
    /// one fails, or several, or all the rest. Or one partition is unreadable from the beginning.
    #[inline]
    fn fail_reads(&mut self) {
        use Operation::{List, Open, Read};
        let random = &mut self.random;
        let fault = *pick(random, &[ReadFault::Device, ReadFault::Denied]);
        let (kind, name, most_spared) = *pick(
            random,
            &[
                (None, "", 200_u64),
                (None, "data/", 100),
                (Some(List), "", 30),
                (Some(List), "data/", 15),
                (Some(Open), ".log", 20),
                (Some(Read), ".log", 20),
                (Some(Read), "journal/", 12),
                (None, ".journal", 12),
                (None, "checkpoint", 10),
                (None, ".blocks", 3),
                (None, ".progress", 3),
                (None, "index", 4),
                (None, "topic-0/", 0),
                (Some(Read), "topic-0/", 0),
                (Some(Read), "topic-1/", 0),
            ],
        );
        let first = random.random_range(0..=most_spared) >> random.random_range(0..3_u32);
        let count = match most_spared {
            0 => u64::MAX,
            _ => *pick(random, &[1, 1, 4, u64::MAX]),
        };
        let failing = first..first.saturating_add(count);
        let (history, mut next) = (Rc::clone(&self.history), 0_u64);
        self.disk.fail_reads(move |operation, path| {
            if kind.is_some_and(|it| it != operation) || !path.to_string_lossy().contains(name) {
                return None;
            }
            let number = next;
            next += 1;
            if number == first {
                let path = path.display();
                let event =
                    format!("{fault:?} at {operation:?} of {path}: {failing:?} of {name:?}");
                history.borrow_mut().push(event);
            }
            failing.contains(&number).then_some(fault)
        });
    }

    /// Both may fail, but a read must not return other records, nor a compaction drop any.
    async fn read_and_compact(&mut self, rig: &Rig) -> Result<(), Fault> {
        for (&index, log) in &rig.logs {
            let (start, end) = (log.log_start_offset(), log.log_end_offset());
            if start == end {
                continue;
            }
            let from = self.random.random_range(start.get()..end.get());
            if let Ok(read) = log.read(Offset::new(from), end, 64 << 10).await {
                let model = self.models[index].borrow();
                let compared = model.compare(usize::try_from(from).unwrap(), &read.to_bytes());
                compared.map_err(|(at, problem)| {
                    Fault::Wrong(format!(
                        "during read errors, partition {index}: offset {at}: {problem}"
                    ))
                })?;
            }
        }
        for shard in rig.shards() {
            let end_of = |id| Some(shard.open_log(id)?.log_end_offset());
            if let Err(error) = shard.compact_next(end_of).await {
                self.note(format!("a compaction fails: {error}"));
            }
        }
        Ok(())
    }

    /// Runs the load, or appends and shuts down cleanly. A snapshot is taken at any moment of that.
    async fn work(&mut self, rig: &Rig) -> Result<(), Fault> {
        let micros = self.random.random_range(1..MAX_LOAD_MICROS);
        let snapshot_after = Duration::from_micros(self.random.random_range(0..micros));
        let (shuts_down, seed) = (self.random.random_ratio(1, 5), self.random.random::<u64>());
        let load = async {
            if shuts_down {
                append_durably(rig, &self.models, &mut StdRng::seed_from_u64(seed), 8).await;
                rig.close().await;
                self.note("appends, and a clean shutdown");
                return Ok(());
            }
            self.note(format!(
                "{micros} µs of appends that must survive a {:?}",
                self.plan.stop
            ));
            let load = run_load(rig, &self.plan, &self.models, seed, "under load");
            let ended = timeout(Duration::from_micros(micros), load).await;
            ended.map_or(Ok(()), Err)
        };
        let snapshot = async {
            sleep(snapshot_after).await;
            self.take_snapshot()
        };
        let (snapshot, ended) = join(snapshot, load).await;
        self.snapshot = snapshot.or(self.snapshot.take());
        ended
    }

    #[inline]
    fn stop(&mut self, simulator: &mut Simulator) {
        if self.plan.stop == Stop::Kill || self.random.random() {
            self.note("a kill");
            return simulator.kill();
        }
        self.note("a power cut");
        simulator.crash();
        if let Some(source) = self.unsynced.take() {
            self.note("the copy is made again");
            self.copy_back(source, CopyTool::Fresh);
        }
    }

    /// A snapshot equals a power cut, so none is taken while the records need not survive one.
    #[inline]
    fn take_snapshot(&self) -> Option<Backup> {
        let is_safe = self.plan.stop == Stop::PowerCut && self.unsynced.is_none();
        (is_safe && self.mix.has(Mix::Snapshots)).then(|| {
            self.note("a snapshot");
            self.backup(self.disk.volume_snapshot(Path::new("")).unwrap())
        })
    }

    #[inline]
    fn backup(&self, folder: DirectorySnapshot) -> Backup {
        let models = self.models.iter().map(|it| it.borrow().clone()).collect();
        Backup { folder, models }
    }

    #[inline]
    fn copy_back(&mut self, source: Backup, tool: CopyTool) {
        self.disk.copy_back(&source.folder, tool).unwrap();
        for (model, then) in self.models.iter().zip(&source.models) {
            model.replace(then.clone());
        }
        match self.mix.has(Mix::UnsyncedCopies) {
            true => self.unsynced = Some(source),
            false => self.disk.sync_file_system(),
        }
    }

    fn note(&self, event: impl Into<String>) {
        self.history.borrow_mut().push(event.into());
    }
}
