//! A broker is killed, and its journal files are zeroed, emptied or removed. That looks like a journal
//! that was never written, so startup would serve the older records and say nothing of the rest.

use std::path::Path;

use corelog_protocol::{Durability, ShardId};
use corelog_runtime::Simulator;
use corelog_runtime::sim::SimulatedDisk;

use crate::journal::ProgressFile;
use crate::journal::format::GROUP_HEADER_BYTES;
use crate::testing::rig::{EPOCH, batch, known, partition, small_options, start, storage};
use crate::{Generation, LogConfig, Recovered, ShardFile, recover};

const SHARD: ShardId = ShardId::new(0);
const LOSSES: [fn(&SimulatedDisk, &Path); 3] = [
    |disk, path| disk.put(path, &vec![0; 1 << 20]).unwrap(),
    |disk, path| disk.shorten(path, 0).unwrap(),
    |disk, path| disk.lose(path).unwrap(),
];

/// Kills a shard after the acknowledgement of `appends`, of which 17 fill a journal file.
fn killed(durability: Durability, appends: i64, checkpoint_after: Option<i64>) -> Simulator {
    let mut simulator = Simulator::new(1);
    let storage = storage(&simulator);
    simulator.run(async {
        let mut options = small_options();
        (options.journal.files, options.bypass_bytes) = (4, 256 << 10);
        let config = LogConfig {
            durability,
            ..LogConfig::default()
        };
        let rig = start(storage, options, &[config]).await;
        let (log, batch) = (&rig.logs[&0], batch(&[vec![7; 60_000]], 1));
        // The ring has its own tests.
        log.resources.copies.is_enabled.set(false);
        for count in 1..=appends {
            log.append(&batch, log.log_end_offset(), EPOCH, None)
                .await
                .unwrap();
            while log.end_offset_at(durability) < log.log_end_offset() {
                log.changed().await;
            }
            if checkpoint_after == Some(count) {
                rig.shard.checkpoint_now().await.unwrap();
            }
        }
    });
    simulator.kill();
    simulator
}

fn recovered(mut simulator: Simulator) -> Recovered {
    let storage = storage(&simulator);
    simulator.run(async { recover(&storage, &known(1)).await.unwrap() })
}

#[test]
fn a_lost_file_with_acknowledged_records_makes_the_partition_suspect() {
    let histories = [
        (1, None, &[0][..]),
        (3, Some(2), &[0]),
        (18, None, &[1]),
        (18, Some(2), &[0, 1, 2, 3]),
    ];
    for durability in [Durability::Sync, Durability::Written] {
        for (appends, checkpoint_after, files) in histories {
            for lose in LOSSES {
                let simulator = killed(durability, appends, checkpoint_after);
                for &file in files {
                    lose(&simulator.disk(), &ShardFile::Journal(file).path(SHARD));
                }
                let suspects = recovered(simulator).suspects;
                assert_eq!(suspects.len(), 1, "{durability:?}, {appends}, {files:?}");
                assert!(
                    suspects[0]
                        .reason
                        .contains("missing from the journal of shard 0")
                );
            }
        }
    }
}

#[test]
fn a_lost_file_that_holds_nothing_needed_raises_no_alarm() {
    let journal = |file| ShardFile::Journal(file).path(SHARD);
    for (checkpoint_after, path) in [
        (Some(3), journal(0)),
        (None, journal(1)),
        (None, ShardFile::progress_path(SHARD)),
    ] {
        for lose in LOSSES {
            let simulator = killed(Durability::Sync, 3, checkpoint_after);
            lose(&simulator.disk(), &path);
            let found = recovered(simulator);
            assert_eq!(found.suspects, []);
            assert_eq!(found.partitions[&partition(0)].log_end_offset().get(), 3);
        }
    }
}

#[test]
fn a_progress_file_is_a_group_header_and_counts_only_in_its_generation() {
    let mut simulator = killed(Durability::Sync, 2, None);
    let (storage, path) = (storage(&simulator), ShardFile::progress_path(SHARD));
    let bytes = simulator.disk().contents(&path).unwrap();
    let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().unwrap());
    assert_eq!(&bytes[..8], b"CLJG\x03\0\0\0");
    assert_eq!([16, 24, 32, 48, 56].map(number), [1, 2, 1, 0, 1]);
    assert!(bytes[GROUP_HEADER_BYTES..].iter().all(|byte| *byte == 0));
    let salt = number(40);
    for (number, salt, counts) in [(1, salt, true), (2, salt, false), (1, !salt, false)] {
        let load = ProgressFile::load(&storage, &path, SHARD, Generation { number, salt });
        assert_eq!(simulator.run(load).unwrap().is_some(), counts);
    }
}
