//! `--transactions`: measures each workload with and without transactions.
//!
//! A round runs one short sample (slice) of each variant back to back, alternating which goes
//! first. The result is the median of the rounds' ratios. Every slice writes to its own topic,
//! whose records a `read_committed` consumer then counts.
//!
//! | file | holds |
//! |---|---|
//! | `bench` | the slices and their topics |
//! | `report` | the table |

mod bench;
mod report;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_bench_load::servers::Servers;
use corelog_bench_load::transactions::{Side, Work, client_description};
use corelog_protocol::Durability;
use corelog_testbed::cores::{CoreLayout, pin_this_thread};
use corelog_testbed::interrupt;
use corelog_testbed::machine::{CpuTimes, Machine, others_before_load};
use corelog_testbed::progress::Progress;
use corelog_testbed::scratch::Scratch;

use super::{create_scratch, embedded_options, observation, with_embedded};
use crate::args::Args;
use crate::plan;
use bench::Bench;
use report::{Aim, Report, Row};

const DURATION_S: u64 = 120;
/// Rounds, if the time allows: odd, so that a median is a figure that was measured.
const ROUNDS: u32 = 9;
/// Minimum slice length with several rounds, enough for a few commits at 100 ms intervals.
const SLICE: Duration = Duration::from_millis(400);
/// Share of the run that is measured. The rest is topic and client setup, and reading back.
const MEASURED_SHARE: f64 = 0.7;

/// The workloads and their design targets.
const ROWS: [(Work, &str, Aim); 6] = [
    (
        Work::Latency { rest: REST },
        "100 records over 3 partitions, after a rest",
        Aim::RatioAtMost(3.5),
    ),
    (
        Work::Latency {
            rest: Duration::ZERO,
        },
        "the same, one right after the other",
        Aim::RatioAtMost(3.5),
    ),
    (
        Work::Throughput,
        "full speed, a commit every 100 ms",
        Aim::RatioAtLeast(0.97),
    ),
    (
        Work::Commits { producers: 1 },
        "one record at a time, 1 producer",
        Aim::AtLeast(700.0),
    ),
    (
        Work::Commits { producers: 64 },
        "one record at a time, 64 producers",
        Aim::AtLeast(10_000.0),
    ),
    (
        Work::Reading,
        "read_committed against read_uncommitted",
        Aim::RatioAtLeast(0.99),
    ),
];

/// Long enough for the markers of the transaction before, which the next one would wait for.
const REST: Duration = Duration::from_millis(1);

/// The command line, checked.
#[derive(Debug)]
pub(crate) struct Plan {
    durability: Durability,
    duration: Duration,
    rounds: u32,
    slice: Duration,
    /// The brokers, the cores and the replication factor.
    base: plan::Plan,
}

impl Plan {
    pub(crate) fn new(args: &Args, available_cores: &[usize]) -> Result<Self> {
        for (flag, is_given) in [
            ("--partitions", args.partitions.is_some()),
            ("--record-size", args.record_size.is_some()),
            ("--producers", args.producers.is_some()),
            ("--rate", args.rate.is_some()),
            ("--group", args.group.is_some()),
        ] {
            ensure!(
                !is_given,
                "{flag} has no effect on --transactions, whose loads are fixed: leave it out, or add --verify"
            );
        }
        ensure!(
            args.brokers.as_ref().is_none_or(Servers::are_native),
            "--transactions speaks Corelog's own protocol: name the brokers as HOST:PORT"
        );
        let duration = Duration::from_secs(args.duration.unwrap_or(DURATION_S));
        let of_one_side = duration.mul_f64(MEASURED_SHARE) / (2 * ROWS.len() as u32);
        let rounds = (of_one_side.div_duration_f64(SLICE) as u32).clamp(1, ROUNDS);
        let (broker, clients) = (args.cores.as_ref(), args.client_cores.as_ref());
        let cores = CoreLayout::choose(available_cores, broker, clients)?;
        // The short report's plan would ask for retention.
        let full = Args {
            full: true,
            ..args.clone()
        };
        Ok(Self {
            durability: args.durability.unwrap_or(Durability::Sync),
            duration,
            rounds,
            slice: of_one_side / rounds,
            base: plan::Plan::on(&full, cores)?,
        })
    }
}

pub(crate) fn run(plan: &Plan) -> Result<Report> {
    if let Some(brokers) = &plan.base.brokers {
        return measure(plan, brokers.clone(), None);
    }
    let scratch = create_scratch(&plan.base)?;
    with_embedded(embedded_options(&plan.base, &scratch), |broker| {
        measure(plan, Servers::Native(broker.servers()), Some(&scratch))
    })
}

/// All clients run on this thread.
fn measure(plan: &Plan, servers: Servers, scratch: Option<&Scratch>) -> Result<Report> {
    let machine = Machine::observe(scratch.map(Scratch::path));
    let others_before = plan.base.brokers.is_some().then(others_before_load);
    let progress = Progress::start(plan.duration);
    pin_this_thread(plan.base.cores.client_core(0));
    let (began, cpu) = (Instant::now(), CpuTimes::now());
    let mut bench = Bench::new(plan, servers, scratch)?;
    let mut rows = Vec::new();
    for (work, what, aim) in ROWS {
        progress.step(what, plan.duration / ROWS.len() as u32);
        let rounds = run_alternately(&mut bench, work, plan.rounds);
        let removed = bench.remove_topic();
        rows.push(Row::new(what, work.unit(), aim, rounds.context(what)?));
        removed?;
    }
    let now = CpuTimes::now();
    Ok(Report {
        version: corelog_embedded::version(),
        machine,
        layout: observation::settings(&plan.base).layout,
        clients: vec![client_description()],
        replication: bench.session.replication(),
        durability: plan.durability.to_string(),
        slice_s: plan.slice.as_secs_f64(),
        rows,
        steal: now.steal_since(&cpu),
        others: plan.base.brokers.is_none().then(|| now.others_since(&cpu)),
        others_before,
        elapsed_s: began.elapsed().as_secs_f64(),
    })
}

/// Each round's figures: with transactions, and without.
fn run_alternately(bench: &mut Bench<'_>, work: Work, rounds: u32) -> Result<Vec<[f64; 2]>> {
    let mut measured = Vec::new();
    for round in 0..rounds {
        let mut sides = [Side::With, Side::Without];
        sides.rotate_left(round as usize % 2);
        let mut figures = [0.0; 2];
        for side in sides {
            figures[side as usize] = bench.slice(work, side)?;
            ensure!(!interrupt::requested(), "interrupted");
        }
        measured.push(figures);
    }
    Ok(measured)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use clap::Parser;
    use corelog_bench_load::transactions::COMMIT_EVERY;

    use super::*;

    fn plan(arguments: &[&str]) -> Result<Plan> {
        let arguments = [&["corelog-bench", "--transactions"], arguments].concat();
        Plan::new(&Args::try_parse_from(arguments).unwrap(), &[0, 1])
    }

    #[test]
    fn a_short_run_has_fewer_rounds_and_not_only_shorter_slices() {
        let (usual, short) = (plan(&[]).unwrap(), plan(&["--duration", "3"]).unwrap());
        assert_eq!((usual.rounds, short.rounds), (9, 1));
        assert!(usual.slice > SLICE);
        assert!(short.slice > COMMIT_EVERY);
    }

    #[test]
    fn a_flag_without_effect_is_rejected_by_name() {
        let error = plan(&["--producers", "2"]).unwrap_err().to_string();
        assert!(error.starts_with("--producers has no effect"), "{error}");
    }
}
