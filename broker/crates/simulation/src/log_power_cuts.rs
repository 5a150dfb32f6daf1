//! Repeated power losses during appends. Every record acknowledged at `sync` must survive exactly
//! once, in order and unchanged, and no unsent record may appear. After a process crash, the same
//! holds for `written`. The number of shards changes between starts, and all of them replay.
//!
//! The deliberate bugs (canaries) acknowledge before the fsync, recycle the journal before the
//! segments are fsynced, or lose an acknowledged log start offset. Only a power loss at the right
//! moment exposes them.

use std::cell::RefCell;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_log::canary::Canary;
use corelog_log::testing::model::{Fault, Model};
use corelog_log::testing::rig::{
    EPOCH, batch, small_options, start, start_any, start_shards, storage, synced,
};
use corelog_log::testing::workload::{
    CHECKSUMS_CHECKED, Plan, Stop, check_all, new_models, plan, round_of_appends,
};
use corelog_log::{LogConfig, PartitionLog};
use corelog_protocol::{Durability, Offset};
use corelog_runtime::testing::seeds;
use corelog_runtime::{Simulator, sleep};
use futures_util::future::select;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const SEEDS: u64 = 500;
/// Few startups take more steps.
const STEPS_OF_A_START: u64 = 400;

#[test]
fn no_power_cut_takes_an_acknowledged_record() {
    let seeds = seeds(SEEDS / 4);
    let count = seeds.len() as u64;
    for seed in seeds {
        run_seed(seed, Stop::PowerCut).unwrap_or_else(|fault| panic!("{fault}"));
    }
    let checked = CHECKSUMS_CHECKED.get();
    assert!(
        count < 100 || checked > count,
        "{checked} files of checksums"
    );
}

#[test]
fn no_death_of_the_process_takes_a_written_record() {
    for seed in seeds(SEEDS / 8) {
        run_seed(seed, Stop::Kill).unwrap_or_else(|fault| panic!("{fault}"));
    }
}

/// Seeds that once found a bug. Each bug also has its own test, because any change to the workload
/// changes what a seed does.
///
/// * 2129: a checkpoint came between the closing of an idle segment and the group that says so,
///   when the segment's last block had left the memory. See `rearranging`.
/// * 7006: a reader was reading the index of a segment when the log was truncated inside it, and
///   put what the truncation had removed into the new index. See `rearranging`.
/// * 212, death of the process: as 2129.
/// * 57371, 80802: a replay ended at an extent whose segment had left the log since, and forgot the
///   log start that had been acknowledged after it. See `rearranging`.
/// * 64766: an index was read from a part of the file that a truncation had yet to overwrite. See
///   `rearranging`.
/// * 2080800555: the index of a segment just closed was forgotten, and read again from the file
///   before the segment's last bytes were there.
#[test]
fn seeds_that_failed_once() {
    for (seed, stop) in [
        (2129, Stop::PowerCut),
        (7006, Stop::PowerCut),
        (57371, Stop::PowerCut),
        (64766, Stop::PowerCut),
        (80802, Stop::PowerCut),
        (2_080_800_555, Stop::PowerCut),
        (212, Stop::Kill),
    ] {
        run_seed(seed, stop).unwrap_or_else(|fault| panic!("{fault}"));
    }
}

#[test]
fn a_log_without_flushes_is_caught() {
    assert_is_caught(Canary::FlushRemoved, is_lost);
}

#[test]
fn a_log_that_recycles_its_journal_too_early_is_caught() {
    assert_is_caught(Canary::RecycleBeforeSegmentSync, is_lost);
}

#[test]
fn a_log_start_acknowledged_too_early_is_caught() {
    assert_is_caught(Canary::LogStartNotAwaited, |fault| {
        matches!(fault, Fault::LogStart(_))
    });
}

#[test]
fn a_start_that_trusts_what_was_written_before_a_power_cut_is_caught() {
    assert_is_caught(Canary::RebootIgnored, |_| true);
}

#[test]
fn a_start_that_reads_no_extents_is_caught() {
    assert_is_caught(Canary::ExtentsNotRead, |_| true);
}

