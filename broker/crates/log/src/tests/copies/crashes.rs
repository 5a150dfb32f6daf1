//! A replica appends batches with gaps, leads, and is partly or fully truncated, with a crash at
//! any step. Recovery must yield a state since the last durable one, with a high watermark no
//! higher than what was committed in it.
//!
//! The canaries' scenarios: a replay that is unaware of gaps treats a compacted log as corrupt. A
//! high watermark that survives a truncation marks the replacement records as committed.

use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::model::{Model, State, Step, WIDE_GAP};
use super::*;
use crate::testing::rig::start_any;

const SEEDS: u64 = 30;

fn random_batch(random: &mut StdRng, base_offset: i64, epoch: i32) -> (Vec<u8>, i64) {
    // Some bypass the journal.
    let longest = if random.random_ratio(1, 8) {
        40_000
    } else {
        1500
    };
    let value = vec![random.random(); random.random_range(0..longest)];
    let records = random.random_range(1..4_u8);
    let values = vec![value; records.into()];
    let bytes = placed(&batch(&values, 1), base_offset, epoch);
    (bytes, base_offset + i64::from(records))
}

fn random_batches(random: &mut StdRng, state: &State) -> Vec<u8> {
    let (mut next, mut batches) = (state.end, Vec::new());
    let mut epoch = state.epochs.last().map_or(0, |(epoch, _)| *epoch);
    for _ in 0..random.random_range(1..6) {
        next += match random.random_range(0..100) {
            0 => WIDE_GAP,
            1..4 => 1 << 30,
            4..40 => random.random_range(1..20),
            _ => 0,
        };
        epoch += i32::from(random.random_ratio(1, 5));
        let bytes;
        (bytes, next) = random_batch(random, next, epoch);
        batches.extend(match random.random_ratio(1, 6) {
            true => emptied(&bytes),
            false => bytes,
        });
    }
    batches
}

fn random_step(random: &mut StdRng, state: &State, leaders_epoch: &mut i32) -> Step {
    let written = state.epochs.last().map_or(0, |(epoch, _)| *epoch);
    *leaders_epoch = written.max(*leaders_epoch) + 1;
    let offset = match random.random() {
        true => random.random_range(state.start..=state.end),
        false => state.start.max(state.end - random.random_range(0..30)),
    };
    match random.random_range(0..100) {
        0..40 => Step::Copy(random_batches(random, state)),
        40..48 => Step::Append(random_batch(random, state.end, *leaders_epoch).0),
        48..54 => Step::NoteEpoch(*leaders_epoch),
        54..64 => Step::Commit(offset),
        64..74 => Step::Truncate(offset),
        74..78 => Step::TruncateFully((offset + random.random_range(-40..40)).max(0)),
        78..83 => Step::MoveStart(offset.min(state.committed)),
        83..87 => Step::Roll,
        87..95 => Step::Flush,
        _ => Step::Checkpoint,
    }
}

fn run_seed(seed: u64) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut simulator = Simulator::new(seed);
    let (disk, mut model, mut leaders_epoch) = (storage(&simulator), Model::new(), 0);
    let restart = async |model: &mut Model| {
        let rig = start_any(disk.clone(), small_options(), &[config()]).await;
        if let Some(reason) = rig.suspects.get(&0) {
            return Err(format!("suspect: {reason}"));
        }
        model.check_after_crash(&rig.logs[&0]).await?;
        Ok(rig)
    };
    for _ in 0..3 {
        let rig = simulator.run(restart(&mut model))?;
        let steps = random.random_range(1..1500);
        let stopped = simulator.run_steps(steps, async {
            let rig = rig;
            loop {
                let step = random_step(&mut random, model.now(), &mut leaders_epoch);
                model.take(&step, &rig, &rig.logs[&0]).await;
                if random.random_ratio(1, 4)
                    && let Err(fault) = model.check(&rig.logs[&0]).await
                {
                    return fault;
                }
            }
        });
        stopped.map_or(Ok(()), Err)?;
        match random.random_ratio(1, 4) {
            true => simulator.kill(),
            false => simulator.crash(),
        }
    }
    simulator.run(async { restart(&mut model).await.map(drop) })
}

