//! A few seeds of read errors, copies and snapshots. The simulation crate runs more, optimised.

use crate::testing::volume_faults::run_seeds;

#[test]
fn no_read_error_copy_or_snapshot_takes_an_acknowledged_record() {
    run_seeds(5);
}
