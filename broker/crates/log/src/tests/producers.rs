//! Repeated crashes while idempotent producers append, at every durability. The recovered producer
//! state must match the log exactly.
//!
//! The canaries' scenarios: checkpointing batches that are only in memory makes their retries look
//! like duplicates, which loses them. Ignoring replayed batches duplicates their retries. Only a
//! crash between an append and its fsync exposes either.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{
    Compression, Durability, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp,
};
use corelog_runtime::testing::seeds;
use corelog_runtime::{Simulator, Storage, sleep};
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::canary::Canary;
use crate::testing::rig::{EPOCH, Rig, partition, small_options, start, storage};
use crate::{LogConfig, LogOptions, PartitionLog, ShardLog};

const SEEDS: u64 = 150;
const PRODUCERS: i64 = 4;
const REMEMBERED: usize = 5;

/// A batch as the log took it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Taken {
    id: i64,
    epoch: i16,
    sequence: i32,
    records: i32,
    offset: i64,
}

impl Taken {
    fn end(&self) -> i64 {
        self.offset + i64::from(self.records)
    }

    fn encode(&self, value: &[u8]) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None, 1024);
        for _ in 0..self.records {
            builder
                .append(Timestamp::new(1), None, Some(value), &[])
                .unwrap();
        }
        builder.finish(Some(ProducerStamp {
            id: ProducerId::new(self.id),
            epoch: ProducerEpoch::new(self.epoch),
            base_sequence: Sequence::new(self.sequence),
            transactional: false,
        }))
    }
}

/// Each producer's epoch, and its last runs: sequence, offset, and offset after it.
type Remembered = BTreeMap<i64, (i16, Vec<(i32, i64, i64)>)>;

/// The batches sent to one partition that may be in its log.
#[derive(Default)]
struct History {
    batches: Vec<Taken>,
    /// The log was truncated, or may have been: of some producers it may remember fewer batches.
    was_truncated: bool,
}

impl History {
    /// The batch that a producer sends next.
    fn next(&self, random: &mut StdRng, offset: i64) -> Taken {
        let id = random.random_range(0..PRODUCERS);
        let last = self.batches.iter().rev().find(|batch| batch.id == id);
        let (epoch, sequence) = match last {
            None => (0, 0),
            Some(last) if random.random_bool(0.1) => (last.epoch + 1, 0),
            Some(last) => (last.epoch, last.sequence + last.records),
        };
        Taken {
            id,
            epoch,
            sequence,
            records: random.random_range(1..4),
            offset,
        }
    }

    /// The expected producer state at the log end.
    fn remembered(&self) -> Remembered {
        let mut remembered = Remembered::new();
        for batch in &self.batches {
            let (epoch, runs) = remembered.entry(batch.id).or_default();
            if *epoch != batch.epoch {
                runs.clear();
            }
            *epoch = batch.epoch;
            match runs.last_mut() {
                // Of an epoch the sequences continue anyway.
                Some((_, _, end)) if *end == batch.offset => *end = batch.end(),
                _ => runs.push((batch.sequence, batch.offset, batch.end())),
            }
            if runs.len() > REMEMBERED {
                runs.remove(0);
            }
        }
        remembered
    }

    /// Compares it with what the log remembers. What the log does not hold was never sent.
    fn check(&mut self, log: &PartitionLog, context: &str) -> Result<(), String> {
        let end = log.log_end_offset().get();
        let log_start = log.log_start_offset().get();
        self.batches.retain(|batch| batch.end() <= end);
        let found: Remembered = log.with_producers(|producers| {
            let producers = producers.iter().map(|producer| {
                let runs = producer.runs().iter().map(|run| {
                    let offset = run.base_offset.get();
                    (run.base_sequence.get(), offset, run.last_offset().get() + 1)
                });
                let id = producer.id().get();
                (id, (producer.epoch().get(), runs.collect()))
            });
            producers.collect()
        });
        let expected = self.remembered();
        let agrees = match self.was_truncated {
            false => found == expected,
            true => expected
                .iter()
                .all(|(id, (epoch, all))| match found.get(id) {
                    Some((found_epoch, runs)) => found_epoch == epoch && is_end_of(all, runs),
                    // Batches below the log start offset are not replayed.
                    None => all.iter().all(|(_, offset, _)| *offset < log_start),
                }),
        };
        let agrees = agrees && found.keys().all(|id| expected.contains_key(id));
        match agrees {
            true => Ok(()),
            false => Err(format!(
                "{context}: the log ends at {end} and remembers {found:?}; it holds {expected:?}"
            )),
        }
    }
}

