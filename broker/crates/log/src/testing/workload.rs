//! A seeded concurrent workload of appends, reads, log start moves, truncations and compactions on
//! several partitions.

use std::cell::{Cell, RefCell};
use std::io::ErrorKind;
use std::rc::Rc;
use std::time::Duration;

use bytes::BufMut;
use corelog_protocol::record::{BatchView, split_batches};
use corelog_protocol::{Durability, Offset};
use corelog_runtime::{SimulatedDisk, Storage, is_full, sleep, spawn};
use futures_util::future::select_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::model::{Fault, Model};
use super::rig::{EPOCH, Rig, keyed_batch, pools, small_options, start_if_recovered, synced};
use crate::segments::base_offset_of;
use crate::segments::checksums::{Checksums, EXTENSION};
use crate::{
    AppendError, CompactionConfig, LogConfig, LogOptions, PartitionLog, RecoveryError, ShardLog,
};

/// How the machine stops at the end of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    PowerCut,
    Kill,
}

impl Stop {
    /// The durability that records need to survive this stop, regardless of the topic's setting.
    fn survived_by(self) -> Durability {
        match self {
            Stop::PowerCut => Durability::Sync,
            Stop::Kill => Durability::Written,
        }
    }
}

/// The parameters derived from a seed.
pub struct Plan {
    pub(super) stop: Stop,
    pub configs: Vec<LogConfig>,
    pub options: LogOptions,
    pub rounds: usize,
    /// The shards of the next start.
    pub shards: u16,
    /// Chance, in percent, that an append is large enough to bypass the journal.
    pub large_percent: u32,
    /// Chance, in percent, that a segment is closed, the log start moved or the end truncated
    /// instead of an append.
    pub(crate) rearranging_percent: u32,
    /// The disk to fill intermittently, if any. It may be full when the machine stops.
    pub(crate) filled: Option<SimulatedDisk>,
}

impl Plan {
    /// Lets the next start have another number of shards, or the same.
    pub fn draw_shards(&mut self, random: &mut StdRng) {
        self.shards = *pick(random, &[1, 2, 2, 3]);
    }
}

pub fn new_models(plan: &Plan) -> Vec<Rc<RefCell<Model>>> {
    let model = |config: &LogConfig| Model {
        keys: config.compaction.as_ref().map(|_| Vec::new()),
        ..Model::default()
    };
    let models = plan.configs.iter().map(model);
    models.map(|model| Rc::new(RefCell::new(model))).collect()
}

pub fn plan(random: &mut StdRng, stop: Stop) -> Plan {
    let partitions = random.random_range(1..6);
    let configs = (0..partitions).map(|_| log_config(random)).collect();
    let mut options = small_options();
    options.journal.checkpoint_bytes = 1 << random.random_range(18..22);
    options.write_out_bytes = 1 << random.random_range(13..18);
    options.compaction.map_bytes = 24 * random.random_range(4..400);
    Plan {
        stop,
        configs,
        options,
        rounds: random.random_range(1..5),
        large_percent: random.random_range(0..25),
        rearranging_percent: *pick(random, &[0, 5, 30]),
        shards: 1,
        filled: None,
    }
}

fn log_config(random: &mut StdRng) -> LogConfig {
    use Durability::{Memory, Sync, Written};
    let is_compacted = random.random_range(0..4) == 0;
    LogConfig {
        durability: *pick(random, &[Sync, Sync, Written, Memory]),
        segment_bytes: match is_compacted {
            true => 40 << 10,
            false => *pick(random, &[512 << 10, 600 << 10, 4 << 20]),
        },
        segment_age: Duration::from_millis(*pick(random, &[20, 3_600_000])),
        file_delete_delay: Duration::from_millis(*pick(random, &[0, 10, 60_000])),
        flush_interval: *pick(random, &[None, Some(Duration::from_millis(5))]),
        flush_bytes: *pick(random, &[None, Some(50_000)]),
        compaction: is_compacted.then(|| CompactionConfig {
            min_dirty_ratio: 0.1,
            ..CompactionConfig::default()
        }),
        ..LogConfig::default()
    }
}

pub(crate) fn pick<'a, T>(random: &mut StdRng, choices: &'a [T]) -> &'a T {
    &choices[random.random_range(0..choices.len())]
}

/// Runs recovery, and checks that nothing is missing or suspect.
pub(crate) async fn start_checked(
    disk: &Storage,
    plan: &Plan,
    models: &[Rc<RefCell<Model>>],
    context: &str,
) -> Result<Rig, Fault> {
    let rig = start_planned(disk, plan).await;
    check_all(&rig, models, context).await?;
    Ok(rig)
}

