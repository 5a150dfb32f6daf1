//! A reader of old records yields the disk to appends, as long as it catches up.

use std::time::Duration;

use corelog_protocol::Offset;
use corelog_protocol::record::split_batches;
use corelog_runtime::{Simulator, now, sleep, spawn};

use crate::testing::rig::{EPOCH, batch, small_options, start, storage, synced};
use crate::{LogConfig, LogOptions, PartitionLog};

const LIMIT: u64 = 1_000_000;
const OLD_RECORDS: i64 = 400;
const OLD_RECORD_BYTES: usize = 10_000;

/// Records that keep a reader far from the log end.
const FAR: i64 = 1000;

/// A batch every 20 ms.
struct Appends {
    partition: usize,
    records: usize,
    record_bytes: usize,
}

async fn append(log: &PartitionLog, records: usize, record_bytes: usize) {
    let batch = batch(&vec![vec![1; record_bytes]; records], 1);
    let appended = log.append(&batch, log.log_end_offset(), EPOCH, None);
    appended.await.unwrap();
}

/// The rate at which partition 0 is read from its start, as a multiple of [`LIMIT`]. The reader
/// stops `unread` records before the log end.
fn read_rate(unread: i64, appends: Option<Appends>) -> f64 {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let options = LogOptions {
            read_ahead_bytes_per_second: Some(LIMIT),
            ..small_options()
        };
        let rig = start(disk, options, &[LogConfig::default(), LogConfig::default()]).await;
        let old = &rig.logs[&0];
        for _ in 0..OLD_RECORDS + unread {
            append(old, 1, OLD_RECORD_BYTES).await;
        }
        synced(old).await;
        let _producer = appends.map(|appends| {
            let log = rig.logs[&appends.partition].clone();
            spawn(async move {
                loop {
                    append(&log, appends.records, appends.record_bytes).await;
                    sleep(Duration::from_millis(20)).await;
                }
            })
        });
        sleep(Duration::from_secs(1)).await;
        let (began, mut at, mut bytes) = (now(), 0, 0);
        while at < OLD_RECORDS {
            let read = old.read(Offset::new(at), Offset::new(OLD_RECORDS), 64 << 10);
            let read = read.await.unwrap().to_bytes();
            for batch in split_batches(&read) {
                assert_eq!(batch.unwrap().base_offset().get(), at);
                at += 1;
            }
            bytes += read.len();
        }
        bytes as f64 / began.elapsed().as_secs_f64() / LIMIT as f64
    })
}

#[test]
fn a_reader_is_throttled_only_beside_appends() {
    let alone = read_rate(FAR, None);
    assert!(alone > 5.0, "{alone}");
    let appends = Appends {
        partition: 1,
        records: 100,
        record_bytes: 1,
    };
    let beside_appends = read_rate(FAR, Some(appends));
    assert!((0.8..1.2).contains(&beside_appends), "{beside_appends}");
}

#[test]
fn the_limit_holds_beside_faster_appends_to_another_partition() {
    // 1.5 times the limit.
    let appends = Appends {
        partition: 1,
        records: 1,
        record_bytes: 30_000,
    };
    let rate = read_rate(FAR, Some(appends));
    assert!((0.8..1.2).contains(&rate), "{rate}");
}

#[test]
fn a_reader_that_falls_behind_its_partition_is_exempt() {
    let appends = Appends {
        partition: 0,
        records: 100,
        record_bytes: 1,
    };
    let rate = read_rate(FAR, Some(appends));
    assert!(rate > 5.0, "{rate}");
}

#[test]
fn a_reader_near_the_log_end_is_exempt() {
    let appends = Appends {
        partition: 1,
        records: 100,
        record_bytes: 1,
    };
    let rate = read_rate(0, Some(appends));
    assert!(rate > 5.0, "{rate}");
}
