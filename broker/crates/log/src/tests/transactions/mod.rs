//! Repeated crashes during transactions, at every durability, with truncation, retention,
//! compaction and corrupted transaction indexes. A `read_committed` reader must get exactly the
//! committed records, and an outcome that it saw must not change.
//!
//! The canaries' scenarios: reading past an unsynced marker exposes a transaction that may still
//! abort. Losing an index at a checkpoint, or an open transaction in recovery, exposes aborted
//! records. Keeping an index for a compacted segment hides committed records once the marker is
//! gone.

mod history;
mod imported;
mod open;
mod txn_indexes;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use corelog_protocol::{Durability, Offset};
use corelog_runtime::testing::seeds;
use corelog_runtime::{SimulatedDisk, Simulator, Storage, sleep};
use futures_util::FutureExt;
use futures_util::future::select_all;
use history::{ABORT, COMMIT, History, Kind, Sent, check_reads, read_committed};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::canary::Canary;
use crate::testing::rig::{EPOCH, Rig, small_options, start, storage};
use crate::transactions::EXTENSION;
use crate::{CompactionConfig, LogConfig, PartitionLog, ShardLog};

const SEEDS: u64 = 200;

/// An operation that runs concurrently with appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Maintenance {
    Truncated,
    StartMoved,
    Compacted,
}

/// One partition, through all starts.
struct Partition {
    config: LogConfig,
    maintenance: Maintenance,
    history: RefCell<History>,
    /// A reader was shown transactions as decided whose markers lie below this.
    decided: Cell<i64>,
    /// Counts the beginnings and the ends of truncations.
    truncations: Cell<u64>,
}

impl Partition {
    fn new(random: &mut StdRng) -> Partition {
        use Durability::{Memory, Sync, Written};
        let fates = [
            Maintenance::Truncated,
            Maintenance::StartMoved,
            Maintenance::Compacted,
        ];
        let maintenance = *fates.choose(random).unwrap();
        let config = LogConfig {
            durability: *[Memory, Written, Sync].choose(random).unwrap(),
            segment_bytes: match maintenance {
                Maintenance::Compacted => 4 << 10,
                _ => 512 << 10,
            },
            segment_index_bytes: *[200, 1 << 20].choose(random).unwrap(),
            file_delete_delay: Duration::from_millis(10),
            compaction: (maintenance == Maintenance::Compacted).then(|| CompactionConfig {
                min_dirty_ratio: 0.01,
                delete_retention: Duration::ZERO,
                ..CompactionConfig::default()
            }),
            ..LogConfig::default()
        };
        Partition {
            config,
            maintenance,
            history: RefCell::default(),
            decided: Cell::new(0),
            truncations: Cell::new(0),
        }
    }

    /// Checks that the fsynced log is a prefix of the history.
    async fn check(&self, log: &PartitionLog) -> Result<(), String> {
        let (end, decided) = (log.log_end_offset().get(), self.decided.get());
        if end < decided {
            return Err(format!(
                "markers below {decided} were acted on, and the log ends at {end}"
            ));
        }
        self.history.borrow_mut().truncate(end);
        let history = self.history.borrow().clone();
        history.check_producers(log)?;
        check_reads(log, &history, 3000).await
    }

    /// The last stable offset.
    fn stable(&self, log: &PartitionLog) -> Offset {
        let readable = log.end_offset_at(self.config.durability);
        readable.min(log.first_unstable_offset().unwrap_or(readable))
    }

    async fn write(&self, log: &PartitionLog, shard: &ShardLog, mut random: StdRng) -> String {
        loop {
            match (random.random_range(0..100), self.maintenance) {
                (0..80, _) => self.append(log, &mut random).await,
                (80..92, _) => sleep(Duration::from_micros(random.random_range(1..5000))).await,
                (92..95, _) => shard.checkpoint_now().await.unwrap(),
                (95..98, _) => drop(log.roll_idle()),
                (_, Maintenance::StartMoved) => {
                    let to = random.random_range(0..=log.log_end_offset().get());
                    log.advance_log_start(Offset::new(to)).await.unwrap();
                }
                (_, Maintenance::Truncated) => {
                    if let Err(fault) = self.cut(log, &mut random).await {
                        return format!("after a cut: {fault}");
                    }
                }
                (_, Maintenance::Compacted) => {}
            }
        }
    }