/// A segment's fsync may replace the journal's. But one group's fsync may cover the next group's
/// segment write and miss its journal write. Any later fsync hides that, so the power is cut right
/// after the acknowledgement.
#[test]
fn one_flush_saves_a_large_append_and_what_the_journal_says_of_it() {
    const APPENDS: i64 = 4;
    let batch = batch(&[vec![1; 300_000]], 1);
    let is_lost = |seed| {
        let mut simulator = Simulator::new(seed);
        simulator.disk().set_flushes_as_one(true);
        let (disk, configs) = (storage(&simulator), [LogConfig::default()]);
        simulator.run(async {
            let rig = start(disk.clone(), small_options(), &configs).await;
            for offset in (0..APPENDS).map(Offset::new) {
                if offset.get() == APPENDS - 2 {
                    // The segment has space for the last two by now, so they follow each other
                    // closely.
                    synced(&rig.logs[&0]).await;
                }
                rig.logs[&0]
                    .append(&batch, offset, EPOCH, None)
                    .await
                    .unwrap();
                sleep(Duration::from_micros(5)).await;
            }
            synced(&rig.logs[&0]).await;
        });
        simulator.crash();
        simulator.run(async {
            let rig = start_any(disk, small_options(), &configs).await;
            let served = rig.logs.get(&0);
            served.is_none_or(|log| log.log_end_offset() < Offset::new(APPENDS))
        })
    };
    assert_eq!(seeds(SEEDS / 10).find(|seed| is_lost(*seed)), None);
    for canary in [Canary::JournalFsyncSkipped, Canary::FlushedTooEarly] {
        let caught = canary.planted(|| (0..SEEDS).find(|seed| is_lost(*seed)));
        let seed = caught.unwrap_or_else(|| panic!("no seed caught {canary:?}"));
        assert!(!is_lost(seed), "without the bug");
    }
}

#[test]
fn a_large_append_takes_one_flush_where_the_disk_flushes_as_one() {
    for (flushes_as_one, expected) in [(true, 1), (false, 2)] {
        let mut simulator = Simulator::new(0);
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        disk.set_flushes_as_one(flushes_as_one);
        simulator.run(async {
            let rig = start(storage, small_options(), &[LogConfig::default()]).await;
            // Until all journal files are filled.
            sleep(Duration::from_secs(1)).await;
            let (log, before) = (&rig.logs[&0], disk.counters().syncs);
            let batch = batch(&[vec![1; 300_000]], 1);
            log.append(&batch, Offset::ZERO, EPOCH, None).await.unwrap();
            synced(log).await;
            assert_eq!(disk.counters().syncs - before, expected);
        });
    }
}

#[test]
fn a_reservation_without_the_partial_block_is_caught() {
    assert_is_caught(Canary::PartialBlockNotCopied, |_| true);
}

#[test]
fn a_misaligned_reservation_is_caught() {
    assert_is_caught(Canary::AlignmentNotChecked, |_| true);
}

/// After a process crash, recovery trusts unsynced writes. If the power fails before it has fsynced
/// them, the next recovery must not. This test interrupts recovery at every step.
#[test]
fn a_start_may_lose_its_power_between_any_two_steps() {
    // An odd stride meets both kinds of disk.
    for seed in seeds(SEEDS).step_by(251) {
        for stop in [Stop::Kill, Stop::PowerCut] {
            let mut machine = Machine::new(seed, Stop::PowerCut);
            machine.plan.large_percent = 25;
            machine.plan.configs.truncate(2);
            machine.plan.configs[0] = LogConfig {
                durability: Durability::Written,
                ..LogConfig::default()
            };
            machine.models = new_models(&machine.plan);
            let mut millis = 1;
            while machine.models[0].borrow().sent.len() < 30 {
                machine.work(millis, "before").unwrap();
                machine.stop(stop);
                millis += 1;
            }
            let restore = machine.simulator.disk().snapshot();
            let models: Vec<_> = machine
                .models
                .iter()
                .map(|it| it.borrow().clone())
                .collect();
            for steps in 1.. {
                restore();
                machine.models = models.iter().map(|it| Rc::new(it.clone().into())).collect();
                let has_started = machine.start_for(steps);
                machine.stop(Stop::PowerCut);
                let checked = machine.check(&format!("{stop:?}, then cut after {steps} steps"));
                checked.unwrap_or_else(|fault| panic!("{fault}"));
                machine.stop(Stop::Kill);
                if has_started {
                    assert!(steps > 50, "a start of {steps} steps");
                    break;
                }
            }
        }
    }
}