/// Recovers the disk. Recovery may fail only if a power loss undid a segment's allocation and the
/// space is now taken; freeing space must then restore everything.
async fn start_planned(disk: &Storage, plan: &Plan) -> Rig {
    let start = || {
        let pools = pools(plan.shards);
        start_if_recovered(disk.clone(), plan.options.clone(), &plan.configs, pools)
    };
    match (start().await, &plan.filled) {
        (Err(RecoveryError::Io { path, source, .. }), Some(sim_disk))
            if plan.stop == Stop::PowerCut && path.starts_with("data") && is_full(&source) =>
        {
            sim_disk.leave_room(None);
            sim_disk.leave_files(None);
            start().await.unwrap()
        }
        (started, _) => started.unwrap(),
    }
}

/// Checks that no partition is suspect and that every log matches its model.
pub async fn check_all(
    rig: &Rig,
    models: &[Rc<RefCell<Model>>],
    context: &str,
) -> Result<(), Fault> {
    check_served(rig, models, context).await?;
    check_checksums(rig, context).await?;
    match rig.suspects.first_key_value() {
        None => Ok(()),
        Some((index, reason)) => Err(Fault::Suspect(format!(
            "{context}, partition {index}: {reason}"
        ))),
    }
}

thread_local! {
    /// The number of checksum files that [`check_all`] has verified on this thread.
    pub static CHECKSUMS_CHECKED: Cell<u64> = const { Cell::new(0) };
}

/// Verifies closed segments against their checksum files.
async fn check_checksums(rig: &Rig, context: &str) -> Result<(), Fault> {
    for (index, log) in &rig.logs {
        let storage = &log.resources.storage;
        for entry in storage.list(log.dir()).await.unwrap() {
            let path = log.dir().join(&entry.name);
            if path.extension().is_none_or(|it| it != EXTENSION) {
                continue;
            }
            let path = path.with_extension("log");
            let wrong = |problem: String| {
                let path = path.display();
                Fault::Wrong(format!("{context}, partition {index}, {path}: {problem}"))
            };
            let base = base_offset_of(path.file_name().unwrap().to_str().unwrap()).unwrap();
            let beside = path.with_extension(EXTENSION);
            let beside = match storage.read_file(&beside, 1 << 20).await {
                Err(error) if error.kind() == ErrorKind::NotFound => continue, // it is on its way out
                read => read.unwrap(),
            };
            let written = Checksums::decode(&beside, base).map_err(wrong)?;
            let segment = match storage.read_file(&path, 8 << 20).await {
                Err(error) if error.kind() == ErrorKind::NotFound => continue, // it is on its way out
                read => read.map_err(|error| wrong(error.to_string()))?,
            };
            let mut found = written.begin_same();
            let mut at = usize::try_from(written.covered_from()).unwrap();
            while let Ok((batch, _)) = BatchView::parse(&segment[at..]) {
                at += batch.size_in_bytes();
                found.observe(at as u64, batch.bytes());
            }
            if let Some((from, to)) = written.first_difference(&found) {
                return Err(wrong(format!("bytes {from} to {to} are others")));
            }
            CHECKSUMS_CHECKED.set(CHECKSUMS_CHECKED.get() + 1);
        }
    }
    Ok(())
}

/// Checks every open log against its model.
pub(crate) async fn check_served(
    rig: &Rig,
    models: &[Rc<RefCell<Model>>],
    context: &str,
) -> Result<(), Fault> {
    for (&index, log) in &rig.logs {
        // Check a copy, because a power loss may interrupt the check.
        let mut checked = models[index].borrow().clone();
        checked
            .check(log, &format!("{context}, partition {index}"))
            .await?;
        models[index].replace(checked);
    }
    Ok(())
}

pub async fn round_of_appends(
    disk: &Storage,
    plan: &Plan,
    models: &[Rc<RefCell<Model>>],
    seed: u64,
    context: &str,
) -> Result<(), Fault> {
    let rig = start_checked(disk, plan, models, context).await?;
    Err(run_load(&rig, plan, models, seed, context).await)
}