    async fn append(&self, log: &PartitionLog, random: &mut StdRng) {
        let id = random.random_range(0..4);
        let producer = self.history.borrow().producer(id);
        let kinds: &[Kind] = match producer.open_since {
            None => &[
                Kind::Plain,
                Kind::Transactional,
                Kind::Transactional,
                Kind::Unsequenced,
            ],
            Some(_) => &[Kind::Transactional, Kind::Unsequenced, COMMIT, ABORT, ABORT],
        };
        let kind = *kinds.choose(random).unwrap();
        let epoch = match (kind, random.random_range(0..10)) {
            (Kind::Marker(_), 0) => i16::MAX,
            (Kind::Marker(_), 1..5) => producer.epoch + 1,
            _ => producer.epoch,
        };
        let sent = Sent {
            id,
            epoch,
            kind,
            key: random.random_range(0..60),
        };
        let is_large = self.maintenance != Maintenance::Compacted && random.random_bool(0.02);
        let value_bytes = if is_large {
            140_000
        } else {
            random.random_range(1..200)
        };
        let batch = self.history.borrow_mut().send(sent, value_bytes);
        let appended = log.append(&batch, log.log_end_offset(), EPOCH, None);
        appended.await.unwrap();
    }

    async fn cut(&self, log: &PartitionLog, random: &mut StdRng) -> Result<(), String> {
        let end = log.log_end_offset().get();
        let to = random.random_range((end - 40).max(0)..=end);
        self.truncations.set(self.truncations.get() + 1);
        self.decided.set(self.decided.get().min(to));
        log.flush().await.unwrap();
        log.truncate(Offset::new(to)).await.unwrap();
        self.check(log).await?;
        self.truncations.set(self.truncations.get() + 1);
        Ok(())
    }

    async fn read(&self, log: &PartitionLog, mut random: StdRng) -> String {
        loop {
            sleep(Duration::from_micros(random.random_range(1..1000))).await;
            let (start, stable) = (log.log_start_offset().get(), self.stable(log).get());
            let truncations = self.truncations.get();
            if start >= stable || !truncations.is_multiple_of(2) {
                continue;
            }
            let decided = self.history.borrow().decided_with(stable);
            self.decided.set(self.decided.get().max(decided));
            let from = random.random_range(start..stable);
            let seen = read_committed(log, from, stable, random.random_range(1..8000)).await;
            if self.truncations.get() != truncations || log.log_start_offset().get() > from {
                continue; // it read what is no longer there
            }
            let checked = seen.map_err(|error| error.to_string()).and_then(|seen| {
                let history = self.history.borrow();
                history.check_seen(from, &seen, self.maintenance == Maintenance::Compacted)
            });
            if let Err(fault) = checked {
                return format!(
                    "a read from {from} of a log that is {:?}: {fault}",
                    self.maintenance
                );
            }
        }
    }
}

async fn start_checked(disk: &Storage, partitions: &[Partition]) -> Result<Rig, String> {
    let configs: Vec<_> = partitions.iter().map(|it| it.config.clone()).collect();
    let rig = start(disk.clone(), small_options(), &configs).await;
    for (partition, log) in partitions.iter().zip(rig.logs.values()) {
        partition.truncations.set(0); // the machine may have stopped during one
        partition.check(log).await?;
    }
    Ok(rig)
}

