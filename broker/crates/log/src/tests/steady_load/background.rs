//! A steady load beside background work that no setting limits. The device has no outliers, which
//! would hide what the work does to the p99.

use std::cell::Cell;
use std::time::Duration;

use corelog_protocol::record::split_batches;
use corelog_protocol::{Durability, Offset};
use corelog_runtime::{Simulator, now, sleep, timeout};
use futures_util::future::join;

use super::load::Load;
use super::{Run, SECOND, check_each, producer};
use crate::testing::rig::{keyed_batch, storage};
use crate::tests::shared_disk::{
    Broker, Journals, SPINNING_DISK, append, configs, holds_records, options,
};
use crate::{CompactionConfig, DiskOptions, LogConfig, PartitionLog, ShardLog};

const ALONE: Duration = Duration::from_secs(5);
/// The work ends after this long at the latest.
const BESIDE: Duration = Duration::from_secs(15);
/// The old records exceed a shard's memory, so that no cache holds them.
const MEMORY: usize = 64 << 20;
const BATCH_BYTES: usize = 300_000;
const KEYS: u8 = 250;
/// A reader this near the log end does not yield.
const UNREAD_BATCHES: u8 = 30;
/// A little below the least that the scheduler gives.
const MIN_BYTES_PER_SECOND: u64 = 7_000_000;

#[derive(Debug, Clone, Copy)]
enum Work {
    Compaction,
    Backlog,
}

#[test]
fn compaction_goes_on_and_at_most_doubles_the_p99() {
    check_each(&loads(), |seed, load| {
        problems(seed, load, Work::Compaction)
    });
}

#[test]
fn a_backlog_is_read_and_at_most_doubles_the_p99() {
    check_each(&loads(), |seed, load| problems(seed, load, Work::Backlog));
}

fn loads() -> Vec<Load> {
    let mut loads = Load::selected("volume/sync/30", &[30]);
    // A seek for the work takes as long as a commit, and doubles its latency.
    loads.retain(|it| it.device != SPINNING_DISK);
    loads
}

fn problems(seed: u64, load: &Load, work: Work) -> Vec<String> {
    let mut simulator = Simulator::new(seed);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    // The old log comes first, and so is `topic-0`.
    disk.discard_writes(|path| holds_records(path) && !path.starts_with("data/topic-0"));
    disk.set_has_outliers(false);
    let options = options(DiskOptions::default(), (64 << 20) / u64::from(load.shards));
    let mut configs = configs(load.durability, 1 + load.partitions);
    configs[0] = LogConfig {
        durability: Durability::Sync,
        segment_bytes: 16 << 20,
        compaction: Some(CompactionConfig::default()),
        ..LogConfig::default()
    };
    let (latencies, (bytes, took)) = simulator.run(async {
        let (shards, journals) = (load.shards, Journals::Filled);
        let broker = Broker::start_with(storage, &options, shards, &configs, MEMORY, journals);
        let Broker { shards, logs } = broker.await;
        for key in 0..KEYS {
            let batch = keyed_batch(&[vec![7; BATCH_BYTES]], Some(&[key]), 1);
            append(&logs[0], &batch).await;
            logs[0].flush().await.unwrap();
            logs[0].set_high_watermark(logs[0].log_end_offset());
        }
        shards[0].checkpoint_now().await.unwrap();
        disk.set_limits(load.device.0, load.device.1);
        let is_done = Cell::new(false);
        let script = async {
            sleep(ALONE).await;
            let moved = || disk.bytes_read() + shards[0].stats().compaction_written_bytes;
            let (before, began) = (moved(), now());
            let work = async {
                match work {
                    Work::Compaction => compact(&shards[0], &logs[0]).await,
                    Work::Backlog => read(&logs[0]).await,
                }
            };
            let _timed_out = timeout(BESIDE, work).await;
            is_done.set(true);
            (moved() - before, began.elapsed())
        };
        join(producer::produce(load, &logs[1..], &is_done), script).await
    });
    let run = Run {
        interval: load.interval,
        latencies,
        submissions: Vec::new(),
    };
    let [alone, beside] = [SECOND..ALONE, ALONE..ALONE + took].map(|it| run.latency(it, 99));
    let rate = (bytes as f64 / took.as_secs_f64()) as u64;
    println!(
        "{}: {work:?} at {} MB/s; p99 {beside:.1?}, alone {alone:.1?}",
        load.name,
        rate / 1_000_000
    );
    let mut problems = Vec::new();
    if beside > 2 * alone {
        problems.push(format!("the p99 is too high beside {work:?}"));
    }
    if rate < MIN_BYTES_PER_SECOND {
        problems.push(format!("{work:?} is too slow"));
    }
    problems
}

async fn compact(shard: &ShardLog, log: &PartitionLog) {
    let compacted = shard.compact_next(|_| Some(log.log_end_offset()));
    assert!(compacted.await.unwrap());
}

/// Reads the log again and again.
async fn read(log: &PartitionLog) {
    let (mut at, end) = (Offset::ZERO, Offset::new((KEYS - UNREAD_BATCHES).into()));
    loop {
        let read = log.read(at, end, 1 << 20).await.unwrap().to_bytes();
        let next = split_batches(&read).last().unwrap().unwrap().next_offset();
        at = if next < end { next } else { Offset::ZERO };
        sleep(Duration::from_micros(100)).await;
    }
}