/// Asks about each producer's last batches, and about their sequences with other bounds.
async fn check_recent_batches(
    log: &PartitionLog,
    history: &RefCell<History>,
) -> Result<(), String> {
    for id in 0..PRODUCERS {
        let mut batches = history.borrow().batches.clone();
        batches.retain(|it| it.id == id);
        let epoch = batches.last().map(|it| it.epoch);
        let newest_first = batches.iter().rev().filter(|it| Some(it.epoch) == epoch);
        let id = ProducerId::new(id);
        for (age, batch) in newest_first.take(REMEMBERED + 1).enumerate() {
            let (sequence, delta) = (Sequence::new(batch.sequence), batch.records - 1);
            let is_recent = async |sequence, delta| {
                delta >= 0
                    && log
                        .is_recent_batch(id, sequence, delta, |_| Ok::<_, crate::ReadError>(None))
                        .await
                        .unwrap()
            };
            // A truncation may leave fewer than five runs.
            let is_provable = batch.offset >= log.log_start_offset().get()
                && log
                    .with_producers(|all| all.get(id)?.find(sequence, delta))
                    .is_some();
            let is_right = match is_recent(sequence, delta).await {
                true => age < REMEMBERED,
                false => age == REMEMBERED || !is_provable,
            };
            if !is_right
                || is_recent(sequence, delta + 1).await
                || is_recent(sequence.advance(1), delta - 1).await
            {
                return Err(format!("wrong about {batch:?}, which {age} batches follow"));
            }
        }
    }
    Ok(())
}

#[test]
fn only_the_last_five_batches_are_recent_after_appends_truncations_and_crashes() {
    for seed in seeds(4) {
        let (mut simulator, mut random) = (Simulator::new(seed), StdRng::seed_from_u64(seed));
        let (disk, history) = (storage(&simulator), RefCell::<History>::default());
        for _ in 0..3 {
            simulator.run(async {
                let rig = start(disk.clone(), small_options(), &[LogConfig::default()]).await;
                let log = &rig.logs[&0];
                history.borrow_mut().check(log, "after a crash").unwrap();
                for step in 0..30 {
                    if step % 5 == 0 {
                        let checked = check_recent_batches(log, &history).await;
                        assert_eq!(checked, Ok(()), "seed {seed}");
                    }
                    match random.random_range(0..20) {
                        0 => cut(log, &history, &mut random).await,
                        1 => rig.shard.checkpoint_now().await.unwrap(),
                        _ => append(log, &history, &mut random).await,
                    }
                }
            });
            simulator.crash();
        }
    }
}

/// Whether `found` are the last of these runs, of which the first may lack its beginning.
fn is_end_of(all: &[(i32, i64, i64)], found: &[(i32, i64, i64)]) -> bool {
    let Some(((sequence, offset, end), behind)) = found.split_first() else {
        return false;
    };
    let Some(before) = all.len().checked_sub(found.len()) else {
        return false;
    };
    let (whole_sequence, whole_offset, whole_end) = all[before];
    let missing = offset - whole_offset;
    missing >= 0
        && i64::from(sequence - whole_sequence) == missing
        && *end == whole_end
        && all[before + 1..] == *behind
}

type World = Vec<RefCell<History>>;