/// Starts, checks, and works until the machine stops or something is wrong.
async fn round(disk: &Storage, partitions: &[Partition], mut random: StdRng) -> String {
    let rig = match start_checked(disk, partitions).await {
        Ok(rig) => rig,
        Err(fault) => return format!("after a start: {fault}"),
    };
    let logs = || partitions.iter().zip(rig.logs.values());
    let compact = async {
        loop {
            let readable = |id| {
                let (partition, log) = logs().find(|(_, log)| log.id() == id)?;
                Some(partition.stable(log))
            };
            rig.shard.compact_next(readable).await.unwrap();
            sleep(Duration::from_millis(2)).await;
        }
    };
    let mut tasks = vec![compact.boxed_local()];
    for (partition, log) in logs() {
        let mut seeded = || StdRng::seed_from_u64(random.random());
        tasks.push(partition.write(log, &rig.shard, seeded()).boxed_local());
        tasks.push(partition.read(log, seeded()).boxed_local());
    }
    select_all(tasks).await.0
}

/// Empties, lengthens or damages some of the lists.
fn corrupt_txn_indexes(disk: &SimulatedDisk, random: &mut StdRng) {
    for (path, length) in disk.files() {
        if length == 0 || path.extension().is_none_or(|it| it != EXTENSION) {
            continue;
        }
        match random.random_range(0..8) {
            0 => disk.put(&path, &[]).unwrap(),
            1 => disk.put(&path, &vec![0; length as usize + 34]).unwrap(),
            2 | 3 => disk
                .flip_bit(&path, random.random_range(0..length), 0)
                .unwrap(),
            _ => {}
        }
    }
}

fn run_seed(seed: u64) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut simulator = Simulator::new(seed);
    let disk = storage(&simulator);
    let count = random.random_range(1..3);
    let partitions: Vec<_> = (0..count).map(|_| Partition::new(&mut random)).collect();
    let corrupts_indexes = random.random_bool(0.3);
    for number in 0..random.random_range(2..5) {
        let duration = Duration::from_millis(random.random_range(1..300));
        let round = round(&disk, &partitions, StdRng::seed_from_u64(random.random()));
        if let Some(fault) = simulator.run_until(duration, round) {
            return Err(format!("seed {seed}, round {number}: {fault}"));
        }
        match random.random_bool(0.7) {
            true => simulator.crash(),
            false => simulator.kill(),
        }
        if corrupts_indexes {
            corrupt_txn_indexes(&simulator.disk(), &mut random);
        }
    }
    let checked = simulator.run(async {
        let rig = start_checked(&disk, &partitions).await?;
        rig.shard.close().await.unwrap();
        start_checked(&disk, &partitions).await.map(drop)
    });
    checked.map_err(|fault| format!("seed {seed}, at the end: {fault}"))
}

#[test]
fn readers_get_what_is_committed_whenever_the_machine_stops() {
    for seed in seeds(SEEDS / 10) {
        run_seed(seed).unwrap_or_else(|fault| panic!("{fault}"));
    }
}

#[test]
fn a_log_that_is_stable_past_an_unflushed_marker_is_caught() {
    assert_is_caught(Canary::StablePastUnflushedMarker, "were acted on");
}

#[test]
fn a_checkpoint_that_loses_a_txn_index_is_caught() {
    assert_is_caught(Canary::TxnIndexLostAtCheckpoint, "is not committed");
}

#[test]
fn a_start_that_loses_an_open_transaction_is_caught() {
    assert_is_caught(Canary::OpenTransactionLostAtReplay, "after a start");
}

#[test]
fn a_compacted_segment_with_an_old_txn_index_is_caught() {
    assert_is_caught(Canary::StaleTxnIndexKept, "is committed, and is not read");
}

/// Some seed shows this fault with the planted bug, and none without it.
fn assert_is_caught(canary: Canary, fault: &str) {
    canary.assert_is_caught(SEEDS, run_seed, |it| it.contains(fault));
}

/// Appends batches of these producers, all of epoch 0.
async fn append_all(log: &PartitionLog, history: &mut History, batches: &[(i64, Kind)]) {
    for &(id, kind) in batches {
        let sent = Sent {
            id,
            epoch: 0,
            kind,
            key: 0,
        };
        let batch = history.send(sent, 10);
        let appended = log.append(&batch, log.log_end_offset(), EPOCH, None);
        appended.await.unwrap();
    }
}
