//! A few seeds of read errors, copies and snapshots. The simulation crate runs more, optimised.

use crate::testing::volume_faults::{Mix, run_seed, run_seeds};

#[test]
fn no_read_error_copy_or_snapshot_takes_an_acknowledged_record() {
    run_seeds(5);
}

/// A power cut undoes the trimming of a truncated segment, and the next run is killed before a checkpoint.
#[test]
fn a_file_that_is_left_from_a_truncation_makes_no_partition_suspect() {
    assert_eq!(run_seed(1_799_148_435, Mix::ReadErrors), Ok(()));
}

/// A snapshot holds such a file, and the first run after its restore cannot open the partition.
#[test]
fn a_restored_file_that_is_left_from_a_truncation_makes_no_partition_suspect() {
    assert_eq!(run_seed(1_799_569_964, Mix::All), Ok(()));
}
