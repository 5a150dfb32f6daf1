//! Scenario: a flipped bit moves a batch within a gap. Its CRC is still right, so a consumer would
//! get it at a wrong offset, or skip it.

use corelog_runtime::sim::ReadFault;

use super::compacted::compacted;
use super::*;

/// Compaction leaves [`KEPT`]. The batches at 2, 5 and 10 can move up or down, also until they touch
/// a neighbour.
const KEYS: [u8; 14] = [0, 9, 1, 9, 9, 2, 9, 9, 3, 9, 4, 9, 9, 5];
const KEPT: [i64; 7] = [0, 2, 5, 8, 10, 12, 13];

/// The base offsets that a consumer gets, and whether it then meets corruption.
async fn consume(log: &PartitionLog, from: i64, max_bytes: usize) -> (Vec<i64>, bool) {
    log.read_aheads.clear();
    let (mut offsets, mut at) = (Vec::new(), Offset::new(from));
    while at < log.log_end_offset() {
        let read = match log.read(at, log.log_end_offset(), max_bytes).await {
            Ok(read) => read,
            Err(error) if error.is_corruption() => return (offsets, true),
            Err(error) => panic!("{error}"),
        };
        assert!(read.next_offset > at, "the reader waits for ever at {at}");
        let bytes = read.to_bytes();
        offsets.extend(split_batches(&bytes).map(|it| it.unwrap().base_offset().get()));
        at = read.next_offset;
    }
    (offsets, false)
}

/// Counts the consumers that get a wrong result, over all flips of the low bits of a base offset.
fn misled_consumers(was_read_before: bool) -> usize {
    run(&mut Simulator::new(1), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(0).await;
        let (log, mut misled) = (replicas.log(0), 0);
        let size = replicas.file(0).len() / KEPT.len();
        for (index, bit) in (0..KEPT.len()).flat_map(|it| [0, 1, 2].map(|bit| (it, bit))) {
            let position = (index * size + 7) as u64;
            let flip = || replicas.disk.flip_bit(&path(0, 0), position, bit).unwrap();
            if was_read_before {
                assert_eq!(consume(log, 0, 1 << 20).await, (KEPT.to_vec(), false));
            }
            flip();
            for (from, max_bytes) in (0..14).flat_map(|it| [(it, 1 << 20), (it, 1)]) {
                let expected = &KEPT[KEPT.partition_point(|it| *it < from)..];
                let (got, is_reported) = consume(log, from, max_bytes).await;
                let is_right = expected.starts_with(&got) && (is_reported || got == expected);
                misled += usize::from(!is_right);
            }
            flip();
        }
        misled
    })
}

#[test]
fn no_consumer_gets_or_skips_a_batch_that_has_moved() {
    assert_eq!([false, true].map(misled_consumers), [0, 0]);
}

#[test]
fn reads_that_ignore_the_checksums_are_caught() {
    let misled = Canary::ReadsNotChecked.planted(|| misled_consumers(false));
    assert!(misled > 0);
}

#[test]
fn a_read_has_a_moved_batch_repaired() {
    run(&mut Simulator::new(2), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(0).await;
        replicas.compact(1).await;
        replicas.flip(0, 2, 7, 0);
        // The batch has left the offsets that are asked for.
        let read = replicas
            .log(0)
            .read(Offset::new(1), Offset::new(3), 1)
            .await;
        assert!(read.is_err_and(|it| it.is_corruption()));
        assert!(replicas.log(0).is_corrupt());
        assert!(replicas.repair(0, &[1]).await.unwrap());
        assert_eq!(replicas.committed(0).await, KEPT);
    });
}

/// A follower's active segment has gaps, several pieces, and its last batches only in the tail.
#[test]
fn a_move_is_noticed_in_an_active_segment() {
    run(&mut Simulator::new(3), &compacted(), async |replicas| {
        let (log, offsets) = (replicas.log(0), Vec::from_iter((0..120).map(|it| 2 * it)));
        let mut batch = crate::testing::rig::batch(&[vec![1; 20_000]], 1).to_vec();
        batch[12..16].copy_from_slice(&EPOCH.get().to_be_bytes());
        for offset in &offsets {
            if *offset == 236 {
                replicas.settle(false).await;
            }
            batch[..8].copy_from_slice(&i64::to_be_bytes(*offset));
            log.append_as_is(&batch).await.unwrap();
        }
        assert_eq!(consume(log, 0, 1 << 20).await, (offsets.clone(), false));
        for moved in [220, 120, 2] {
            replicas.flip(0, moved, 7, 0);
            let (got, is_reported) = consume(log, 0, 1 << 20).await;
            assert!(is_reported && offsets.starts_with(&got), "{moved}: {got:?}");
        }
    });
}