/// The process dies while creating a partition, and the next run serves it. A power loss must not
/// then remove `partition.metadata`, or a torn first append would make the partition suspect.
#[test]
fn partition_metadata_is_durable_before_the_partition_is_served() {
    let loses_claim = |seed| {
        let mut simulator = Simulator::new(seed);
        let (disk, configs) = (storage(&simulator), [LogConfig::default()]);
        let claim = Path::new("data/topic-0/partition.metadata");
        let watched_disk = simulator.disk();
        simulator.run(async {
            let is_claimed = pin!(async {
                while watched_disk.contents(claim).is_none() {
                    sleep(Duration::from_micros(20)).await;
                }
            });
            select(
                is_claimed,
                pin!(start(disk.clone(), small_options(), &configs)),
            )
            .await;
        });
        simulator.kill();
        simulator.run(async { drop(start(disk, small_options(), &configs).await) });
        simulator.crash();
        watched_disk.contents(claim).is_none()
    };
    assert!(!(0..20).any(loses_claim));
    let is_caught = Canary::ClaimNotSynced.planted(|| (0..20).any(loses_claim));
    assert!(is_caught);
}

#[test]
fn a_flush_that_is_asked_for_covers_more_than_the_next_group() {
    for seed in 0..5 {
        let mut simulator = Simulator::new(seed);
        let disk = storage(&simulator);
        let mut options = small_options();
        options.journal.flush_age = Duration::from_secs(30);
        let configs = [Durability::Memory; 40].map(|durability| LogConfig {
            durability,
            ..LogConfig::default()
        });
        let batch = batch(&[vec![1; 100_000]], 1);
        simulator.run(async {
            let rig = start(disk, options, &configs).await;
            for log in rig.logs.values() {
                let appended = log.append(&batch, Offset::ZERO, EPOCH, None).await;
                appended.unwrap();
            }
            rig.logs.values().for_each(|log| log.request_fsync());
            sleep(Duration::from_secs(10)).await;
            for log in rig.logs.values() {
                assert_eq!(log.end_offset_at(Durability::Sync), Offset::new(1));
            }
        });
    }
}

/// Whatever the durability of their topics, a power loss drops no record older than
/// `flush_age`.
#[test]
fn what_was_written_for_long_is_durable() {
    let lost = |seed| {
        let mut simulator = Simulator::new(seed);
        let disk = storage(&simulator);
        let mut options = small_options();
        options.journal.flush_age = Duration::from_secs(30);
        let configs = [Durability::Written, Durability::Memory].map(|durability| LogConfig {
            durability,
            ..LogConfig::default()
        });
        let batch = batch(&[vec![1; 100_000]], 1);
        let begun = simulator.run(async {
            let rig = start(disk.clone(), options.clone(), &configs).await;
            for log in rig.logs.values() {
                let appended = log.append(&batch, Offset::ZERO, EPOCH, None).await;
                appended.unwrap();
            }
            // An fsync takes a while as well.
            sleep(Duration::from_secs(40)).await;
            rig.logs.len()
        });
        simulator.crash();
        simulator.run(async {
            let rig = start(disk, options, &configs).await;
            let is_there = |log: &Rc<PartitionLog>| log.log_end_offset() == Offset::new(1);
            begun - rig.logs.values().filter(|log| is_there(log)).count()
        })
    };
    assert!((0..20).all(|seed| lost(seed) == 0));
    let is_caught = Canary::AgeForgotten.planted(|| (0..20).any(|seed| lost(seed) > 0));
    assert!(is_caught);
}

fn is_lost(fault: &Fault) -> bool {
    matches!(fault, Fault::Lost(_))
}

#[test]
fn a_copy_in_the_page_cache_that_is_not_read_is_caught() {
    assert_is_caught_after(Stop::Kill, Canary::RingNotRead, is_lost);
}

#[test]
fn a_copy_that_is_acknowledged_before_earlier_bytes_is_caught() {
    assert_is_caught_after(Stop::Kill, Canary::CopyAcknowledgedEarly, is_lost);
}