/// The parameters derived from a seed.
struct Plan {
    configs: Vec<LogConfig>,
    options: LogOptions,
    /// Logs are truncated, too.
    truncates: bool,
}

fn configs(random: &mut StdRng) -> Vec<LogConfig> {
    use Durability::{Memory, Sync, Written};
    (0..random.random_range(1..4))
        .map(|_| LogConfig {
            durability: [Memory, Written, Sync][random.random_range(0..3)],
            segment_bytes: [512 << 10, 4 << 20][random.random_range(0..2)],
            file_delete_delay: Duration::from_millis(10),
            ..LogConfig::default()
        })
        .collect()
}

fn options(random: &mut StdRng) -> LogOptions {
    let mut options = small_options();
    options.write_out_bytes = 1 << random.random_range(13..18);
    options
}

async fn check_all(rig: &Rig, world: &World, context: &str) -> Result<(), String> {
    for (index, history) in world.iter().enumerate() {
        let context = format!("{context}, partition {index}");
        history.borrow_mut().check(&rig.logs[&index], &context)?;
    }
    Ok(())
}

/// Starts, checks, and appends until the machine stops.
async fn round(
    disk: &Storage,
    plan: &Plan,
    world: &World,
    mut random: StdRng,
    context: &str,
) -> Result<(), String> {
    let rig = start(disk.clone(), plan.options.clone(), &plan.configs).await;
    check_all(&rig, world, context).await?;
    let tasks = rig.logs.iter().map(|(index, log)| {
        let random = StdRng::seed_from_u64(random.random());
        let log = (log.clone(), rig.shard.clone());
        work(log, &world[*index], plan.truncates, random)
    });
    join_all(tasks.collect::<Vec<_>>()).await;
    Ok(())
}

async fn work(
    (log, shard): (Rc<PartitionLog>, ShardLog),
    history: &RefCell<History>,
    truncates: bool,
    mut random: StdRng,
) {
    loop {
        match random.random_range(0..100) {
            0..82 => append(&log, history, &mut random).await,
            82..90 => sleep(Duration::from_millis(random.random_range(1..10))).await,
            90..95 => shard.checkpoint_now().await.unwrap(),
            95..97 => {
                log.roll_idle();
            }
            97..99 => {
                let to = random.random_range(0..=log.log_end_offset().get());
                log.advance_log_start(Offset::new(to)).await.unwrap();
            }
            _ if truncates => cut(&log, history, &mut random).await,
            _ => {}
        }
    }
}

async fn append(log: &PartitionLog, history: &RefCell<History>, random: &mut StdRng) {
    let base = log.log_end_offset();
    let mut bytes = Vec::new();
    for _ in 0..random.random_range(1..3) {
        let mut history = history.borrow_mut();
        let last = history.batches.last();
        let offset = last.map_or(base.get(), |last| last.end().max(base.get()));
        let batch = history.next(random, offset);
        let large = random.random_bool(0.1);
        let value = vec![
            b'v';
            if large {
                60_000
            } else {
                random.random_range(10..300)
            }
        ];
        bytes.extend_from_slice(&batch.encode(&value));
        history.batches.push(batch);
    }
    log.append(&bytes, base, EPOCH, None).await.unwrap();
}

async fn cut(log: &PartitionLog, history: &RefCell<History>, random: &mut StdRng) {
    let (start, end) = (log.log_start_offset().get(), log.log_end_offset().get());
    let to = random.random_range(start..=end);
    history.borrow_mut().was_truncated = true;
    log.truncate(Offset::new(to)).await.unwrap();
    let checked = history.borrow_mut().check(log, "after a cut");
    checked.unwrap();
}

