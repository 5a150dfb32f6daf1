//! Deterministic simulation of a whole cluster.
//!
//! Three to five nodes bootstrap a cluster from identical configurations, or join a standalone
//! broker. The [`clients`] change topics and voters, reassign replicas, produce, fetch, commit
//! offsets and run transactions, while [`faults`] injects power losses, crashes, network partitions
//! and disk failures. Alternatively, [`bad_disks`] corrupts data, [`progress`] checks liveness
//! under a permanent fault, or one of the scripted [`scenarios`] runs. Finally all faults
//! are healed. The [`model`] checks invariants throughout and at the end;
//! `broker/docs/testing.md` lists them. [`exactly_once`] is a workload for a cluster of one, with
//! its own fault schedule and model. It and [`progress`] also run [`consumers`] of both protocols.
//! In [`following`] the leader of one partition changes many times a second.
//! [`bit_rot`] flips bits in every replica.
//! [`half_dead`] checks latency, availability and health while brokers are slow or partly reachable.
//! In [`self_care`] no operator acts, while brokers join, die and fill up, and bits flip.
//! [`no_harm`] compares runs with and without automatic actions, on links of finite bandwidth.
//! In [`finite_disks`] disks run full and are relieved, or must not run full.
//! [`tiered`] adds an object store with faults of its own, and restores another cluster from it.
//! In [`bucket`] copies of a cluster share its store, objects vanish, and a year passes.
//! In [`stalled_consumers`] a log changes while responses from it are half sent.
//! In [`share_groups`] the members of a share group empty a queue.
//! [`shard_moves`] repeats several of these while partitions move between shards.
//! In [`mirrors`] two copiers append another cluster's batches.
//! In [`complete_replicas`] logs are repaired offline, and topics are deleted and created again.
//!
//! A failure prints the timeline of injected faults. `RUST_LOG=info` adds the brokers' logs.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bad_disks;
mod bit_rot;
mod bucket;
mod clients;
mod cluster;
mod comparison;
mod complete_replicas;
mod consumers;
mod disk_corruption;
mod event_log;
mod exactly_once;
mod faults;
mod finite_disks;
mod following;
mod half_dead;
mod load;
mod log_verify;
mod mirrors;
mod model;
mod no_harm;
mod overrides;
mod partial_faults;
mod plan;
mod process;
mod progress;
mod random;
mod runner;
mod scenarios;
mod self_care;
mod shard_moves;
mod share_groups;
mod stalled_consumers;
mod store_setup;
mod tiered;
mod waiting;

use std::fmt::Debug;

use corelog_replica::partition;
use corelog_runtime::testing::seeds;

use model::Counts;
use plan::Plan;
use runner::RunReport;

/// A run of at least this many seeds must cover every expected event.
const COVERAGE_SEEDS_MIN: usize = 100;
/// The run is extended up to this many seeds to reach coverage. The rarest events occur in about
/// one seed in thirty, so 100 can miss them.
const COVERAGE_SEEDS_MAX: usize = 500;
/// Each canary must be caught within this many seeds.
const CANARY_SEEDS: u64 = 200;

const BROKER_COVERAGE: &[&str] = &[
    "clean stops",
    "commands acknowledged",
    "commits acknowledged",
    "deletions of records",
    "ends listed",
    "kills",
    "partitions assigned",
    "power cuts",
    "records acknowledged",
    "records lost as allowed",
    "records read",
    "transactions aborted",
    "transactions committed",
];
const CLUSTER_COVERAGE: &[&str] = &[
    "brokers removed",
    "changes of voters",
    "elections",
    "logs truncated",
    "lost disks",
    "records compacted away",
    "records lost at acks=1",
    "snapshots installed",
];
const MOVES_COVERAGE: &[&str] = &[
    "clean stops",
    "drains begun or ended",
    "elections by hand",
    "leader transfers",
    "reassignments",
    "records acknowledged at acks=1",
];
const BAD_DISK_COVERAGE: &[&str] = &[
    "batches sent ahead",
    "clean stops",
    "deaths of all brokers",
    "emptied disks",
    "flipped bits",
    "directories rolled back",
    "lost files",
    "lost directories",
    "lost writes",
    "misplaced writes",
    "reads from followers",
    "shortened files",
    "transactions aborted",
    "transactions committed",
];

#[test]
fn a_cluster_keeps_its_promises() {
    run_seeds(
        6,
        Plan::cluster,
        1,
        &[BROKER_COVERAGE, CLUSTER_COVERAGE, MOVES_COVERAGE].concat(),
    );
}

#[test]
fn every_seed_leaves_one_trace_twice() {
    run_seeds(
        3,
        Plan::cluster,
        2,
        &[BROKER_COVERAGE, CLUSTER_COVERAGE, MOVES_COVERAGE].concat(),
    );
}

#[test]
fn planned_moves_lose_nothing_at_any_acks() {
    run_seeds(2, Plan::planned_only, 1, MOVES_COVERAGE);
}

#[test]
fn a_single_broker_is_killed_again_and_again() {
    run_seeds(4, Plan::single_broker, 2, BROKER_COVERAGE);
}

#[test]
fn one_bad_disk_loses_nothing() {
    run_seeds(4, Plan::one_bad_disk, 1, BAD_DISK_COVERAGE);
}

