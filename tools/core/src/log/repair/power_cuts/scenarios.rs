//! The kinds of damage whose repair is interrupted.

use std::path::{Path, PathBuf};

use corelog_log::inspect::startup::EPOCH_CHECKPOINT;
use corelog_log::testing::rig::{EPOCH, small_options, start, start_any, storage, synced};
use corelog_log::{LOST_OFFSETS, LogConfig};
use corelog_protocol::TransactionOutcome::{self, Abort, Commit};
use corelog_protocol::record::{BatchBuilder, EndMarker, ProducerStamp, patch_base_offset};
use corelog_protocol::{Compression, ProducerEpoch, ProducerId, Sequence, Timestamp};
use corelog_runtime::Simulator;

use self::Sent::{Marker, Plain, Transactional};
use super::{Scenario, files_of, has_extension};

/// A batch, with its producer and its sequence or outcome.
#[derive(Clone, Copy)]
enum Sent {
    Plain,
    Transactional(i64, i32),
    Marker(i64, TransactionOutcome),
}

/// Three segments of four batches.
const PLAIN: [Sent; 12] = [Plain; 12];

/// Segments begin with the batches 0, 4 and 10.
const TRANSACTIONS: [Sent; 17] = [
    Plain,
    Transactional(1, 0),
    Transactional(2, 0),
    Plain,
    Plain,
    Marker(1, Abort),
    Marker(2, Commit),
    Plain,
    Plain,
    Transactional(1, 1),
    Transactional(2, 1),
    Transactional(3, 0),
    Marker(3, Abort),
    Plain,
    Marker(2, Commit),
    Marker(1, Abort),
    Plain,
];

impl Sent {
    fn batch(self, time: Timestamp) -> Vec<u8> {
        let stamp = match self {
            Plain => None,
            Transactional(id, sequence) => Some(ProducerStamp {
                id: ProducerId::new(id),
                epoch: ProducerEpoch::ZERO,
                base_sequence: Sequence::new(sequence),
                transactional: true,
            }),
            Marker(id, outcome) => {
                let marker = EndMarker {
                    producer_id: ProducerId::new(id),
                    producer_epoch: ProducerEpoch::ZERO,
                    outcome,
                    coordinator_epoch: 0,
                };
                return marker.batch(time).to_vec();
            }
        };
        let mut builder = BatchBuilder::new(Compression::None, 1024);
        builder.append(time, None, Some(&[7; 5000]), &[]).unwrap();
        builder.finish(stamp).to_vec()
    }
}

impl Scenario {
    /// A broker's directory after a clean shutdown.
    fn closed(sent: &[Sent]) -> Scenario {
        Scenario::written(sent, None)
    }

    /// The same partition as Kafka has it, without a checkpoint or header checksums.
    fn of_kafka() -> Scenario {
        let mut scenario = Scenario::closed(&PLAIN);
        let files = scenario
            .files
            .into_iter()
            .filter(|it| !has_extension(&it.0, "checksums"));
        let files = files.filter_map(|it| Some((it.0.strip_prefix("data").ok()?.into(), it.1)));
        scenario.files = files.collect();
        scenario
    }

    /// With `corrupt`, the power fails instead of the shutdown, the journal's copy of that batch is
    /// corrupted, and the next startup sets the journal aside.
    fn written(sent: &[Sent], corrupt: Option<usize>) -> Scenario {
        let mut simulator = Simulator::new(0);
        let (storage, disk) = (storage(&simulator), simulator.disk());
        let configs = [LogConfig {
            segment_bytes: 21_000,
            ..LogConfig::default()
        }];
        let mut batches = Vec::new();
        simulator.run(async {
            let rig = start(storage.clone(), small_options(), &configs).await;
            let log = &rig.logs[&0];
            for sent in sent {
                let offset = log.log_end_offset();
                let mut batch = sent.batch(Timestamp::new(offset.get() + 1));
                log.append(&batch, offset, EPOCH, None).await.unwrap();
                synced(log).await;
                patch_base_offset(&mut batch, offset, EPOCH);
                batches.push(batch);
            }
            if corrupt.is_none() {
                rig.close().await;
            }
        });
        if let Some(number) = corrupt {
            simulator.crash();
            for (path, bytes) in files_of(&disk) {
                if let Some(at) = position_of(&batches[number], &bytes) {
                    disk.flip_bit(&path, at as u64 + 100, 0).unwrap();
                }
            }
            simulator.run(async {
                start_any(storage, small_options(), &configs)
                    .await
                    .close()
                    .await
            });
        }
        let mut files = files_of(&disk);
        // They are large, and a checkpoint covers them.
        files.retain(|it, _| {
            !has_extension(it, "journal") || it.parent() != Some(Path::new("journal"))
        });
        files.retain(|it, _| !it.to_string_lossy().starts_with(".reserve-"));
        Scenario {
            files,
            batches,
            accept: corrupt.is_some(),
        }
    }

    /// The segment that holds a batch, and its position there.
    fn find(&self, batch: usize) -> (PathBuf, usize) {
        let mut logs = self.files.iter().filter(|it| has_extension(it.0, "log"));
        let found = logs
            .find_map(|(path, log)| Some((path.clone(), position_of(&self.batches[batch], log)?)));
        found.unwrap()
    }

