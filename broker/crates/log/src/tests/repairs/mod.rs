//! Corrupt batches are found, and replaced by another replica's. Three logs of one shard stand for
//! the replicas of a partition.
//!
//! The canary's scenario: the other replica has other records at those offsets, and a repair that
//! takes them changes what producers were told is stored.

mod compacted;
mod damaged;
mod gaps;
mod moved;
mod moved_reads;
mod scrub;
mod startup;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;
use corelog_protocol::record::{BatchBuilder, EndMarker, ProducerStamp, split_batches};
use corelog_protocol::{
    Compression, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp,
    TransactionOutcome,
};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{SimulatedDisk, Simulator};

use crate::canary::Canary;
use crate::segments::log_file_name;
use crate::testing::rig::{EPOCH, Rig, small_options, start_replicated, storage};
use crate::{LogConfig, PartitionLog, RepairError, Scrub};

const REPLICAS: usize = 3;
/// The batches of [`Replicas::fill`] in its first segment.
const BATCHES: usize = 12;

struct Replicas {
    rig: Rig,
    disk: SimulatedDisk,
}

fn config() -> LogConfig {
    LogConfig {
        index_interval_bytes: 1000,
        ..LogConfig::default()
    }
}

/// Starts the replicas and runs `work`. Their shard is left running.
fn run<T>(
    simulator: &mut Simulator,
    config: &LogConfig,
    work: impl AsyncFnOnce(Replicas) -> T,
) -> T {
    let (storage, disk) = (storage(simulator), simulator.disk());
    let configs = vec![config.clone(); REPLICAS];
    simulator.run(async {
        let rig = start_replicated(storage, small_options(), &configs).await;
        work(Replicas { rig, disk }).await
    })
}

/// A batch of one record, which is a tombstone if `value` is 0. Each transaction has a producer of
/// its own.
fn record(key: u8, value: u8, transaction: Option<i64>) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 1000);
    let value = (value > 0).then_some([value; 700]);
    let value = value.as_ref().map(|it| &it[..]);
    let time = Timestamp::new(1000 + i64::from(key));
    builder.append(time, Some(&[key]), value, &[]).unwrap();
    builder.finish(transaction.map(|id| ProducerStamp {
        id: ProducerId::new(id),
        epoch: ProducerEpoch::new(0),
        base_sequence: Sequence::new(0),
        transactional: true,
    }))
}

fn abort(transaction: i64) -> Bytes {
    let marker = EndMarker {
        producer_id: ProducerId::new(transaction),
        producer_epoch: ProducerEpoch::new(0),
        outcome: TransactionOutcome::Abort,
        coordinator_epoch: 0,
    };
    marker.batch(Timestamp::new(1))
}

fn path(replica: usize, base: i64) -> PathBuf {
    Path::new(&format!("data/topic-{replica}")).join(log_file_name(Offset::new(base)))
}

impl Replicas {
    fn log(&self, replica: usize) -> &Rc<PartitionLog> {
        &self.rig.logs[&replica]
    }

    async fn append_to(&self, replica: usize, batches: &[Bytes], epoch: LeaderEpoch) {
        let log = self.log(replica);
        for batch in batches {
            let appended = log.append(batch, log.log_end_offset(), epoch, None);
            appended.await.unwrap();
        }
        log.set_high_watermark(log.log_end_offset());
    }

    /// Writes everything out, so that reads go to the disk.
    async fn settle(&self, closes_segment: bool) {
        for log in self.rig.logs.values() {
            if closes_segment {
                log.roll_idle();
            }
            log.flush().await.unwrap();
        }
        self.rig.shard.checkpoint_now().await.unwrap();
        self.rig.logs.values().for_each(|log| log.leave_cache());
    }

    /// Gives all replicas a closed segment with these batches.
    async fn add_segment(&self, batches: &[Bytes]) {
        for replica in 0..REPLICAS {
            self.append_to(replica, batches, EPOCH).await;
        }
        self.settle(true).await;
    }

    /// Adds a segment with an aborted transaction at offsets 3 and 4, and returns its bytes.
    async fn fill(&self) -> Vec<u8> {
        let mut batches: Vec<_> = (0..BATCHES as u8).map(|it| record(it, 1, None)).collect();
        (batches[3], batches[4]) = (record(3, 1, Some(7)), abort(7));
        self.add_segment(&batches).await;
        self.file(0)
    }

