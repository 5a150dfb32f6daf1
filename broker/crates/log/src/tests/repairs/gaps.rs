//! A log gets back the batches that a repair gave up. Replica 0 lacks its first and third segment,
//! and batches within its second and its active one.

use corelog_protocol::BrokerId;

use super::*;
use crate::gaps::{Insertion, find};
use crate::inspect::SegmentManifest;
use crate::{LOST_OFFSETS, Provenance};

const GAPS: [(i64, i64); 4] = [(0, 4), (5, 7), (8, 12), (13, 14)];

fn offsets((start, end): (i64, i64)) -> Range<Offset> {
    Offset::new(start)..Offset::new(end)
}

/// `batch` makes the 16 batches of replica 1.
fn with_gaps(seed: u64, batch: impl Fn(u8) -> Bytes) -> Simulator {
    let mut simulator = Simulator::new(seed);
    let id = run(&mut simulator, &config(), async |replicas| {
        for number in 0..16 {
            replicas.append_to(1, &[batch(number)], EPOCH).await;
            let at = Offset::new(number.into());
            let read = replicas.log(1).read(at, Offset::MAX, 1).await.unwrap();
            if ![5, 6, 13].contains(&number) {
                replicas
                    .log(0)
                    .append_as_is(&read.to_bytes())
                    .await
                    .unwrap();
            }
            if number % 4 == 3 {
                replicas.settle(number < 12).await;
            }
        }
        replicas.rig.shard.close().await.unwrap();
        replicas.log(0).id()
    });
    simulator.kill();
    let disk = simulator.disk();
    for (file, _) in disk.files() {
        if file.extension().is_some_and(|it| it == "checkpoint") {
            let reset = SegmentManifest::reset(&disk.contents(&file).unwrap(), id);
            disk.put(&file, &reset.unwrap()).unwrap();
        } else if [path(0, 0), path(0, 8)].contains(&file.with_extension("log")) {
            disk.lose(&file).unwrap();
        }
    }
    let mark = b"0\n4\n0 4\n5 7\n8 12\n13 14\n";
    disk.put(&path(0, 0).with_file_name(LOST_OFFSETS), mark)
        .unwrap();
    simulator
}

fn plain(number: u8) -> Bytes {
    record(number, 1, None)
}

impl Replicas {
    async fn insert(&self, source: usize, gap: (i64, i64)) -> Result<(), RepairError> {
        let (log, source, mut insertion) = (self.log(0), self.log(source), Insertion::default());
        let read = source.read_for_repair(offsets(gap), source.log_end_offset());
        insertion.add(log, &read.await?).await?;
        insertion.write(log).await
    }

    async fn insert_all(&self) {
        for gap in GAPS {
            self.insert(1, gap).await.unwrap();
        }
    }
}

#[test]
fn a_search_finds_the_gaps_that_the_mark_lists() {
    run(&mut with_gaps(1, plain), &config(), async |replicas| {
        let (log, mut found) = (replicas.log(0), Vec::new());
        for segment in log.segments() {
            found.extend(find(log, segment.base_offset, f64::INFINITY).await.unwrap());
        }
        assert_eq!(found, GAPS.map(offsets));
        assert_eq!(log.completeness.provenance.get(), Provenance::Marked);
        assert_eq!(Vec::from_iter(log.completeness.lost.borrow().iter()), found);
    });
}

#[test]
fn neither_a_read_nor_retention_passes_offsets_that_may_come_back() {
    run(&mut with_gaps(2, plain), &config(), async |replicas| {
        let log = replicas.log(0);
        let starts = [4, 8, 12, 16].map(|it| {
            log.completeness
                .start_keeping_lost_offsets(Offset::new(it))
                .get()
        });
        assert_eq!(starts, [0, 8, 8, 16]);
        log.completeness
            .withheld
            .borrow_mut()
            .insert(offsets((8, 12)));
        for (from, expected) in [(4, Some(8)), (8, None), (11, None), (12, Some(16))] {
            let read = log.read(Offset::new(from), Offset::MAX, 1 << 20).await;
            assert_eq!(read.ok().map(|it| it.next_offset.get()), expected);
        }
        assert!(
            log.find_timestamp(Timestamp::new(1009), Offset::MAX)
                .await
                .is_err()
        );
    });
}

#[test]
fn an_upload_waits_at_a_suspect_gap_for_an_absent_replica() {
    run(&mut with_gaps(5, plain), &config(), async |replicas| {
        let log = replicas.log(0);
        let completeness = &log.completeness;
        completeness.suspect_gaps.swap(&completeness.lost);
        for (absent, waits) in [(vec![BrokerId::new(2)], true), (vec![], false)] {
            completeness.unaware_replicas.replace(absent);
            let read = log.read_for_upload(offsets((8, 16)), 1.0).await;
            assert_eq!(read.is_err(), waits);
        }
    });
}

#[test]
fn markers_and_batches_of_another_epoch_or_outcome_are_not_inserted() {
    let batch = |number| match number {
        5 => record(5, 1, Some(7)),
        6 => abort(7),
        _ => plain(number),
    };
    run(&mut with_gaps(3, batch), &config(), async |replicas| {
        let others = Vec::from_iter((0..4).map(plain));
        replicas.append_to(2, &others, LeaderEpoch::new(9)).await;
        for (source, gap, cause) in [
            (1, (5, 6), "outcome"),
            (1, (6, 7), "marker"),
            (2, (0, 4), "epoch"),
        ] {
            let error = replicas.insert(source, gap).await.unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
        assert_eq!(replicas.committed(0).await, [4, 7, 12, 14, 15]);
    });
}

#[test]
fn a_crash_at_any_step_of_an_insertion_loses_nothing() {
    for steps in 1.. {
        let mut simulator = with_gaps(steps, plain);
        let replicas = run(&mut simulator, &config(), async |replicas| replicas);
        let insert = async move { replicas.insert_all().await };
        let has_ended = simulator.run_steps(steps, insert).is_some();
        match steps % 3 {
            0 => simulator.kill(),
            _ => simulator.crash(),
        }
        run(&mut simulator, &config(), async |replicas| {
            if !has_ended {
                replicas.insert_all().await;
            }
            assert_eq!(
                replicas.committed(0).await,
                Vec::from_iter(0..16),
                "{steps} steps"
            );
            for segment in replicas.log(0).segments() {
                replicas
                    .log(0)
                    .scrub_segment(segment.base_offset)
                    .await
                    .unwrap();
            }
            assert!(!replicas.log(0).is_corrupt(), "{steps} steps");
        });
        if has_ended {
            return assert!(steps > 10);
        }
    }
}

#[test]
fn an_insertion_into_the_segment_of_the_log_start_leaves_the_log_uncompacted() {
    let mut simulator = with_gaps(4, plain);
    for start in 0..3 {
        run(&mut simulator, &config(), async |replicas| {
            let log = replicas.log(0);
            assert!(!log.may_be_compacted());
            log.advance_log_start(Offset::new(5)).await.unwrap();
            if start == 1 {
                replicas.insert(1, (5, 7)).await.unwrap();
            }
            replicas.rig.shard.close().await.unwrap();
        });
        simulator.kill();
    }
}