fn assert_is_caught(canary: Canary, is_caught: impl Fn(&Fault) -> bool) {
    assert_is_caught_after(Stop::PowerCut, canary, is_caught);
}

/// Asserts that some seed fails with the canary and passes without it.
fn assert_is_caught_after(stop: Stop, canary: Canary, is_caught: impl Fn(&Fault) -> bool) {
    // The bug may also make the workload panic on what it reads. Such a seed does not count.
    let shows = |seed: &u64| matches!(std::panic::catch_unwind(|| run_seed(*seed, stop)), Ok(Err(fault)) if is_caught(&fault));
    let caught = canary.planted(|| (0..SEEDS).find(shows));
    let seed = caught.unwrap_or_else(|| panic!("no seed caught {canary:?}"));
    assert_eq!(run_seed(seed, stop), Ok(()), "without the bug");
}

fn run_seed(seed: u64, worst: Stop) -> Result<(), Fault> {
    let mut machine = Machine::new(seed, worst);
    for round in 0..machine.plan.rounds {
        let millis = machine.random.random_range(1..200);
        machine.work(millis, &format!("{worst:?}, round {round}"))?;
        let only_dies = machine.random.random_ratio(1, 4);
        machine.stop(if only_dies { Stop::Kill } else { worst });
        if only_dies || machine.random.random_ratio(1, 4) {
            let steps = machine.random.random_range(1..STEPS_OF_A_START);
            machine.plan.draw_shards(&mut machine.random);
            machine.start_for(steps);
            machine.stop(worst);
        }
    }
    machine.plan.draw_shards(&mut machine.random);
    machine.check(&format!("{worst:?}, at the end"))
}

/// A simulated machine with a load, and what its logs must hold.
struct Machine {
    simulator: Simulator,
    random: StdRng,
    plan: Plan,
    models: Vec<Rc<RefCell<Model>>>,
}

impl Machine {
    /// A machine whose records must survive `worst`.
    fn new(seed: u64, worst: Stop) -> Machine {
        let mut random = StdRng::seed_from_u64(seed);
        let plan = plan(&mut random, worst);
        let simulator = Simulator::new(seed);
        simulator.disk().set_flushes_as_one(seed.is_multiple_of(2));
        if seed.is_multiple_of(3) {
            let (percent, millis) = [(30, 0), (10, 5), (2, 150)][(seed / 3 % 3) as usize];
            simulator
                .disk()
                .delay_cached_writes(percent, Duration::from_millis(millis));
        }
        Machine {
            models: new_models(&plan),
            simulator,
            random,
            plan,
        }
    }

    /// Starts, checks the logs and appends for the given time.
    fn work(&mut self, millis: u64, when: &str) -> Result<(), Fault> {
        let (disk, context) = (storage(&self.simulator), self.context(when));
        let seed = self.random.random();
        self.plan.draw_shards(&mut self.random);
        let round = round_of_appends(&disk, &self.plan, &self.models, seed, &context);
        let ended = self
            .simulator
            .run_until(Duration::from_millis(millis), round);
        ended.unwrap_or(Ok(()))
    }

    /// Whether startup completes within `steps` steps.
    fn start_for(&mut self, steps: u64) -> bool {
        let Plan {
            options,
            configs,
            shards,
            ..
        } = &self.plan;
        let start = start_shards(*shards, storage(&self.simulator), options.clone(), configs);
        self.simulator.run_steps(steps, start).is_some()
    }

    fn stop(&mut self, how: Stop) {
        match how {
            Stop::PowerCut => self.simulator.crash(),
            Stop::Kill => self.simulator.kill(),
        }
    }

    /// Starts, checks the logs and stops cleanly.
    fn check(&mut self, when: &str) -> Result<(), Fault> {
        let (disk, context) = (storage(&self.simulator), self.context(when));
        self.simulator.run(async {
            let plan = &self.plan;
            let rig = start_shards(plan.shards, disk, plan.options.clone(), &plan.configs).await;
            check_all(&rig, &self.models, &context).await?;
            rig.close().await;
            Ok(())
        })
    }

    fn context(&self, when: &str) -> String {
        format!("seed {}, {when}", self.simulator.seed())
    }
}