#[test]
fn a_broker_that_loses_files_while_it_runs_heals_by_itself() {
    let expected = ["lost files", "lost directories"];
    run_seeds(3, Plan::files_lost_while_running, 1, &expected);
}

#[test]
fn what_several_bad_disks_lose_is_reported() {
    let expected = [BAD_DISK_COVERAGE, &["losses reported"]].concat();
    run_seeds(2, Plan::several_bad_disks, 1, &expected);
}

#[test]
fn nothing_stands_still() {
    let expected = [
        "clean stops",
        "closed ports",
        "full disks",
        "loads of large batches",
        "one-way cuts",
        "stalled disks",
    ];
    let expected = [&expected, consumers::COVERAGE].concat();
    run_seeds(4, Plan::progress_with_consumers, 1, &expected);
}

#[test]
fn a_withdrawn_right_serves_nobody() {
    let expected = [
        "requests allowed",
        "requests denied",
        "snapshots installed",
        "users deleted",
    ];
    run_seeds_with(1, &run_security, 2, &expected);
}

fn run_security(seed: u64) -> Result<RunReport, String> {
    runner::run_scenario(seed, Plan::security, |cluster| {
        Box::pin(clients::security::run(cluster))
    })
}

fn run_seeds(usual: u64, plan: fn() -> Plan, times: usize, expected: &[&str]) {
    run_seeds_with(usual, &|seed| runner::run(seed, plan), times, expected);
}

/// Runs each seed `times` times, and returns the total event counts. Stops at the first failure,
/// unless `CORELOG_TEST_KEEP_GOING` is set.
fn run_seeds_with(
    usual: u64,
    run: &dyn Fn(u64) -> Result<RunReport, String>,
    times: usize,
    expected: &[&str],
) -> Counts {
    let mut totals = Counts::new();
    let missing = |totals: &Counts| expected.iter().find(|what| !totals.contains_key(*what));
    let mut seeds = seeds(usual);
    let must_see_all = seeds.len() >= COVERAGE_SEEDS_MIN;
    let mut count = seeds.len();
    let keeps_going = std::env::var_os("CORELOG_TEST_KEEP_GOING").is_some();
    let mut failed = Vec::new();
    while let Some(seed) = seeds.next() {
        let first = match run(seed) {
            Ok(report) => report,
            Err(fault) if keeps_going => {
                println!("seed {seed}: {fault}");
                failed.push(seed);
                continue;
            }
            Err(fault) => panic!("seed {seed}: {fault}"),
        };
        for _ in 1..times {
            let again = run(seed);
            assert_eq!(
                again.as_ref(),
                Ok(&first),
                "seed {seed} is not deterministic"
            );
        }
        for (what, times) in first.counts {
            *totals.entry(what).or_default() += times;
        }
        let is_short = must_see_all && seeds.len() == 0 && missing(&totals).is_some();
        if is_short && count < COVERAGE_SEEDS_MAX {
            seeds.add_one();
            count += 1;
        }
    }
    println!("{count} seeds: {totals:?}");
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
    let missing = missing(&totals);
    assert!(!must_see_all || missing.is_none(), "no {missing:?}");
    totals
}

/// Plants a canary. One of the first `seeds` seeds must fail with `words` in the first line of its
/// message, and must pass without the canary.
fn catch<C: Copy + Debug>(
    plant: fn(Option<C>),
    canary: C,
    words: &str,
    seeds: u64,
    run: &dyn Fn(u64) -> Result<RunReport, String>,
) {
    plant(Some(canary));
    let faults = (0..seeds).filter_map(|seed| Some((seed, run(seed).err()?)));
    let mut faults = faults.map(|(seed, fault)| (seed, fault.lines().next().unwrap().to_owned()));
    let caught = faults.find(|(seed, fault)| {
        println!("{canary:?}: seed {seed}: {fault}");
        fault.contains(words)
    });
    plant(None);
    let (seed, _) = caught.unwrap_or_else(|| panic!("no seed catches {canary:?} with \"{words}\""));
    run(seed).unwrap_or_else(|fault| panic!("seed {seed}, without {canary:?}: {fault}"));
}

fn run_cluster(seed: u64) -> Result<RunReport, String> {
    runner::run(seed, Plan::cluster)
}

/// Declares a test for each canary, from a fragment of the expected failure and the function that runs
/// a seed.
macro_rules! caught {
    ($($name:ident: $module:ident::$canary:ident, $words:literal, $run:expr;)+) => {$(
        #[test]
        fn $name() {
            use $crate::cluster_simulation::{CANARY_SEEDS, catch};
            let canary = $module::canary::Canary::$canary;
            catch($module::canary::plant, canary, $words, CANARY_SEEDS, &$run);
        }
    )+};
}

use caught;

caught! {
    a_partition_that_is_deleted_with_its_leadership_is_caught:
        corelog_shard::DeletedWhenNotLed, "", run_cluster;
    a_leader_before_its_registration_is_caught:
        corelog_shard::LeadsBeforeRegistration, "", run_cluster;
    a_follower_that_counts_before_its_fsync_is_caught:
        partition::CountBeforeDurable, "", run_cluster;
    a_lost_wake_up_between_shards_is_caught:
        corelog_shard::LostFetchWakeUp, "withholds", |it| runner::run(it, Plan::progress_with_consumers);
    grants_that_outlive_their_acl_are_caught:
        corelog_security::GrantsKeptAfterChange, "it has withdrawn", run_security;
}
