//! Repairs beside a base offset that may have moved within a gap.

use super::compacted::compacted;
use super::*;

/// Compaction removes the offsets 1, 3 and 5.
const KEYS: [u8; 10] = [0, 1, 2, 3, 4, 5, 1, 3, 5, 6];
const COMPACTED: [i64; 7] = [0, 2, 4, 6, 7, 8, 9];

impl Replicas {
    fn lose_checksums(&self, replica: usize) {
        let checksums = path(replica, 0).with_extension("checksums");
        self.disk.lose(&checksums).unwrap();
    }

    /// Asserts that replica 0 stays as it is, for this reason.
    async fn assert_refused(&self, sources: &[usize], reason: &str) {
        let corrupt = self.file(0);
        let error = self.repair(0, sources).await.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        assert!(self.file(0) == corrupt);
    }
}

/// Replica 1 has the batch of offset 4 at offset 5, and `hide` keeps it from finding that out.
fn assert_move_is_not_copied(hide: impl Fn(&Replicas)) {
    run(&mut Simulator::new(1), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        for replica in 0..REPLICAS {
            replicas.compact(replica).await;
        }
        let written = replicas.file(0);
        replicas.flip(0, 4, 100, 0);
        replicas.flip(1, 4, 7, 0);
        hide(&replicas);
        replicas.assert_refused(&[1], "no second one").await;
        assert!(replicas.repair(0, &[1, 2]).await.unwrap());
        assert!(replicas.file(0) == written);
    });
}

#[test]
fn a_move_is_not_copied_from_a_source_without_checksums() {
    assert_move_is_not_copied(|replicas| replicas.lose_checksums(1));
}

#[test]
fn a_move_is_not_copied_from_a_source_with_another_corrupt_batch() {
    for byte in [10, 16, 18, 100] {
        assert_move_is_not_copied(|replicas| replicas.flip(1, 9, byte, 0));
    }
}

/// Scenario: the read goes on from where the last one ended, and so needs no search.
#[test]
fn a_source_whose_search_meets_corruption_is_in_doubt() {
    run(&mut Simulator::new(2), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(1).await;
        let (log, end) = (replicas.log(1), Offset::new(10));
        replicas.flip(1, 4, 7, 0);
        let from = log
            .read_unconfirmed(Offset::new(2), end, 1)
            .await
            .unwrap()
            .next_offset;
        replicas.flip(1, 2, 100, 0);
        let searched = log.place_in_file(from).await;
        assert!(searched.is_err_and(|it| it.is_corruption()));
        let read = log.read_for_repair(from..Offset::new(6), end).await;
        assert!(read.unwrap().are_offsets_in_doubt);
    });
}

/// Scenario: the source has removed the batch of offset 5, and another of its length has moved there.
#[test]
fn a_batch_that_has_moved_onto_the_corrupt_one_does_not_replace_it() {
    run(&mut Simulator::new(3), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(1).await;
        (0..2).for_each(|replica| replicas.lose_checksums(replica));
        replicas.flip(0, 5, 100, 0);
        replicas.flip(1, 4, 7, 0);
        replicas.assert_refused(&[1], "no second one").await;
    });
}

/// Scenario: the sources have also removed the batch before the corrupt one.
#[test]
fn a_gap_that_is_in_doubt_needs_a_second_source() {
    run(&mut Simulator::new(4), &compacted(), async |replicas| {
        replicas.add_keys(&[0, 1, 2, 3, 4, 5, 2, 3, 6, 7]).await;
        for source in [1, 2] {
            replicas.compact(source).await;
            replicas.lose_checksums(source);
        }
        replicas.flip(0, 3, 100, 0);
        replicas.assert_refused(&[1], "no second one").await;
        assert!(replicas.repair(0, &[1, 2]).await.unwrap());
        assert_eq!(replicas.committed(0).await, [0, 1, 2, 4, 5, 6, 7, 8, 9]);
    });
}

/// Scenario: the source has the corrupt batch at the offset of a neighbour that it has removed.
#[test]
fn a_batch_that_has_moved_out_of_the_range_is_not_taken_for_removed() {
    run(&mut Simulator::new(9), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(1).await;
        replicas.lose_checksums(1);
        replicas.flip(0, 4, 100, 0);
        replicas.flip(1, 4, 7, 0);
        replicas.assert_refused(&[1], "no second one").await;
    });
}

/// Scenario: the only source has removed the corrupt batch, and cannot confirm that gap.
#[test]
fn a_flip_in_the_fields_of_a_header_is_undone_without_a_source_that_confirms_it() {
    for byte in (21..61).step_by(4) {
        run(&mut Simulator::new(10), &compacted(), async |replicas| {
            replicas.add_keys(&[0, 1, 2, 3, 4, 5, 2, 3, 6, 7]).await;
            replicas.compact(1).await;
            replicas.lose_checksums(1);
            let written = replicas.file(0);
            replicas.flip(0, 3, byte, 3);
            assert!(replicas.repair(0, &[1]).await.unwrap(), "byte {byte}");
            assert!(replicas.file(0) == written, "byte {byte}");
        });
    }
}

#[test]
fn corrupt_records_do_not_put_a_source_in_doubt() {
    run(&mut Simulator::new(5), &compacted(), async |replicas| {
        replicas.add_keys(&[0, 1, 2, 3, 4, 5, 2, 3, 6, 7]).await;
        replicas.compact(1).await;
        replicas.flip(0, 3, 100, 0);
        replicas.flip(1, 8, 100, 0);
        assert!(replicas.repair(0, &[1]).await.unwrap());
    });
}

#[test]
fn the_corrupt_header_confirms_a_batch_that_compaction_has_rewritten() {
    run(&mut Simulator::new(6), &compacted(), async |replicas| {
        let mut batches = [0, 1, 2, 4].map(|key| record(key, 1, None));
        let values = [vec![1; 700], vec![1; 700]];
        batches[1] = crate::testing::rig::keyed_batch(&values, Some(&[3, 2]), 1000);
        replicas.add_segment(&batches).await;
        replicas.compact(1).await;
        replicas.lose_checksums(1);
        replicas.flip(0, 1, 100, 0);
        assert!(replicas.repair(0, &[1]).await.unwrap());
        assert!(replicas.file(0) == replicas.file(1));
    });
}

/// Scenario: the corrupt batch keeps the scan from checking its piece, and a patch that is not
/// confirmed would remove the `.checksums` file.
#[test]
fn a_patch_does_not_hide_a_move_in_the_repaired_segment() {
    run(&mut Simulator::new(7), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(0).await;
        replicas.compact(1).await;
        assert_eq!(replicas.committed(0).await, COMPACTED);
        replicas.flip(0, 8, 100, 0);
        replicas.flip(0, 2, 7, 0);
        replicas.assert_refused(&[1], "a base offset near it").await;
    });
}

/// Scenario: a truncation to offset 3 would cut the file at the batch of offset 2, which claims a later
/// one.
#[test]
fn a_truncation_point_is_not_at_a_batch_that_has_moved_past_it() {
    for (byte, bit) in [(7, 2), (1, 0)] {
        run(&mut Simulator::new(8), &compacted(), async |replicas| {
            replicas.add_keys(&KEYS).await;
            replicas.compact(0).await;
            replicas.flip(0, 2, byte, bit);
            let place = replicas.log(0).place_in_file(Offset::new(3)).await;
            assert!(place.is_err_and(|it| it.is_corruption()), "byte {byte}");
        });
    }
}