fn run_seed(seed: u64) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut simulator = Simulator::new(seed);
    let disk = storage(&simulator);
    let plan = Plan {
        options: options(&mut random),
        configs: configs(&mut random),
        truncates: random.random_bool(0.3),
    };
    let world: World = plan.configs.iter().map(|_| RefCell::default()).collect();
    for number in 0..random.random_range(2..5) {
        let millis = random.random_range(1..200);
        let workload = StdRng::seed_from_u64(random.random());
        let context = format!("seed {seed}, round {number}");
        let round = round(&disk, &plan, &world, workload, &context);
        if let Some(Err(fault)) = simulator.run_until(Duration::from_millis(millis), round) {
            return Err(fault);
        }
        match random.random() {
            true => simulator.crash(),
            false => simulator.kill(),
        }
    }
    simulator.run(async {
        let rig = start(disk.clone(), plan.options.clone(), &plan.configs).await;
        check_all(&rig, &world, &format!("seed {seed}, at the end")).await?;
        rig.shard.close().await.unwrap();
        Ok(())
    })
}

#[test]
fn after_a_stop_the_log_remembers_exactly_what_it_holds() {
    for seed in seeds(SEEDS / 4) {
        run_seed(seed).unwrap_or_else(|fault| panic!("{fault}"));
    }
}

#[test]
fn a_checkpoint_that_remembers_more_than_it_covers_is_caught() {
    Canary::ProducersAheadOfCheckpoint.assert_is_caught(SEEDS, run_seed, |_| true);
}

#[test]
fn a_start_that_forgets_the_batches_behind_the_checkpoint_is_caught() {
    Canary::ProducersNotReplayed.assert_is_caught(SEEDS, run_seed, |_| true);
}

/// A batch of this producer, one record long.
fn one(id: i64, sequence: i32, offset: i64) -> Taken {
    Taken {
        id,
        epoch: 0,
        sequence,
        records: 1,
        offset,
    }
}

fn known_ids(log: &PartitionLog) -> Vec<i64> {
    let mut ids: Vec<i64> =
        log.with_producers(|producers| producers.iter().map(|it| it.id().get()).collect());
    ids.sort_unstable();
    ids
}

/// At the shard's limit, the longest idle producers of any partition are evicted, and a restart
/// does not restore them.
#[test]
fn beyond_the_bound_the_producers_idle_the_longest_are_forgotten() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    let options = LogOptions {
        producers: 32,
        ..small_options()
    };
    simulator.run(async {
        let configs = vec![LogConfig::default(); 2];
        let rig = start(disk.clone(), options.clone(), &configs).await;
        for id in 0..33 {
            let log = &rig.logs[&usize::try_from(id % 2).unwrap()];
            let batch = one(id, 0, 0).encode(b"v");
            let end = log.log_end_offset();
            log.append(&batch, end, EPOCH, None).await.unwrap();
            sleep(Duration::from_millis(1)).await;
        }
        // A sixteenth of the limit is evicted in addition to the excess.
        assert_eq!(
            known_ids(&rig.logs[&0]),
            (4..33).step_by(2).collect::<Vec<_>>()
        );
        assert_eq!(
            known_ids(&rig.logs[&1]),
            (3..33).step_by(2).collect::<Vec<_>>()
        );
        let stats = rig.shard.stats();
        assert_eq!((stats.producers, stats.producers_forgotten), (30, 3));
        rig.shard.close().await.unwrap();

        let rig = start(disk.clone(), options.clone(), &configs).await;
        assert_eq!(rig.shard.stats().producers, 30);
        rig.shard.close().await.unwrap();
    });
}

/// Of ten thousand producers that came in the same millisecond, only as many go as must.
#[test]
fn producers_of_the_same_millisecond_do_not_all_go_at_once() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    let options = LogOptions {
        producers: 32,
        ..small_options()
    };
    simulator.run(async {
        let rig = start(disk.clone(), options, &[LogConfig::default()]).await;
        let log = &rig.logs[&0];
        let batches: Vec<u8> = (0..33).flat_map(|id| one(id, 0, id).encode(b"v")).collect();
        log.append(&batches, Offset::ZERO, EPOCH, None)
            .await
            .unwrap();
        assert_eq!(known_ids(log).len(), 30);
        rig.shard.close().await.unwrap();
    });
}