    /// The file with this extension beside the segment that holds a batch.
    fn file(&mut self, batch: usize, extension: &str) -> &mut Vec<u8> {
        let path = self.find(batch).0.with_extension(extension);
        self.files.get_mut(&path).unwrap()
    }

    fn flip(&mut self, batch: usize, byte: usize) {
        let (_, position) = self.find(batch);
        self.file(batch, "log")[position + byte] ^= 1;
    }

    fn cut_inside(&mut self, batch: usize) {
        let (_, position) = self.find(batch);
        self.file(batch, "log").truncate(position + 70);
    }

    /// Removes the segment that holds a batch, with its indexes.
    fn remove_segment(&mut self, batch: usize) {
        let (log, _) = self.find(batch);
        self.files.retain(|it, _| it.with_extension("log") != log);
    }
}

fn position_of(batch: &[u8], bytes: &[u8]) -> Option<usize> {
    bytes.windows(batch.len()).position(|it| it == batch)
}

#[test]
fn a_repair_that_keeps_parts_of_a_segment_may_be_interrupted() {
    let mut scenario = Scenario::of_kafka();
    scenario.flip(0, 500);
    // One bit of a base offset, which is corrected.
    scenario.flip(2, 2);
    scenario.assert_survives_power_cuts(&[0]);
}

#[test]
fn a_repair_that_cuts_a_torn_end_may_be_interrupted() {
    let mut scenario = Scenario::of_kafka();
    scenario.cut_inside(11);
    let epochs = Path::new("topic-0").join(EPOCH_CHECKPOINT);
    scenario.files.insert(epochs, b"0\n1\n".to_vec());
    scenario.assert_survives_power_cuts(&[11]);
}

#[test]
fn a_repair_that_takes_a_swap_for_the_segment_may_be_interrupted() {
    let mut scenario = Scenario::of_kafka();
    let mut swap = [0, 1, 2, 7].map(|it| &scenario.batches[it][..]).concat();
    swap[scenario.batches[0].len() + 100] ^= 1;
    let path = scenario.find(0).0.with_extension("log.swap");
    scenario.files.insert(path, swap);
    scenario.remove_segment(4);
    scenario.assert_survives_power_cuts(&[1, 3, 4, 5, 6]);
}

#[test]
fn a_repair_that_takes_a_segment_out_may_be_interrupted() {
    let mut scenario = Scenario::closed(&PLAIN);
    let (log, _) = scenario.find(4);
    scenario.file(4, "log").fill(0xee);
    for left in scenario.assert_survives_power_cuts(&[4, 5, 6, 7]).1 {
        // The log is the last to go: until then a repair finds it.
        let has_files = left.keys().any(|it| it.with_extension("log") == log);
        assert_eq!(left.contains_key(&log), has_files);
    }
}

#[test]
fn a_repair_of_indexes_and_checksums_may_be_interrupted() {
    let mut scenario = Scenario::closed(&TRANSACTIONS);
    scenario.file(0, "index")[7] ^= 1;
    scenario.file(0, "checksums")[20] ^= 1;
    scenario.file(4, "txnindex")[9] ^= 4;
    scenario.assert_survives_power_cuts(&[]);
}

#[test]
fn a_repair_that_restores_an_abort_marker_may_be_interrupted() {
    let mut scenario = Scenario::closed(&TRANSACTIONS);
    scenario.flip(5, 70);
    let (repaired, _) = scenario.assert_survives_power_cuts(&[5]);
    assert_eq!(repaired.markers()[..2], [(1, Abort), (2, Commit)]);
}

#[test]
fn a_repair_after_one_that_listed_no_lost_offsets_may_be_interrupted() {
    let mut scenario = Scenario::closed(&PLAIN);
    let earlier = "quarantine/topic-0-1700000000000/00000000000000000000.index";
    scenario.files.insert(earlier.into(), Vec::new());
    scenario.flip(5, 500);
    let (repaired, _) = scenario.assert_survives_power_cuts(&[5]);
    // A list would hide the gaps of the earlier repair.
    assert!(!repaired.files.keys().any(|it| it.ends_with(LOST_OFFSETS)));
}

#[test]
fn a_repair_that_accepts_a_missing_segment_may_be_interrupted() {
    let mut scenario = Scenario::closed(&PLAIN);
    scenario.remove_segment(4);
    scenario.accept = true;
    scenario.assert_survives_power_cuts(&[4, 5, 6, 7]);
}

#[test]
fn a_repair_that_ends_transactions_may_be_interrupted() {
    let mut scenario = Scenario::closed(&TRANSACTIONS);
    scenario.cut_inside(13);
    scenario.accept = true;
    // Only the checkpoint and the old transaction index show that producer 2 has committed.
    let (repaired, _) = scenario.assert_survives_power_cuts(&[13, 14, 15, 16]);
    assert_eq!(repaired.markers()[3..], [(1, Abort), (2, Commit)]);
}

#[test]
fn a_repair_that_replays_journals_may_be_interrupted() {
    Scenario::written(&PLAIN, Some(5)).assert_survives_power_cuts(&[5]);
}