    /// The bytes of the replica's first segment.
    fn file(&self, replica: usize) -> Vec<u8> {
        self.disk.contents(&path(replica, 0)).unwrap_or_default()
    }

    /// Flips a bit in the first segment, `byte` bytes into the batch at `offset`.
    fn flip(&self, replica: usize, offset: i64, byte: usize, bit: u8) {
        let (file, mut position) = (self.file(replica), 0);
        for batch in split_batches(&file).map_while(Result::ok) {
            if batch.base_offset().get() == offset {
                let at = (position + byte) as u64;
                return self.disk.flip_bit(&path(replica, 0), at, bit).unwrap();
            }
            position += batch.size_in_bytes();
        }
        panic!("replica {replica} has no batch at {offset}");
    }

    /// Flips two bits of a timestamp. A repair would undo one by itself.
    fn spoil_header(&self, replica: usize, offset: i64) {
        (0..2).for_each(|bit| self.flip(replica, offset, 30, bit));
    }

    /// Whether the scrub finds the first segment corrupt.
    async fn is_corrupt(&self, replica: usize) -> bool {
        let log = self.log(replica);
        log.scrub_segment(Offset::ZERO).await.unwrap();
        log.is_corrupt()
    }

    /// Repairs the first segment.
    async fn repair(&self, replica: usize, sources: &[usize]) -> Result<bool, RepairError> {
        let fetch = async |source: usize, offsets: Range<Offset>| {
            let log = self.log(sources[source]);
            let read = log.read_for_repair(offsets, log.high_watermark());
            read.await.ok()
        };
        let log = self.log(replica);
        log.repair_segment(Offset::ZERO, sources.len(), fetch).await
    }

    /// Repairs each corrupt replica from the others, until a round repairs none.
    async fn repair_all(&self) {
        for _ in 0..REPLICAS {
            for replica in 0..REPLICAS {
                let others = [1, 2].map(|it| (replica + it) % REPLICAS);
                if self.is_corrupt(replica).await {
                    let _ = self.repair(replica, &others).await;
                }
            }
        }
    }

    /// The offsets of the records that a `read_committed` consumer gets.
    async fn committed(&self, replica: usize) -> Vec<i64> {
        let (log, mut offsets) = (self.log(replica), Vec::new());
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let aborted = log.aborted_within(start, end).await.unwrap();
        let read = log.each_batch(start, end, |batch, _| {
            let is_aborted = (aborted.iter()).any(|it| Some(it.producer_id) == batch.producer_id());
            if batch.record_count() > 0 && !batch.is_control() && !is_aborted {
                offsets.push(batch.base_offset().get());
            }
        });
        read.await.unwrap();
        offsets
    }
}

#[test]
fn three_replicas_that_are_corrupt_in_three_places_all_heal() {
    run(&mut Simulator::new(1), &config(), async |replicas| {
        let written = replicas.fill().await;
        // Neighbours, the first and last batch, and a transaction with its marker.
        let places = [[0, 1, 2], [11, 10, 0], [3, 4, 5]];
        for (byte, offsets) in (0..64).zip(places.iter().cycle()) {
            for (replica, offset) in offsets.iter().enumerate() {
                replicas.flip(replica, *offset, byte, (byte % 8) as u8);
            }
            replicas.repair_all().await;
            for replica in 0..REPLICAS {
                assert!(replicas.file(replica) == written, "byte {byte}");
                assert!(!replicas.log(replica).is_corrupt());
            }
        }
        assert_eq!(
            replicas.committed(1).await,
            [0, 1, 2, 5, 6, 7, 8, 9, 10, 11]
        );
    });
}