/// Runs the workload on the open logs, of which there must be one, until a read is wrong.
pub(super) async fn run_load(
    rig: &Rig,
    plan: &Plan,
    models: &[Rc<RefCell<Model>>],
    seed: u64,
    context: &str,
) -> Fault {
    let (mut readers, mut appenders) = (Vec::new(), Vec::new());
    for (&index, log) in &rig.logs {
        let mut random = StdRng::seed_from_u64(seed ^ index as u64);
        let level = plan.stop.survived_by();
        let reader = read_for_ever(log.clone(), models[index].clone(), random.random(), level);
        readers.push(spawn(reader));
        let appender = append_for_ever(
            log.clone(),
            models[index].clone(),
            random,
            (plan.large_percent, plan.rearranging_percent),
        );
        appenders.push(spawn(appender));
        appenders.push(spawn(acknowledge(
            log.clone(),
            models[index].clone(),
            level,
        )));
    }
    for shard in rig.shards().cloned() {
        appenders.push(spawn(compact_for_ever(shard, plan.stop.survived_by())));
    }
    if let Some(disk) = &plan.filled {
        appenders.push(spawn(fill_for_ever(disk.clone(), seed)));
    }
    let (problem, ..) = select_all(readers).await;
    Fault::Wrong(format!("{context}: {problem}"))
}

/// Simulates another process that repeatedly uses up the disk's space or inodes, or nearly so, and
/// frees them.
async fn fill_for_ever(disk: SimulatedDisk, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut wait = async || sleep(Duration::from_millis(random.random_range(1..60))).await;
    let mut random = StdRng::seed_from_u64(!seed);
    loop {
        disk.leave_room(None);
        disk.leave_files(None);
        wait().await;
        match random.random_range(0..4) {
            0 => disk.leave_files(Some(random.random_range(0..4))),
            _ => disk.leave_room(Some(*pick(
                &mut random,
                &[0, 0, 10_000, 300_000, 3_000_000],
            ))),
        }
        wait().await;
    }
}

async fn append_for_ever(
    log: Rc<PartitionLog>,
    model: Rc<RefCell<Model>>,
    mut random: StdRng,
    (large_percent, rearranging_percent): (u32, u32),
) {
    loop {
        if random.random_range(0..100) < rearranging_percent {
            rearrange(&log, &model, &mut random).await;
        } else {
            append_one(&log, &model, &mut random, large_percent).await;
        }
        if random.random_range(0..4) == 0 {
            sleep(Duration::from_micros(random.random_range(1..3000))).await;
        }
    }
}

/// Compacts continuously, below the offset that has reached `level`.
async fn compact_for_ever(shard: ShardLog, level: Durability) {
    loop {
        let readable = |id| Some(shard.open_log(id)?.end_offset_at(level));
        shard.compact_next(readable).await.unwrap();
        sleep(Duration::from_millis(3)).await;
    }
}

/// Reads at random offsets, until a read differs from the model.
async fn read_for_ever(
    log: Rc<PartitionLog>,
    model: Rc<RefCell<Model>>,
    seed: u64,
    level: Durability,
) -> String {
    let mut random = StdRng::seed_from_u64(seed);
    loop {
        sleep(Duration::from_micros(random.random_range(1..5000))).await;
        let (start, end) = (log.log_start_offset(), log.end_offset_at(level));
        if start >= end {
            continue;
        }
        let from = Offset::new(random.random_range(start.get()..end.get()));
        let truncations = model.borrow().truncations;
        let read = log.read(from, end, random.random_range(1..200_000)).await;
        let model = model.borrow();
        if model.truncations != truncations
            || model.truncating_to.is_some()
            || log.log_start_offset() > from
        {
            continue; // it read what is no longer there
        }
        let bytes = match read {
            Ok(bytes) if bytes.is_empty() => {
                return format!("a read from {from} to {end} gives nothing");
            }
            Ok(bytes) => bytes.to_bytes(),
            Err(error) => return format!("a read from {from}: {error}"),
        };
        if let Err((at, problem)) = model.compare(usize::try_from(from.get()).unwrap(), &bytes) {
            return format!("a read from {from}: {at}: {problem}");
        }
    }
}