#[test]
fn no_crash_leaves_a_copy_that_never_was() {
    for seed in seeds(SEEDS) {
        run_seed(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

/// * 31, 71: a log was truncated to an offset before its first segment, and went on in that
///   segment.
/// * 79: the log had ended in a gap, and a read from there found the next batch in the file, where
///   only a part of it was.
/// * 54, 76: such a read found nothing, for the batch came into the file while it looked.
#[test]
fn seeds_that_failed_once() {
    for seed in [31, 54, 71, 76, 79] {
        run_seed(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

#[test]
fn a_journal_that_hides_gaps_is_caught() {
    assert_is_caught(Canary::GapsNotFlagged, "suspect");
}

#[test]
fn a_high_watermark_that_outlives_a_truncation_is_caught() {
    assert_is_caught(Canary::HighWatermarkNotTruncated, "the high watermark");
}

fn assert_is_caught(canary: Canary, message: &str) {
    canary.assert_is_caught(SEEDS, run_seed, |fault| fault.starts_with(message));
}

/// Cuts the power at every step of `last`, in a log of three segments that starts within a batch,
/// at offset 11.
fn cut_power_at_every_step(last: &[Step]) {
    let first = [
        Step::Copy([three(0, 1), three(3, 1)].concat()),
        Step::Roll,
        Step::Copy([three(10, 1), three(20, 2)].concat()),
        Step::Roll,
        Step::Commit(23),
        Step::MoveStart(11),
        Step::Checkpoint,
        Step::Copy([three(23, 2), three(30, 3)].concat()),
        Step::NoteEpoch(9),
    ];
    for steps in 1.. {
        let (mut restarts, mut model) = (Restarts::new(steps, config()), Model::new());
        let (disk, simulator) = (storage(&restarts.simulator), &mut restarts.simulator);
        let (rig, log) = simulator.run(async {
            let (rig, log) = open(&disk, config()).await;
            for step in &first {
                model.take(step, &rig, &log).await;
            }
            (rig, log)
        });
        let ended = simulator.run_steps(steps, async {
            let (rig, log) = (rig, log);
            for step in last.iter().chain(&[Step::Flush]) {
                model.take(step, &rig, &log).await;
            }
        });
        simulator.crash();
        let checked = restarts.next(async |_, log| model.check_after_crash(log).await);
        checked.unwrap_or_else(|fault| panic!("after {steps} steps: {fault}"));
        if ended.is_some() {
            assert!(steps > 20, "it took {steps} steps");
            return;
        }
    }
}

#[test]
fn the_power_may_go_at_every_step_of_a_full_truncation_further_on() {
    cut_power_at_every_step(&[Step::TruncateFully(100), Step::Copy(three(104, 1))]);
}

#[test]
fn the_power_may_go_at_every_step_of_a_full_truncation_before_the_start() {
    cut_power_at_every_step(&[Step::TruncateFully(0), Step::Copy(three(1, 0))]);
}

#[test]
fn the_power_may_go_at_every_step_of_a_truncation_into_a_gap() {
    cut_power_at_every_step(&[Step::Truncate(15), Step::Copy(three(17, 1))]);
}

/// The file was trimmed to the length that the log reaches again, and the write-out pads its last block.
#[test]
fn a_truncated_segment_that_regains_its_length_is_trimmed_again() {
    cut_power_at_every_step(&[
        Step::Truncate(20),
        Step::Copy(three(20, 3)),
        Step::Roll,
        Step::Flush,
        Step::Checkpoint,
    ]);
}

#[test]
fn the_power_may_go_at_every_step_over_a_gap_that_no_segment_spans() {
    cut_power_at_every_step(&[Step::Copy(three(33 + WIDE_GAP, 4))]);
}
