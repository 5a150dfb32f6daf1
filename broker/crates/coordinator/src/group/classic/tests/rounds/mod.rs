//! Seeded simulation of a classic group. Clients join, leave, crash, stall and restart, topics
//! grow, and the coordinator fails over. Invariants:
//!
//! * no partition has two owners in one generation;
//! * a replaced static member stays fenced;
//! * every request gets exactly one response, within the rebalance timeouts;
//! * every rebalance ends within those timeouts;
//! * once faults stop, the group becomes Stable and every partition has an owner.
//!
//! The canaries are bugs that well-behaved clients would not expose for months: accepting
//! assignments from any leader, missing a departure, waiting forever for a member, and not fencing
//! a static member.

mod inject_fault;
mod invariants;
mod process;
mod subscription;
mod world;

use corelog_runtime::testing::seeds_for_steps;

use invariants::Fault;
use world::World;

use crate::group::classic::canary::Canary;

/// The total number of random steps. `CORELOG_TEST_STEPS` overrides it.
const STEPS: u64 = 40_000;
/// Steps before faults stop and convergence is checked.
const STEPS_PER_SEED: u64 = 2_000;

fn run_seed(seed: u64) -> Result<(), Fault> {
    let mut world = World::new(seed);
    for _ in 0..STEPS_PER_SEED {
        world.step()?;
    }
    world.settle()
}

#[test]
fn groups_survive_what_their_members_do() {
    for seed in seeds_for_steps(STEPS, STEPS_PER_SEED) {
        run_seed(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault:?}"));
    }
}

#[test]
fn a_second_leader_is_caught() {
    Canary::AnyLeaderAssigns
        .assert_is_caught(100, run_seed, |fault| matches!(fault, Fault::TwoOwners(_)));
}

#[test]
fn an_overlooked_departure_is_caught() {
    Canary::DepartureUnnoticed.assert_is_caught(100, run_seed, |fault| {
        matches!(fault, Fault::LostPartition(_))
    });
}

#[test]
fn a_rebalance_without_end_is_caught() {
    Canary::JoinDeadlineForgotten.assert_is_caught(100, run_seed, |fault| {
        matches!(fault, Fault::StuckRebalance(_) | Fault::NoResponse(_))
    });
}

#[test]
fn a_forgotten_fence_is_caught() {
    Canary::FenceForgotten
        .assert_is_caught(100, run_seed, |fault| matches!(fault, Fault::NotFenced(_)));
}

#[test]
fn a_reply_sent_twice_is_caught() {
    Canary::RespondedTwice.assert_is_caught(100, run_seed, |fault| {
        matches!(fault, Fault::RespondedTwice(_))
    });
}
