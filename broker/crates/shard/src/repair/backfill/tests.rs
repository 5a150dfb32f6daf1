//! What a log with a hole asks of the other replicas, and which answers end its comparison.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_log::LogConfig;
use corelog_log::testing::rig::{EPOCH, batch, small_options, start, storage};
use corelog_protocol::record::patch_base_offset;
use corelog_runtime::Simulator;

use super::calls::has_unknown_gaps;
use super::*;

const HOLE: Range<Offset> = Offset::new(2)..Offset::new(4);

/// Runs `test` on a log that has the offsets below 6, except for [`HOLE`].
fn with_hole(provenance: Provenance, test: impl AsyncFnOnce(&Backfills, &Rc<PartitionLog>)) {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start(disk, small_options(), &[LogConfig::default()]).await;
        let log = &rig.logs[&0];
        for offset in [0, 1, 4, 5] {
            let mut bytes = batch(&[vec![7; 10]], 1).to_vec();
            patch_base_offset(&mut bytes, Offset::new(offset), EPOCH);
            log.append_as_is(&bytes).await.unwrap();
        }
        log.completeness.provenance.set(provenance);
        test(&Backfills::new(), log).await;
    });
}

fn has_hole(offsets: &OffsetRanges) -> bool {
    offsets.first_within(HOLE) == Some(HOLE)
}

#[test]
fn a_call_asks_to_keep_suspect_offsets_without_calling_them_lost() {
    with_hole(Provenance::RepairedWithoutMark, async |backfills, log| {
        log.completeness.was_compacted.set(true);
        backfills.opened(log, true);
        let call = backfills.get(log.id()).unwrap().call(Some(EPOCH));
        assert!(has_hole(&call.wanted()));
        assert!(call.lost.is_empty());
    });
}

#[test]
fn one_replica_does_not_end_the_comparison_of_a_compacted_log() {
    for (provenance, is_compacted, expected) in [
        (Provenance::RepairedWithoutMark, true, false),
        (Provenance::RepairedWithoutMark, false, true),
        (Provenance::Marked, true, true),
    ] {
        with_hole(provenance, async |backfills, log| {
            log.completeness.was_compacted.set(is_compacted);
            backfills.opened(log, true);
            let (backfill, batches) = (backfills.begin(log).unwrap(), batch(&[vec![7]], 1));
            let offsets = Offset::ZERO..log.log_end_offset();
            assert_eq!(backfill.is_conclusive(&batches, offsets), expected);
            assert!(!backfill.is_conclusive(&[], HOLE));
        });
    }
}

#[test]
fn a_replica_that_looks_compacted_explains_no_gap_of_a_repaired_log() {
    for (provenance, is_explained) in [
        (Provenance::RepairedWithoutMark, false),
        (Provenance::Appended, true),
    ] {
        with_hole(provenance, async |backfills, log| {
            backfills.compare_gaps(log, vec![HOLE]);
            let backfill = backfills.get(log.id()).unwrap();
            backfill.note_compacted_replica();
            assert_eq!(has_hole(&backfill.wanted()), !is_explained);
            assert_eq!(log.may_be_compacted(), is_explained);
        });
    }
}

#[test]
fn a_list_of_lost_offsets_does_not_replace_a_search() {
    with_hole(Provenance::Marked, async |backfills, log| {
        backfills.opened(log, true);
        assert!(has_unknown_gaps(log));
        backfills.search_before_copy(log);
        assert!(!backfills.is_settled(log.id()), "no follower is copied yet");
        assert!(!has_unknown_gaps(log));
        assert!(has_hole(&backfills.get(log.id()).unwrap().wanted()));
        assert_eq!(log.completeness.provenance.get(), Provenance::Marked);
    });
}