#[test]
fn a_short_missing_or_unreadable_file_is_repaired() {
    run(&mut Simulator::new(2), &config(), async |replicas| {
        let (written, disk) = (replicas.fill().await, &replicas.disk);
        let mut is_bad = true;
        disk.shorten(&path(0, 0), 5000).unwrap();
        disk.lose(&path(1, 0)).unwrap();
        for replica in [0, 1] {
            assert!(replicas.repair(replica, &[2]).await.unwrap());
        }
        disk.set_fault_hook(move |operation, file| {
            is_bad &= operation != Operation::Rename;
            (is_bad && operation == Operation::Read && file == path(2, 0)).then_some(Fault::Device)
        });
        let log = replicas.log(2);
        log.read_aheads.clear();
        let read = log.read(Offset::ZERO, log.log_end_offset(), 1).await;
        assert!(read.is_err() && log.is_corrupt());
        assert!(replicas.repair(2, &[0]).await.unwrap());
        assert!((0..REPLICAS).all(|it| replicas.file(it) == written));
    });
}

#[test]
fn the_active_segment_is_closed_for_its_repair() {
    let mut simulator = Simulator::new(3);
    run(&mut simulator, &config(), async |replicas| {
        let batches: Vec<_> = (0..10).map(|it| record(it, 1, None)).collect();
        for replica in 0..REPLICAS {
            replicas.append_to(replica, &batches, EPOCH).await;
        }
        replicas.settle(false).await;
        replicas.flip(0, 2, 100, 0);
        assert!(replicas.is_corrupt(0).await);
        replicas.append_to(0, &batches[..1], EPOCH).await;
        assert!(replicas.repair(0, &[1]).await.unwrap());
        replicas.append_to(0, &batches[..1], EPOCH).await;
        replicas.log(0).flush().await.unwrap();
    });
    simulator.crash();
    run(&mut simulator, &config(), async |replicas| {
        assert_eq!(replicas.committed(0).await, Vec::from_iter(0..12));
    });
}

/// Whether a corrupt replica stays as it is, beside ones with other records at the same offsets.
fn keeps_its_bytes_beside_other_records() -> bool {
    run(&mut Simulator::new(4), &config(), async |replicas| {
        let batches = |value| Vec::from_iter((0..5).map(|key| record(key, value, None)));
        replicas.append_to(0, &batches(1), EPOCH).await;
        // Only the `.checksums` file tells these apart, and only their epoch the next ones.
        replicas.append_to(1, &batches(2), EPOCH).await;
        replicas
            .append_to(2, &batches(3), LeaderEpoch::new(2))
            .await;
        replicas.settle(true).await;
        replicas.flip(0, 2, 100, 0);
        let corrupt = replicas.file(0);
        let same_epoch = replicas.repair(0, &[1]).await;
        let checksums = path(0, 0).with_extension("checksums");
        replicas.disk.lose(&checksums).unwrap();
        let other_epoch = replicas.repair(0, &[2]).await;
        let names_the_offsets = |repaired| {
            let expected = Offset::new(2)..Offset::new(3);
            matches!(repaired, Err(RepairError::NoSource { offsets, .. }) if offsets == expected)
        };
        replicas.file(0) == corrupt && [same_epoch, other_epoch].map(names_the_offsets) == [true; 2]
    })
}

#[test]
fn batches_that_do_not_fit_are_not_taken() {
    assert!(keeps_its_bytes_beside_other_records());
}

#[test]
fn a_patch_that_is_not_checked_is_caught() {
    let is_kept = Canary::PatchNotChecked.planted(keeps_its_bytes_beside_other_records);
    assert!(!is_kept);
}

#[test]
fn a_batch_that_no_replica_has_stays_while_the_others_are_repaired() {
    run(&mut Simulator::new(5), &config(), async |replicas| {
        replicas.fill().await;
        (0..REPLICAS).for_each(|replica| replicas.flip(replica, 8, 100, 0));
        let with_one_flip = replicas.file(0);
        replicas.flip(0, 1, 100, 0);
        assert!(replicas.is_corrupt(0).await);
        let error = replicas.repair(0, &[1, 2]).await.unwrap_err().to_string();
        assert!(
            error.contains("offsets 8 up to, but not including, 9"),
            "{error}"
        );
        assert!(replicas.file(0) == with_one_flip && replicas.log(0).is_corrupt());
    });
}