#[test]
fn a_producer_idle_for_too_long_is_forgotten_also_by_a_start() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    let options = LogOptions {
        producer_expiration: Duration::from_secs(60),
        ..small_options()
    };
    simulator.run(async {
        let configs = [LogConfig::default()];
        let rig = start(disk.clone(), options.clone(), &configs).await;
        let log = &rig.logs[&0];
        let append = async |id, sequence| {
            let batch = one(id, sequence, 0).encode(b"v");
            let end = log.log_end_offset();
            log.append(&batch, end, EPOCH, None).await.unwrap();
        };
        append(1, 0).await;
        append(2, 0).await;
        sleep(Duration::from_secs(40)).await;
        append(2, 1).await;
        sleep(Duration::from_secs(30)).await;
        log.expire_producers();
        assert_eq!(known_ids(log), [2]);
        rig.shard.close().await.unwrap();

        sleep(Duration::from_secs(40)).await;
        let rig = start(disk.clone(), options.clone(), &configs).await;
        assert_eq!(known_ids(&rig.logs[&0]), Vec::<i64>::new());
        rig.shard.close().await.unwrap();
    });
}

/// Retention does not remove producer state.
#[test]
fn what_left_the_log_is_still_remembered() {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let configs = [LogConfig::default()];
        let rig = start(disk.clone(), small_options(), &configs).await;
        let log = &rig.logs[&0];
        let batch = one(1, 0, 0).encode(b"v");
        log.append(&batch, Offset::ZERO, EPOCH, None).await.unwrap();
        log.roll_idle();
        log.advance_log_start(Offset::new(1)).await.unwrap();
        rig.shard.checkpoint_now().await.unwrap();
        assert_eq!(log.segments().len(), 1, "the segment is gone");
        rig.shard.close().await.unwrap();

        let rig = start(disk.clone(), small_options(), &configs).await;
        assert_eq!(known_ids(&rig.logs[&0]), [1]);
        rig.shard.close().await.unwrap();
    });
}

/// Neither the journal nor a checkpoint mentions the partition. Only the segment's bytes exist, and
/// the producer is about to retry them.
#[test]
fn batches_that_only_their_segment_holds_are_remembered() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    let id = partition(0);
    let storage = storage(&simulator);
    simulator.run(async {
        let rig = start(storage.clone(), small_options(), &[LogConfig::default()]).await;
        rig.shard.close().await.unwrap();
    });
    let mut bytes = one(7, 3, 0).encode(b"v").to_vec();
    corelog_protocol::record::patch_base_offset(&mut bytes, Offset::ZERO, EPOCH);
    let dir = std::path::Path::new("data/topic-1");
    let claimed = crate::partition::directory::partition_metadata(id.topic_id);
    disk.put(&dir.join("partition.metadata"), claimed.as_bytes())
        .unwrap();
    let segment = crate::segments::log_file_name(Offset::ZERO);
    disk.put(&dir.join(&segment), &bytes).unwrap();
    simulator.run(async {
        let configs = vec![LogConfig::default(); 2];
        let rig = start(storage.clone(), small_options(), &configs).await;
        assert_eq!(known_ids(&rig.logs[&1]), [7]);
        rig.shard.close().await.unwrap();
    });

    // Without the claim they are another cluster's, and so is the id.
    let foreign_dir = std::path::Path::new("data/topic-2");
    disk.put(&foreign_dir.join(&segment), &bytes).unwrap();
    simulator.run(async {
        let configs = vec![LogConfig::default(); 3];
        let rig = start(storage.clone(), small_options(), &configs).await;
        assert_eq!(rig.logs[&2].log_end_offset(), Offset::new(1));
        assert_eq!(known_ids(&rig.logs[&2]), Vec::<i64>::new());
        rig.shard.close().await.unwrap();
    });
}
