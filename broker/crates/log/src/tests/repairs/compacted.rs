//! Repairs between replicas that are not equally compacted.

use std::time::Duration;

use corelog_runtime::sleep;
use futures_util::future::join;

use super::*;
use crate::CompactionConfig;
use crate::testing::rig::keyed_batch;

pub(super) fn compacted() -> LogConfig {
    LogConfig {
        compaction: Some(CompactionConfig {
            min_dirty_ratio: 0.0,
            delete_retention: Duration::ZERO,
            ..CompactionConfig::default()
        }),
        ..config()
    }
}

impl Replicas {
    pub(super) async fn compact(&self, replica: usize) {
        let log = self.log(replica);
        let readable = |id| (id == log.id()).then(|| log.log_end_offset());
        assert!(self.rig.shard.compact_next(readable).await.unwrap());
        self.settle(false).await;
    }

    /// Adds a segment with a record for each key.
    pub(super) async fn add_keys(&self, keys: &[u8]) {
        let batches = keys.iter().map(|key| record(*key, 1, None));
        self.add_segment(&batches.collect::<Vec<_>>()).await;
    }
}

/// Compaction removes the offsets 1, 3 and 5.
const KEYS: [u8; 10] = [0, 1, 2, 3, 4, 5, 1, 3, 5, 6];

#[test]
fn three_replicas_heal_although_only_one_is_compacted() {
    run(&mut Simulator::new(1), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(0).await;
        for (replica, offset) in [4, 8, 1].into_iter().enumerate() {
            replicas.flip(replica, offset, 100, 0);
        }
        replicas.repair_all().await;
        replicas.add_keys(&[7]).await;
        for replica in 0..REPLICAS {
            assert!(!replicas.is_corrupt(replica).await);
            replicas.compact(replica).await;
            assert_eq!(replicas.committed(replica).await, [0, 2, 4, 6, 7, 8, 9, 10]);
        }
    });
}

/// Scenario: each replica's corrupt batch hides, from the other, offsets that this one asks for.
#[test]
fn a_replica_needs_no_batches_that_it_has_compacted_away() {
    run(&mut Simulator::new(6), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(0).await;
        let written = replicas.file(0);
        let checksums = path(0, 0).with_extension("checksums");
        replicas.disk.lose(&checksums).unwrap();
        replicas.flip(0, 4, 100, 0);
        replicas.flip(1, 3, 100, 0);
        assert!(replicas.repair(0, &[1]).await.unwrap());
        assert!(replicas.file(0) == written);
        assert!(replicas.repair(1, &[0]).await.unwrap());
    });
}

/// Scenario: as above, but compaction has also rewritten the corrupt batch, so no replica has its
/// bytes.
#[test]
fn a_patch_that_differs_need_not_cover_the_gap_before_it() {
    run(&mut Simulator::new(8), &compacted(), async |replicas| {
        let mut batches = [0, 1, 2, 1, 2, 4].map(|key| record(key, 1, None));
        batches[2] = keyed_batch(&[vec![1; 700], vec![1; 700]], Some(&[2, 3]), 1000);
        replicas.add_segment(&batches).await;
        replicas.compact(0).await;
        replicas.flip(0, 2, 100, 0);
        replicas.flip(1, 1, 100, 0);
        for (replica, source) in [(0, 1), (1, 0)] {
            assert!(replicas.repair(replica, &[source]).await.unwrap());
            assert_eq!(replicas.committed(replica).await, [0, 2, 4, 5, 6]);
        }
    });
}

/// Scenario: as above, whichever field is hit, and whether or not the `.checksums` file is there. The
/// source cannot be repaired first.
#[test]
fn a_corrupt_header_needs_nothing_from_the_gaps_around_it() {
    let flips = (8..28)
        .chain([100])
        .flat_map(|it| [(it, true), (it, false)]);
    for (byte, has_checksums) in flips {
        run(&mut Simulator::new(9), &compacted(), async |replicas| {
            let mut batches = [0, 1, 2, 5, 1, 2, 5].map(|key| record(key, 1, None));
            batches[2] = keyed_batch(&[vec![1; 700], vec![1; 700]], Some(&[2, 3]), 1000);
            replicas.add_segment(&batches).await;
            replicas.compact(0).await;
            if !has_checksums {
                let checksums = path(0, 0).with_extension("checksums");
                replicas.disk.lose(&checksums).unwrap();
            }
            replicas.flip(0, 2, byte, 1);
            replicas.flip(1, 4, 100, 0);
            replicas.flip(1, 1, 100, 0);
            let repaired = replicas.repair(0, &[1]).await;
            assert!(matches!(repaired, Ok(true)), "byte {byte}: {repaired:?}");
            assert_eq!(replicas.committed(0).await, [0, 2, 5, 6, 7]);
        });
    }
}