#[test]
fn a_file_of_checksums_that_is_stale_corrupt_or_missing_stops_no_read() {
    run(&mut Simulator::new(4), &compacted(), async |replicas| {
        let file = |replica| path(replica, 0).with_extension("checksums");
        replicas.add_keys(&KEYS).await;
        let stale = replicas.disk.contents(&file(0)).unwrap();
        for replica in 0..REPLICAS {
            replicas.compact(replica).await;
        }
        let storage = &replicas.log(0).resources.storage;
        storage.replace_file(&file(0), &stale).await.unwrap();
        replicas.disk.flip_bit(&file(1), 33, 0).unwrap();
        replicas.disk.lose(&file(2)).unwrap();
        for replica in 0..REPLICAS {
            assert_eq!(replicas.committed(replica).await, KEPT);
        }
    });
}

#[test]
fn lost_checksums_are_computed_again_but_not_from_a_corrupt_header() {
    run(&mut Simulator::new(5), &compacted(), async |replicas| {
        let file = |replica| path(replica, 0).with_extension("checksums");
        replicas.add_keys(&KEYS).await;
        for replica in 0..REPLICAS {
            replicas.compact(replica).await;
        }
        (0..2).for_each(|replica| replicas.disk.lose(&file(replica)).unwrap());
        assert_eq!(replicas.committed(0).await, KEPT);
        replicas.log(0).complete_checksums().await.unwrap();
        assert_eq!(
            replicas.disk.contents(&file(0)),
            replicas.disk.contents(&file(2))
        );
        replicas.flip(0, 2, 7, 0);
        assert_eq!(consume(replicas.log(0), 0, 1).await, (Vec::new(), true));

        replicas.flip(1, 2, 7, 2);
        replicas.log(1).complete_checksums().await.unwrap();
        assert!(replicas.log(1).is_corrupt());
        assert_eq!(replicas.disk.contents(&file(1)), None);
    });
}

/// Scenario: a follower restarts with gaps in its active segment, and no compaction comes.
#[test]
fn an_active_segment_gets_its_checksums_back_after_a_restart() {
    let append = async |log: &PartitionLog, offset: i64| {
        let mut batch = record(1, 1, None).to_vec();
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[12..16].copy_from_slice(&EPOCH.get().to_be_bytes());
        log.append_as_is(&batch).await.unwrap();
        log.flush().await.unwrap();
    };
    let mut simulator = Simulator::new(7);
    run(&mut simulator, &compacted(), async |replicas| {
        for offset in KEPT {
            append(replicas.log(0), offset).await;
        }
    });
    simulator.crash();
    run(&mut simulator, &compacted(), async |replicas| {
        append(replicas.log(0), 20).await;
        replicas.log(0).complete_checksums().await.unwrap();
    });
    simulator.crash();
    run(&mut simulator, &compacted(), async |replicas| {
        replicas.flip(0, 2, 7, 0);
        assert_eq!(consume(replicas.log(0), 0, 1).await, (Vec::new(), true));
    });
}

#[test]
fn a_read_fails_while_the_checksums_cannot_be_read() {
    run(&mut Simulator::new(6), &compacted(), async |replicas| {
        replicas.add_keys(&KEYS).await;
        replicas.compact(0).await;
        let (disk, checksums) = (&replicas.disk, path(0, 0).with_extension("checksums"));
        disk.fail_reads(move |_, file| (file == checksums).then_some(ReadFault::Device));
        let read = replicas.log(0).read(Offset::ZERO, Offset::new(14), 1).await;
        assert!(matches!(read, Err(crate::ReadError::Io { .. })));
        disk.clear_faults();
        assert_eq!(replicas.committed(0).await, KEPT);
    });
}