#[test]
fn a_full_disk_only_postpones_the_repair() {
    run(&mut Simulator::new(6), &config(), async |replicas| {
        let written = replicas.fill().await;
        replicas.flip(0, 1, 100, 0);
        let (corrupt, files) = (replicas.file(0), replicas.disk.files());
        replicas.disk.leave_room(Some(4096));
        let repaired = replicas.repair(0, &[1]).await;
        assert!(
            matches!(repaired, Err(RepairError::NoSpace(_))),
            "{repaired:?}"
        );
        assert!(replicas.file(0) == corrupt && replicas.disk.files() == files);
        replicas.disk.leave_room(None);
        assert!(replicas.repair(0, &[1]).await.unwrap());
        assert!(replicas.file(0) == written);
    });
}

#[test]
fn a_copy_that_cannot_be_written_fails_the_logs_only_if_the_disk_is_failing() {
    run(&mut Simulator::new(9), &config(), async |replicas| {
        let (written, disk) = (replicas.fill().await, &replicas.disk);
        replicas.flip(0, 1, 100, 0);
        let copy = path(0, 0).with_extension("log.tmp");
        disk.put(&copy.join("in the way"), b"").unwrap();
        let repaired = replicas.repair(0, &[1]).await;
        assert!(matches!(repaired, Err(RepairError::Io { .. })));
        disk.lose(&copy).unwrap();
        assert!(replicas.repair(0, &[1]).await.unwrap());
        assert!(replicas.file(0) == written);

        replicas.flip(0, 1, 100, 0);
        disk.set_fault_hook(move |_, file| (file == copy).then_some(Fault::Device));
        assert!(replicas.repair(0, &[1]).await.is_err());
        assert!(replicas.rig.shard.failure().is_some());
    });
}

#[test]
fn corrupt_records_that_are_deleted_need_no_source() {
    let mut simulator = Simulator::new(7);
    run(&mut simulator, &config(), async |replicas| {
        replicas.fill().await;
        replicas.flip(0, 0, 100, 0);
        replicas
            .log(0)
            .advance_log_start(Offset::new(6))
            .await
            .unwrap();
        assert!(replicas.repair(0, &[]).await.unwrap());
    });
    simulator.crash();
    run(&mut simulator, &config(), async |replicas| {
        assert!(!replicas.is_corrupt(0).await);
        assert_eq!(replicas.committed(0).await, Vec::from_iter(6..12));
    });
}

#[test]
fn a_log_is_no_longer_corrupt_once_that_segment_is_deleted() {
    run(&mut Simulator::new(8), &config(), async |replicas| {
        replicas.fill().await;
        replicas.flip(0, 1, 100, 0);
        assert!(replicas.is_corrupt(0).await);
        let log = replicas.log(0);
        log.advance_log_start(log.log_end_offset()).await.unwrap();
        replicas.settle(false).await;
        assert!(!log.is_corrupt());
    });
}

/// Cuts the power, or kills the process, after each step of the repair of replica 0 from replica 1.
/// It must then start, be repaired if it still has to be, and have the `expected` records.
fn stop_at_every_step(config: &LogConfig, prepare: impl AsyncFn(&Replicas), expected: &[i64]) {
    for steps in 1.. {
        let mut simulator = Simulator::new(steps);
        let replicas = run(&mut simulator, config, async |replicas| {
            prepare(&replicas).await;
            replicas
        });
        let repair = async move { replicas.repair(0, &[1]).await.unwrap() };
        let has_ended = simulator.run_steps(steps, repair).is_some();
        match steps % 3 {
            0 => simulator.kill(),
            _ => simulator.crash(),
        }
        run(&mut simulator, config, async |replicas| {
            let source = replicas.log(1);
            source.set_high_watermark(source.log_end_offset());
            let was_corrupt = replicas.repair(0, &[1]).await.unwrap();
            assert!(!(has_ended && was_corrupt), "a repair is durable");
            assert_eq!(replicas.committed(0).await, expected, "{steps} steps");
            let mut files = replicas.disk.files().into_iter();
            assert!(!files.any(|(path, _)| path.to_string_lossy().ends_with(".log.tmp")));
        });
        if has_ended {
            return assert!(steps > 10);
        }
    }
}

#[test]
fn a_crash_at_any_step_of_a_repair_loses_nothing() {
    let prepare = async |replicas: &Replicas| {
        replicas.fill().await;
        replicas.flip(0, 4, 30, 0);
    };
    stop_at_every_step(&config(), prepare, &[0, 1, 2, 5, 6, 7, 8, 9, 10, 11]);
}