#[test]
fn a_base_offset_is_put_back_although_the_source_is_corrupt_in_its_gap() {
    run(&mut Simulator::new(10), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(0).await;
        let written = replicas.file(0);
        replicas.flip(1, 3, 100, 0);
        for (byte, bit) in [(0, 7), (2, 0), (7, 1), (7, 2), (7, 3)] {
            replicas.flip(0, 4, byte, bit);
            assert!(replicas.repair(0, &[1]).await.unwrap());
            assert!(replicas.file(0) == written, "{byte} {bit}");
        }
    });
}

/// Scenario: the source has removed the last batch of the corrupt segment, since its own segment goes
/// on.
#[test]
fn a_segment_keeps_its_end_although_the_source_has_no_batch_there() {
    run(&mut Simulator::new(11), &compacted(), async |replicas| {
        let batches = [0, 1, 2, 2, 3].map(|key| record(key, 1, None));
        replicas.append_to(0, &batches[..3], EPOCH).await;
        replicas.settle(true).await;
        replicas.append_to(0, &batches[3..], EPOCH).await;
        replicas.append_to(1, &batches, EPOCH).await;
        replicas.settle(true).await;
        replicas.compact(1).await;
        replicas.flip(0, 2, 100, 0);
        assert!(replicas.repair(0, &[1]).await.unwrap());
        assert_eq!(replicas.committed(0).await, [0, 1, 3, 4]);
    });
}

/// Scenario: both have dropped a tombstone, and only the source has since removed the record of the
/// corrupt batch.
#[test]
fn a_tombstone_that_both_are_compacted_past_does_not_prevent_a_repair() {
    run(&mut Simulator::new(12), &compacted(), async |replicas| {
        let records = [(0, 1), (9, 1), (1, 1), (2, 1), (9, 0), (3, 1)];
        let batches = records.map(|(key, value)| record(key, value, None));
        replicas.add_segment(&batches).await;
        for key in [4, 5] {
            replicas.add_keys(&[key]).await;
            replicas.compact(0).await;
            replicas.compact(1).await;
        }
        assert!(replicas.log(0).dropped_tombstones_end() > Offset::new(4));
        replicas.add_keys(&[1]).await;
        replicas.compact(1).await;
        replicas.flip(0, 2, 100, 0);
        assert!(replicas.repair(0, &[1]).await.unwrap());
        assert_eq!(replicas.committed(0).await, [0, 3, 5, 6, 7, 8]);
    });
}

#[test]
fn a_base_offset_that_moves_within_a_gap_is_put_back() {
    run(&mut Simulator::new(2), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(0).await;
        replicas.compact(1).await;
        let written = replicas.file(0);
        // Into the gap, onto the next batch, and before the previous one.
        for (offset, bit) in [(2, 0), (4, 1), (4, 2)] {
            replicas.flip(0, offset, 7, bit);
            assert!(replicas.is_corrupt(0).await);
            assert!(replicas.repair(0, &[1]).await.unwrap());
            assert!(replicas.file(0) == written, "{offset} {bit}");
        }
    });
}

/// Scenario: the source's base offset has moved too.
#[test]
fn a_base_offset_that_has_moved_in_the_source_is_not_copied() {
    // This replica's has moved as well, or the batch that the source has moved fails its CRC here.
    for (offset, byte) in [(2, 7), (4, 100)] {
        run(&mut Simulator::new(13), &compacted(), async |replicas| {
            replicas.add_keys(&KEYS).await;
            for replica in 0..REPLICAS {
                replicas.compact(replica).await;
            }
            let written = replicas.file(0);
            replicas.flip(0, offset, byte, 0);
            replicas.flip(1, 4, 7, 0);
            let repaired = replicas.repair(0, &[1]).await;
            assert!(
                matches!(repaired, Err(RepairError::NoSource { .. })),
                "{offset}: {repaired:?}"
            );
            assert!(replicas.log(1).is_corrupt());
            replicas.repair_all().await;
            assert!((0..REPLICAS).all(|it| replicas.file(it) == written));
        });
    }
}

/// Scenario: compaction comes before the scrub, and would give the moved batch new checksums.
#[test]
fn compaction_reports_a_base_offset_that_has_moved_within_a_gap() {
    run(&mut Simulator::new(14), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(0).await;
        replicas.flip(0, 2, 7, 0);
        let corrupt = replicas.file(0);
        replicas.add_keys(&[0]).await;
        replicas.compact(0).await;
        let reported = replicas.log(0).corrupt_segments();
        assert_eq!(Vec::from_iter(reported.into_keys()), [Offset::ZERO]);
        assert!(replicas.file(0) == corrupt);
        assert!(replicas.repair(0, &[1]).await.unwrap());
        replicas.compact(0).await;
        assert_eq!(replicas.committed(0).await, [2, 4, 6, 7, 8, 9, 10]);
    });
}