pub(crate) async fn rearrange(log: &PartitionLog, model: &RefCell<Model>, random: &mut StdRng) {
    let (start, end) = (log.log_start_offset().get(), log.log_end_offset().get());
    // Truncating a record that superseded a compacted one would leave its key without a value.
    let is_compacted = model.borrow().keys.is_some();
    match random.random_range(0..if is_compacted { 3 } else { 4 }) {
        0 => {
            log.roll_idle();
        }
        1 => {
            log.roll_if_due().await;
        }
        2 => {
            let to = random.random_range(start..=end);
            model.borrow_mut().requested_log_start = usize::try_from(to).unwrap();
            let moved = log.advance_log_start(Offset::new(to)).await.unwrap();
            assert_eq!(moved.get(), to);
            model.borrow_mut().log_start = usize::try_from(to).unwrap();
        }
        _ => {
            // Batches hold up to 20 records: where the truncation ends is known only afterwards.
            let to = random.random_range(start.max(end - 100)..=end);
            let Some(to) = batch_start(log, to).await else {
                return;
            };
            model.borrow_mut().truncating_to = Some(to);
            let cut = log.truncate(Offset::new(i64::try_from(to).unwrap()));
            assert_eq!(usize::try_from(cut.await.unwrap().get()).unwrap(), to);
            model.borrow_mut().cut(to);
        }
    }
}

/// The base offset of the batch that contains `offset`. `None` at the log end, or if the batch
/// starts below the log start offset.
async fn batch_start(log: &PartitionLog, offset: i64) -> Option<usize> {
    let end = log.log_end_offset();
    let read = log.read(Offset::new(offset), end, 1).await.unwrap();
    let bytes = read.to_bytes();
    let first = split_batches(&bytes).next()?.unwrap().base_offset();
    let is_held = first >= log.log_start_offset();
    is_held.then(|| usize::try_from(first.get()).unwrap())
}

async fn append_one(
    log: &PartitionLog,
    model: &RefCell<Model>,
    random: &mut StdRng,
    large_percent: u32,
) {
    match try_append_one(log, model, random, large_percent).await {
        Err(AppendError::DiskFull { .. }) => sleep(Duration::from_millis(5)).await,
        appended => appended.unwrap(),
    }
}

/// Appends one batch of the workload. An error leaves the log and the model unchanged.
pub(crate) async fn try_append_one(
    log: &PartitionLog,
    model: &RefCell<Model>,
    random: &mut StdRng,
    large_percent: u32,
) -> Result<(), AppendError> {
    let is_compacted = model.borrow().keys.is_some();
    let large = !is_compacted && random.random_range(0..100) < large_percent;
    let records = if large { 1 } else { random.random_range(1..20) };
    let values: Vec<Vec<u8>> = (0..records)
        .map(|_| {
            let length = if large {
                random.random_range(100_000..400_000)
            } else {
                random.random_range(0..1500)
            };
            let mut value = vec![random.random(); length];
            random.fill(&mut value[..length.min(64)]);
            value
        })
        .collect();
    let keys: Option<Vec<u8>> =
        is_compacted.then(|| values.iter().map(|_| random.random_range(0..20)).collect());
    let bytes = keyed_batch(&values, keys.as_deref(), 1);
    let sent_before = model.borrow().sent.len();
    {
        let mut model = model.borrow_mut();
        model.send(values);
        if let (Some(all), Some(new)) = (&mut model.keys, keys) {
            all.extend(new);
        }
    }
    // Large batches use an aligned reservation, a misaligned one, or none.
    let ahead = [Some(0), Some(0), Some(bytes.len()), None][bytes.len() % 4];
    let appended = match ahead.and_then(|ahead| log.reservation(ahead, bytes.len())) {
        Some(mut reservation) => {
            reservation.spare_capacity().put_slice(&bytes);
            log.append_reservation(reservation, EPOCH).await
        }
        None => log
            .append(&bytes, log.log_end_offset(), EPOCH, None)
            .await
            .map(drop),
    };
    if appended.is_err() {
        model.borrow_mut().truncate(sent_before);
    }
    appended
}

/// Appends to every log that is open, and waits until all of it is durable.
pub(crate) async fn append_durably(
    rig: &Rig,
    models: &[Rc<RefCell<Model>>],
    random: &mut StdRng,
    appends: usize,
) {
    for (&index, log) in &rig.logs {
        for _ in 0..appends {
            append_one(log, &models[index], random, 10).await;
        }
        log.reconfigure(LogConfig::default()); // whatever it was: now it is `sync`
        synced(log).await;
        let mut model = models[index].borrow_mut();
        model.acknowledged = model.sent.len();
    }
}

pub(crate) async fn acknowledge(
    log: Rc<PartitionLog>,
    model: Rc<RefCell<Model>>,
    level: Durability,
) {
    loop {
        log.changed().await;
        let end = usize::try_from(log.end_offset_at(level).get()).unwrap();
        let mut model = model.borrow_mut();
        model.acknowledged = model.acknowledged.max(end);
    }
}
