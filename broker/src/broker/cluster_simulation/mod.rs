//! Whole brokers on simulated machines, under one seed.
//!
//! Three to five nodes form a cluster from equal configurations, or join a single broker. While [`clients`]
//! change topics and voters, produce, commit and run transactions, [`faults`] take power, processes, routes and
//! disks away. Then everything heals. The [`model`] checks as the story goes, and at its end:
//!
//! - A term has one leader, and so has an epoch of a partition.
//! - Images of one offset are equal, none takes back what an earlier one had, and none lacks a command that was
//!   answered. No start finds less on its disk than a shard had applied.
//! - An acknowledged record stands at its offset, unless its durability allowed the loss or its disk is gone. No
//!   record is there twice, no commit is lost, and every transaction is whole.
//! - Within 30 virtual seconds of the healing every node serves, and every partition takes produces.
//!
//! A fault is told with all that was done to the cluster. `RUST_LOG=info` adds what the brokers log.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod chance;
mod clients;
mod cluster;
mod faults;
mod model;
mod plan;
mod process;
mod story;

use crate::runtime::sim::seeds;
use crate::{controller, shard};
use model::Counts;
use plan::Plan;

/// So many seeds see everything happen that is counted.
const SEEDS_THAT_SEE_ALL: usize = 100;
/// Within so many seeds each planted bug shows.
const SEEDS_OF_A_CANARY: u64 = 200;

const OF_EVERY_BROKER: &[&str] = &[
    "clean stops",
    "commands answered",
    "commits acknowledged",
    "kills",
    "power cuts",
    "records acknowledged",
    "records lost as allowed",
    "transactions aborted",
    "transactions committed",
];
const OF_A_CLUSTER: &[&str] = &[
    "brokers removed",
    "changes of voters",
    "elections",
    "lost disks",
    "snapshots installed",
];

#[test]
fn a_cluster_keeps_its_promises() {
    run_seeds(
        6,
        Plan::cluster,
        1,
        &[OF_EVERY_BROKER, OF_A_CLUSTER].concat(),
    );
}

#[test]
fn every_seed_leaves_one_trace_twice() {
    run_seeds(
        3,
        Plan::cluster,
        2,
        &[OF_EVERY_BROKER, OF_A_CLUSTER].concat(),
    );
}

#[test]
fn a_single_broker_is_killed_again_and_again() {
    run_seeds(4, Plan::single_broker, 2, OF_EVERY_BROKER);
}

/// Runs each seed so many times, and prints how often what happened in all seeds together.
fn run_seeds(usual: u64, plan: fn() -> Plan, times: usize, expected: &[&str]) {
    let mut totals = Counts::new();
    let seeds = seeds(usual);
    let count = seeds.len();
    for seed in seeds {
        let run = || story::run(seed, plan).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
        let first = run();
        for _ in 1..times {
            assert_eq!(run(), first, "seed {seed} takes two ways");
        }
        for (what, times) in first.counts {
            *totals.entry(what).or_default() += times;
        }
    }
    println!("{count} seeds: {totals:?}");
    let missing = expected.iter().find(|what| !totals.contains_key(*what));
    assert!(
        count < SEEDS_THAT_SEE_ALL || missing.is_none(),
        "no {missing:?}"
    );
}

macro_rules! caught {
    ($($name:ident: $module:ident, $canary:ident;)+) => {$(
        #[test]
        fn $name() {
            let run = |seed| story::run(seed, Plan::cluster);
            $module::canary::plant(Some($module::canary::Canary::$canary));
            let caught = (0..SEEDS_OF_A_CANARY).find_map(|seed| Some((seed, run(seed).err()?)));
            $module::canary::plant(None);
            let (seed, fault) = caught.expect("no seed caught it");
            println!("{}: seed {seed}: {}", stringify!($canary), fault.lines().next().unwrap());
            assert_eq!(run(seed).err(), None, "without the bug");
        }
    )+};
}

caught! {
    an_image_that_is_shown_before_its_flush_is_caught: controller, ImageBeforeFlush;
    a_partition_that_is_deleted_with_its_leadership_is_caught: shard, DeletedWhenNotLed;
    a_leader_before_its_registration_is_caught: shard, LeadsBeforeRegistration;
}