#[test]
fn a_corrupt_or_stale_file_of_checksums_does_not_stop_compaction() {
    for is_stale in [false, true] {
        run(&mut Simulator::new(15), &compacted(), async |replicas| {
            let (disk, checksums) = (&replicas.disk, path(0, 0).with_extension("checksums"));
            replicas.add_keys(&KEYS).await;
            let stale = disk.contents(&checksums).unwrap();
            replicas.compact(0).await;
            match is_stale {
                true => {
                    disk.lose(&checksums).unwrap();
                    disk.put(&checksums, &stale).unwrap();
                }
                false => disk.flip_bit(&checksums, 32, 0).unwrap(),
            }
            replicas.add_keys(&[0]).await;
            replicas.compact(0).await;
            assert_eq!(replicas.committed(0).await, [2, 4, 6, 7, 8, 9, 10]);
            assert!(!replicas.is_corrupt(0).await);
        });
    }
}

#[test]
fn compaction_resumes_after_a_repair() {
    run(&mut Simulator::new(3), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.flip(0, 2, 100, 0);
        replicas.compact(0).await;
        assert_eq!(replicas.rig.shard.stats().uncleanable_partitions, 1);
        assert!(replicas.repair(0, &[1]).await.unwrap());
        replicas.compact(0).await;
        assert_eq!(replicas.committed(0).await, [0, 2, 4, 6, 7, 8, 9]);
    });
}

/// Scenario: the compacted replica has no transaction index any more, so consumers would get the
/// aborted record that a patch brings back.
#[test]
fn an_aborted_record_does_not_come_back() {
    run(&mut Simulator::new(4), &compacted(), async |replicas| {
        let plain = |key| record(key, 1, None);
        let batches = [
            plain(0),
            record(9, 1, Some(7)),
            plain(1),
            abort(7),
            plain(2),
        ];
        replicas.add_segment(&batches).await;
        replicas.compact(0).await;
        replicas.spoil_header(0, 1);
        let repaired = replicas.repair(0, &[1]).await;
        assert!(
            matches!(repaired, Err(RepairError::NoSource { .. })),
            "{repaired:?}"
        );
        replicas.compact(2).await;
        assert!(replicas.repair(0, &[1, 2]).await.unwrap());
        assert_eq!(replicas.committed(0).await, [0, 2, 4]);
    });
}

/// Scenario: one replica has dropped a tombstone. A patch in either direction would leave the
/// deleted value without it.
#[test]
fn a_deleted_key_does_not_come_back() {
    run(&mut Simulator::new(5), &compacted(), async |replicas| {
        let records = [(0, 1), (9, 1), (1, 1), (2, 1), (9, 0), (3, 1), (4, 1)];
        let batches = records.map(|(key, value)| record(key, value, None));
        replicas.add_segment(&batches).await;
        replicas.compact(0).await;
        replicas.add_keys(&[5]).await;
        replicas.compact(0).await;
        assert_eq!(replicas.committed(0).await, [0, 2, 3, 5, 6, 7]);
        replicas.spoil_header(1, 4);
        let repaired = replicas.repair(1, &[0]).await;
        assert!(
            matches!(repaired, Err(RepairError::NoSource { .. })),
            "{repaired:?}"
        );
        // The range spans the deleted value's offset, which the source still has.
        replicas.spoil_header(0, 2);
        assert!(replicas.repair(0, &[2]).await.unwrap());
        assert_eq!(replicas.committed(0).await, [0, 2, 3, 5, 6, 7]);
    });
}

/// Scenario: a compaction is past the corrupt segment when the repair begins, and goes on to drop a
/// tombstone. The source still has the deleted value.
#[test]
fn a_deleted_key_does_not_come_back_beside_a_running_compaction() {
    run(&mut Simulator::new(7), &compacted(), async |replicas| {
        let records = [(0, 1), (9, 1), (1, 1), (2, 1), (9, 0), (3, 1)];
        let batches = records.map(|(key, value)| record(key, value, None));
        replicas.add_segment(&batches).await;
        replicas.compact(0).await;
        // Without these CRCs, no patch is known to be identical.
        let checksums = path(0, 0).with_extension("checksums");
        replicas.disk.lose(&checksums).unwrap();
        replicas.flip(0, 2, 100, 0);
        replicas.flip(0, 2, 18, 0);
        assert!(replicas.is_corrupt(0).await);
        let (log, corrupt) = (replicas.log(0), replicas.file(0));
        let running = log.compaction.begin().await;
        let compaction = async {
            sleep(Duration::from_secs(1)).await;
            log.note_dropped_tombstones(Offset::new(5));
            drop(running);
        };
        let (repaired, ()) = join(replicas.repair(0, &[1]), compaction).await;
        assert!(
            matches!(repaired, Err(RepairError::NoSource { .. })),
            "{repaired:?}"
        );
        assert!(replicas.file(0) == corrupt);
    });
}

/// The patch empties the segment's first batch, so its length and its first CRC both change.
#[test]
fn a_crash_at_any_step_of_a_repair_that_changes_the_segment_loses_nothing() {
    let prepare = async |replicas: &Replicas| {
        replicas.add_keys(&[0, 1, 2]).await;
        replicas.add_keys(&[0]).await;
        replicas.compact(1).await;
        replicas.flip(0, 0, 100, 0);
    };
    stop_at_every_step(&compacted(), prepare, &[1, 2, 3]);
}
