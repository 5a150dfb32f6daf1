//! Producers beside all classes of background I/O at once, on a disk that nothing is stated of.

use std::cell::Cell;
use std::time::Duration;

use corelog_protocol::record::split_batches;
use corelog_protocol::{Durability, Offset};
use corelog_runtime::{Simulator, sleep};
use futures_util::future::join;

use super::shared_disk::{Broker, CLOUD_VOLUME, Limits, NVME_DRIVE, append, configs, options};
use crate::testing::rig::{keyed_batch, storage};
use crate::{CompactionConfig, DiskOptions, PartitionLog, Scrub};

const OLD_BATCHES: i64 = 400;
const BATCH_BYTES: usize = 60_000;
/// A reader this near the log end does not yield.
const UNREAD_BATCHES: i64 = 150;

/// Reads a backlog, as a consumer or for a follower.
async fn read_backlog(log: &PartitionLog, is_follower: bool) {
    let (mut at, end) = (Offset::ZERO, Offset::new(OLD_BATCHES - UNREAD_BATCHES));
    while at < end {
        let step = if is_follower {
            log.catch_up_step(1 << 20)
        } else {
            1 << 20
        };
        let read = log.read(at, end, step).await.unwrap().to_bytes();
        if is_follower {
            log.admit_catch_up(at, read.len() as u64).await;
        }
        at = split_batches(&read).last().unwrap().unwrap().next_offset();
    }
}

/// The producer's p99 alone, and then beside the background work until all of that has ended.
fn p99(limits: Limits) -> (Duration, Duration) {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    let mut configs = configs(Durability::Sync, 5);
    for config in &mut configs[3..] {
        (config.segment_bytes, config.file_delete_delay) = (4 << 20, Duration::ZERO);
    }
    configs[3].compaction = Some(CompactionConfig::default());
    simulator.run(async {
        let options = options(DiskOptions::default(), 8 << 20);
        let broker = Broker::start(storage, &options, 1, &configs).await;
        let (shard, logs) = (&broker.shards[0], &broker.logs);
        for log in &logs[1..] {
            for index in 0..OLD_BATCHES {
                let key = [(index % 200) as u8];
                append(log, &keyed_batch(&[vec![7; BATCH_BYTES]], Some(&key), 1)).await;
            }
            log.flush().await.unwrap();
        }
        shard.checkpoint_now().await.unwrap();
        disk.set_limits(limits.0, limits.1);
        let produce = || broker.produce_steadily(1, 100, Duration::from_millis(5), 400);
        let alone = produce().await;
        let has_ended = Cell::new(false);
        let background = async {
            let compaction = async {
                assert!(
                    shard
                        .compact_next(|_| Some(logs[3].log_end_offset()))
                        .await
                        .unwrap()
                );
            };
            let retention = async {
                logs[4]
                    .advance_log_start(logs[4].log_end_offset())
                    .await
                    .unwrap();
                while shard.stats().segments_removed < 5 {
                    sleep(Duration::from_millis(10)).await;
                }
            };
            let readers = join(read_backlog(&logs[1], false), read_backlog(&logs[2], true));
            let scrub = async {
                assert!(logs[2].scrub_segment(Offset::ZERO).await.unwrap() > 20_000_000);
            };
            futures_util::join!(compaction, retention, readers, scrub);
            has_ended.set(true);
        };
        let producer = async {
            let mut latencies = Vec::new();
            while !has_ended.get() {
                assert!(latencies.len() < 4000, "the background work ends");
                latencies.extend(produce().await);
            }
            latencies.sort();
            latencies
        };
        let (beside, ()) = join(producer, background).await;
        (
            alone[alone.len() * 99 / 100],
            beside[beside.len() * 99 / 100],
        )
    })
}

#[test]
fn background_work_ends_and_at_most_doubles_the_producers_p99() {
    for disk in [CLOUD_VOLUME, NVME_DRIVE] {
        let (alone, beside) = p99(disk);
        assert!(beside <= 2 * alone, "{disk:?}: {alone:?}, {beside:?}");
    }
}
