//! Random steps, after each of which the share-partition must equal its model. So must a copy that
//! is loaded from its stored state, with which the run sometimes goes on.

use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::testing::seeds_for_steps;
use corelog_runtime::{Instant, now};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::model::{Entry, Model};
use super::{LIMITS, offsets, stored};
use crate::share::canary::Canary;
use crate::share::stored::free_bytes;
use crate::share::*;

/// The total number of random steps. `CORELOG_TEST_STEPS` overrides it.
const STEPS: u64 = 20_000;
const STEPS_OF_SEED: u64 = 200;
const LOG_END: i64 = 1000;

#[test]
fn a_share_partition_equals_its_model_whenever_it_is_reloaded() {
    for seed in seeds_for_steps(STEPS, STEPS_OF_SEED) {
        run_seed(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

#[test]
fn a_lost_count_and_a_passed_lock_are_caught() {
    for canary in [Canary::CountLostAtLoad, Canary::StartPassesLockedRecord] {
        canary.assert_is_caught(20, run_seed, |_| true);
    }
}

fn run_seed(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed);
    for _ in 0..STEPS_OF_SEED {
        let before = (world.partition.revision(), world.partition.stored());
        let end = world.partition.end_offset();
        world.step()?;
        world.compare()?;
        let stored = world.partition.stored();
        if world.partition.revision() == before.0 {
            same("unwritten state", progress(&stored), progress(&before.1))?;
        }
        let loaded = SharePartition::load(&stored, world.model.limits).unwrap();
        let reserved = reserved_bytes_of_text(&stored.runs);
        same("free bytes", free_bytes(&loaded.runs, reserved), 0)?;
        let has_grown = reserved > reserved_bytes_of_text(&before.1.runs);
        same(
            "growth without new offsets",
            has_grown && loaded.end_offset() <= end,
            false,
        )?;
        same("loaded state", loaded.stored(), stored)?;
        if world.rng.random_ratio(seed as u32 % 4, 20) {
            world.partition = loaded;
            world.model.reload();
        }
    }
    Ok(())
}

/// The state without a last run of undelivered records, whose absence means the same.
fn progress(state: &StoredState) -> (Offset, &str) {
    let runs = state.runs.trim_end_matches(char::is_numeric);
    (
        state.start_offset,
        runs.strip_suffix('a').unwrap_or(&state.runs),
    )
}

fn same<T: PartialEq + Debug>(what: &str, found: T, expected: T) -> Result<(), String> {
    match found == expected {
        true => Ok(()),
        false => Err(format!("{what}: {found:?}, not {expected:?}")),
    }
}

fn each(offsets: &Range<Offset>, count: i16) -> impl Iterator<Item = (i64, i16)> {
    (offsets.start.get()..offsets.end.get()).map(move |offset| (offset, count))
}

struct World {
    rng: StdRng,
    now: Instant,
    batches: Vec<Range<Offset>>,
    partition: SharePartition,
    model: Model,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let (mut batches, mut end) = (Vec::new(), 0);
        while end < LOG_END {
            let batch = end..end + rng.random_range(1..9);
            end = batch.end;
            batches.extend(rng.random_ratio(4, 5).then(|| offsets(batch)));
        }
        let mut world = Self {
            rng,
            now: now(),
            batches,
            partition: SharePartition::load(&stored(0, ""), LIMITS).unwrap(),
            model: Model {
                entries: Vec::new(),
                limits: LIMITS,
            },
        };
        world.configure();
        world
    }

    fn step(&mut self) -> Result<(), String> {
        let holder = self.rng.random_range(0..3);
        let known = self.model.start().saturating_sub(3)..self.model.entries.len() + 3;
        let index = self.rng.random_range(known);
        let offset = Offset::new(index as i64);
        match self.rng.random_range(0..100) {
            0..35 => self.acquire(holder, self.partition.next_offset().unwrap_or(offset))?,
            // A read that began before other steps.
            35..40 => self.acquire(holder, offset)?,
            40..70 => self.acknowledge(holder)?,
            70..80 => {
                self.now += Duration::from_secs(self.rng.random_range(0..4) * 10);
                self.partition.expire(self.now);
                self.model.unlock(|_, until| until <= self.now);
            }
            80..87 => {
                self.partition.release(holder);
                self.model.unlock(|of, _| of == holder);
            }
            87..94 => {
                self.partition.finish_dead_letters(Offset::ZERO..offset);
                self.model.finish_dead_letters_below(index);
            }
            // Compaction.
            94..97 => self.batches.retain(|batch| !batch.contains(&offset)),
            97 => {
                self.partition.skip_below(offset);
                self.model.skip_below(index);
            }
            98 => {
                self.partition.truncate(offset);
                self.model.entries.truncate(index);
            }
            _ => self.configure(),
        }
        Ok(())
    }

    fn configure(&mut self) {
        self.model.limits = DeliveryLimits {
            deliveries: self.rng.random_range(2..8),
            locks: self.rng.random_range(1..40),
            allows_renewals: self.rng.random_ratio(9, 10),
            has_dead_letter_topic: self.rng.random(),
            ..LIMITS
        };
        self.partition.configure(self.model.limits);
        if !self.model.limits.has_dead_letter_topic {
            self.model.finish_dead_letters_below(usize::MAX);
        }
    }

    fn acquire(&mut self, holder: Holder, from: Offset) -> Result<(), String> {
        let offsets = offsets(from.get()..from.get() + self.rng.random_range(0..40));
        let first = self.batches.partition_point(|it| it.end <= offsets.start);
        let end = self.batches.partition_point(|it| it.start < offsets.end);
        let read = LogRead {
            offsets,
            batches: &self.batches[first..end],
        };
        let mode = match self.rng.random() {
            true => AcquireMode::BatchOptimized,
            false => AcquireMode::RecordLimit,
        };
        let (max, now) = (self.rng.random_range(0..15), self.now);
        let acquired = self.partition.acquire(holder, &read, max, mode, now);
        let expected = self.model.acquire(holder, &read, max as usize, mode, now);
        same("records", acquired.records, expected.len() as i64)?;
        let found = (acquired.ranges.iter()).flat_map(|it| each(&it.offsets, it.delivery_count));
        same("acquired", found.collect(), expected)
    }

    /// Acknowledges some of the holder's records, and rarely another offset.
    fn acknowledge(&mut self, holder: Holder) -> Result<(), String> {
        let mut all: Vec<Acknowledgement> = Vec::new();
        let only_type = self
            .rng
            .random_ratio(1, 2)
            .then(|| self.rng.random_range(0..5));
        for index in self.model.start().saturating_sub(1)..=self.model.entries.len() {
            let chance = match self.model.entries.get(index) {
                Some(Entry::Locked(_, of, _)) if *of == holder => 0.8,
                _ => 0.005,
            };
            if !self.rng.random_bool(chance) {
                continue;
            }
            let (offset, kind) = (index as i64, self.rng.random_range(0..5));
            match all.last_mut() {
                Some(last) if last.last_offset + 1 == offset => {
                    last.last_offset = offset;
                    last.types.extend(only_type.is_none().then_some(kind));
                }
                _ => all.push(Acknowledgement {
                    first_offset: offset,
                    last_offset: offset,
                    types: vec![only_type.unwrap_or(kind)],
                }),
            }
        }
        let result = self.partition.acknowledge(holder, &all, true, self.now);
        same(
            "applied",
            result.is_ok(),
            self.model.acknowledge(holder, &all, self.now),
        )
    }

    fn compare(&self) -> Result<(), String> {
        let (partition, model) = (&self.partition, &self.model);
        same("state", partition.stored(), model.stored())?;
        let next = partition.next_offset().map(|it| it.get() as usize);
        same("next offset", next, model.next_offset())?;
        let (mut lag, mut deadlines, mut letters) = (0, Vec::new(), Vec::new());
        for (offset, entry) in (0..).zip(&model.entries) {
            lag += i64::from(!entry.is_done());
            match *entry {
                Entry::Locked(_, _, until) => deadlines.push(until),
                Entry::DeadLetter(count) => letters.push((offset, count.into())),
                _ => {}
            }
        }
        same(
            "lag",
            partition.lag(Offset::new(model.entries.len() as i64)),
            lag,
        )?;
        same("locks", partition.locked_records(), deadlines.len() as i64)?;
        same(
            "deadline",
            partition.next_deadline(),
            deadlines.into_iter().min(),
        )?;
        let found = partition.dead_letters(partition.revision());
        let found = found
            .iter()
            .flat_map(|it| each(&it.offsets, it.delivery_count));
        same("dead letters", found.collect(), letters)
    }
}
