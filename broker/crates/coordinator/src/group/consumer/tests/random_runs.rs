//! Randomized tests that no partition ever has two owners or stays unassigned. They reach corner
//! cases such as a lost revocation, followed by a crash and a rejoin under a new id during
//! coordinator failover. Canaries prove that the checks can fail.

use corelog_runtime::testing::seeds_for_steps;

use super::simulation::{Fault, Simulation};
use crate::group::consumer::canary::Canary;

/// The total number of random steps. `CORELOG_TEST_STEPS` overrides it.
const STEPS: u64 = 60_000;
/// Random steps of one seed, between which the group is left to settle.
const STEPS_OF_SEED: u64 = 600;
const STEPS_UNTIL_SETTLED: u64 = 100;

#[test]
fn no_partition_has_two_owners_and_every_group_left_alone_settles() {
    for seed in seeds_for_steps(STEPS, STEPS_OF_SEED) {
        run_seed(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault:?}"));
    }
}

#[test]
fn a_coordinator_that_gives_away_what_is_still_held_is_caught() {
    Canary::TwoOwners.assert_is_caught(100, run_seed, |f| matches!(f, Fault::TwoOwners(_)));
}

#[test]
fn a_coordinator_that_forgets_what_fenced_members_held_is_caught() {
    Canary::LostPartition.assert_is_caught(100, run_seed, |f| matches!(f, Fault::LostPartition(_)));
}

#[test]
fn a_coordinator_that_waits_for_a_revocation_forever_is_caught() {
    Canary::StuckRebalance.assert_is_caught(100, run_seed, |f| matches!(f, Fault::Unsettled(_)));
}

#[test]
fn a_coordinator_that_lets_old_epochs_in_is_caught() {
    Canary::ForgottenFence.assert_is_caught(100, run_seed, |f| matches!(f, Fault::NotFenced(_)));
}

fn run_seed(seed: u64) -> Result<(), Fault> {
    let mut simulation = Simulation::new(seed);
    for step in 1..=STEPS_OF_SEED {
        simulation.step()?;
        if step % STEPS_UNTIL_SETTLED == 0 {
            simulation.settle()?;
        }
    }
    Ok(())
}
