//! A volume fails reads for a while, a folder is moved by `cp`, or a snapshot is copied back. None
//! of these damages a byte, so the next start on a healthy disk must serve every acknowledged record.
//! The scenario is in `corelog_log::testing::volume_faults`.
//!
//! A start with read errors may fail or leave partitions unserved, but those that it serves must be
//! complete. This simulation has no metadata and no replicas.

use std::panic::catch_unwind;

use corelog_log::canary::Canary;
use corelog_log::testing::volume_faults::{Mix, run_seed, run_seeds};

#[test]
fn no_read_error_copy_or_snapshot_takes_an_acknowledged_record() {
    run_seeds(50);
}

#[test]
fn a_start_that_takes_unreadable_for_corrupt_is_caught() {
    assert_is_caught(Canary::UnreadableTakenForCorrupt, Mix::ReadErrors);
}

#[test]
fn a_start_that_does_not_fsync_a_copy_is_caught() {
    assert_is_caught(Canary::StartNotSynced, Mix::UnsyncedCopies);
}

#[test]
fn a_start_that_takes_a_snapshot_for_a_crash_is_caught() {
    assert_is_caught(Canary::CopyIgnored, Mix::Snapshots);
}

/// Asserts that some seed fails with the canary and passes without it.
fn assert_is_caught(canary: Canary, mix: Mix) {
    // The bug may also make the workload panic on what it reads. Such a seed does not count.
    let shows = |seed: &u64| matches!(catch_unwind(|| run_seed(*seed, mix)), Ok(Err(_)));
    let caught = canary.planted(|| (0..500).find(shows));
    let seed = caught.unwrap_or_else(|| panic!("no seed caught {canary:?}"));
    assert_eq!(run_seed(seed, mix), Ok(()), "without the bug");
}
