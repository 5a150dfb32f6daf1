//! Work that can wait runs evenly beside producers, and at once without them. `steady_load` checks
//! the sum of it.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{Durability, Offset};
use corelog_runtime::sim::Operation;
use corelog_runtime::{Simulator, now, sleep, spawn, unix_millis};
use futures_util::future::join;

use super::shared_disk::{Broker, SPINNING_DISK, append, configs, holds_records, options};
use crate::partition::WriteOutMode;
use crate::testing::rig::{EPOCH, batch, start, storage, synced};
use crate::{DiskOptions, LogConfig, PartitionLog, ShardLog};

const INTERVAL: Duration = Duration::from_millis(5);

fn with_broker(configs: &[LogConfig], test: impl AsyncFnOnce(Broker)) {
    let mut simulator = Simulator::new(1);
    let (storage, options) = (
        storage(&simulator),
        options(DiskOptions::default(), 8 << 20),
    );
    simulator.disk().set_has_outliers(false);
    simulator.run(async { test(Broker::start(storage, &options, 1, configs).await).await });
}

/// Returns how long `work` takes while `log` gets small appends.
async fn beside_a_producer(log: &PartitionLog, work: impl Future<Output = ()>) -> Duration {
    let (began, took) = (now(), Cell::new(None));
    let producer = async {
        while took.get().is_none() {
            append(log, &batch(&[vec![7; 100]], 1)).await;
            sleep(INTERVAL).await;
        }
    };
    let timed = async {
        work.await;
        took.set(Some(began.elapsed()));
    };
    join(producer, timed).await;
    took.get().unwrap()
}

#[test]
fn a_checkpoint_is_spread_unless_it_is_awaited_or_nobody_produces() {
    with_broker(&configs(Durability::Sync, 100), async |broker| {
        let shard = &broker.shards[0];
        let change_all = async || {
            broker.produce_steadily(100, 100, INTERVAL, 100).await;
            sleep(Duration::from_secs(5)).await;
        };
        let requested = async || {
            let before = shard.stats().checkpoints;
            shard.checkpoint_for_retention().await.unwrap();
            while shard.stats().checkpoints == before {
                sleep(INTERVAL).await;
            }
        };
        change_all().await;
        let spread = beside_a_producer(&broker.logs[0], requested()).await;
        assert!((1500..3000).contains(&spread.as_millis()), "{spread:?}");

        change_all().await;
        let both = async {
            shard.resources().checkpoints.request();
            sleep(Duration::from_millis(50)).await;
            shard.checkpoint_now().await.unwrap();
        };
        let awaited = beside_a_producer(&broker.logs[0], both).await;
        assert!(awaited < spread / 5, "{awaited:?}");

        change_all().await;
        let began = now();
        requested().await;
        assert!(began.elapsed() < spread / 5, "{:?}", began.elapsed());
    });
}

#[test]
fn a_deletion_does_not_wait_for_the_turn_of_a_write_out() {
    with_broker(&configs(Durability::Sync, 5), async |broker| {
        broker.produce_steadily(5, 8000, INTERVAL, 500).await;
        let deletion = async {
            for log in &broker.logs[1..] {
                let log = Rc::clone(log);
                spawn(async move { drop(log.write_out(WriteOutMode::WholeBlocks).await) }).detach();
            }
            sleep(INTERVAL).await;
            let deleted = broker.shards[0].delete_partition(broker.logs[4].id());
            deleted.await.unwrap();
            assert!(broker.logs[3].state().write_out_bytes() > 500_000);
        };
        let took = beside_a_producer(&broker.logs[0], deletion).await;
        assert!(took < 20 * INTERVAL, "{took:?}");
    });
}

#[test]
fn on_a_spinning_disk_only_groups_that_nobody_awaits_wait_for_a_gap() {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    disk.set_limits(SPINNING_DISK.0, SPINNING_DISK.1);
    disk.set_has_outliers(false);
    let configs = [Durability::Sync, Durability::Written]
        .map(|it| configs(it, 1))
        .concat();
    simulator.run(async {
        let options = options(DiskOptions::default(), 8 << 20);
        let broker = Broker::start(storage, &options, 1, &configs).await;
        let (deferred, batch) = (&broker.logs[1], batch(&[vec![7; 100]], 1));
        let commit = async || {
            append(&broker.logs[0], &batch).await;
            synced(&broker.logs[0]).await;
        };
        commit().await;
        for is_flushed in [false, true] {
            append(deferred, &batch).await;
            sleep(20 * INTERVAL).await;
            let (began, writes) = (now(), disk.counters().writes);
            broker.shards[0].resources().disk.reserve_seeks(30, began);
            deferred.end_deferral();
            sleep(6 * INTERVAL).await;
            assert_eq!(disk.counters().writes, writes);
            match is_flushed {
                true => deferred.flush().await.unwrap(),
                false => commit().await,
            }
            assert!(began.elapsed() < 16 * INTERVAL, "{:?}", began.elapsed());
        }
    });
}

#[test]
fn a_growing_segment_has_its_space_before_an_append_needs_it() {
    with_broker(&configs(Durability::Sync, 1), async |broker| {
        let (log, batch) = (&broker.logs[0], batch(&[vec![7; 8000]], 1));
        while log.size_bytes() < 5 << 20 {
            if !log.try_append(&batch, EPOCH, None, unix_millis()).unwrap() {
                assert!(log.size_bytes() <= 128 << 10, "{}", log.size_bytes());
                append(log, &batch).await;
            }
            sleep(INTERVAL).await;
        }
    });
}

#[test]
fn partitions_that_fill_together_roll_apart() {
    const SEGMENT_BYTES: u64 = 2 << 20;
    let mut configs = configs(Durability::Sync, 8);
    for config in &mut configs {
        config.segment_bytes = SEGMENT_BYTES;
    }
    with_broker(&configs, async |broker| {
        broker.produce_steadily(8, 16_000, INTERVAL, 8 * 140).await;
        let first_size = |log: &Rc<PartitionLog>| log.state().segments()[&Offset::ZERO].size();
        let sizes: BTreeSet<_> = broker.logs.iter().map(first_size).collect();
        assert_eq!(sizes.len(), 8);
        let allowed = SEGMENT_BYTES / 8 * 7 - (16 << 10)..=SEGMENT_BYTES;
        assert!(sizes.iter().all(|it| allowed.contains(it)), "{sizes:?}");
    });
}

#[test]
fn the_scrub_takes_half_of_its_interval_beside_producers() {
    with_broker(&configs(Durability::Sync, 2), async |broker| {
        let (shard, log) = (&broker.shards[0], &broker.logs[0]);
        broker.produce_steadily(1, 100_000, INTERVAL, 40).await;
        shard.checkpoint_now().await.unwrap();
        let pace = shard.scrub_bytes_per_second(Duration::from_secs(4));
        let scrub = async || {
            let bytes = ShardLog::scrub_evenly(log, Offset::ZERO, pace).await;
            assert_eq!(bytes.unwrap(), log.size_bytes());
        };
        let took = beside_a_producer(&broker.logs[1], scrub()).await;
        assert!((1800..2400).contains(&took.as_millis()), "{took:?}");
        sleep(Duration::from_secs(1)).await;
        let began = now();
        scrub().await;
        assert!(began.elapsed() < took / 10, "{:?}", began.elapsed());
    });
}

#[test]
fn new_journal_files_are_filled_slowly_beside_a_light_load() {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    disk.discard_writes(holds_records);
    simulator.run(async {
        let options = options(DiskOptions::default(), 64 << 20);
        let rig = start(storage, options, &configs(Durability::Sync, 1)).await;
        let log = &rig.logs[&0];
        while rig.shard.stats().journal_bytes < 2 << 20 {
            append(log, &batch(&[vec![7; 30_000]], 1)).await;
            synced(log).await;
        }
        let written = Rc::new(Cell::new(0));
        let counted = Rc::clone(&written);
        disk.observe(move |operation, _, bytes| {
            counted.update(|sum| sum + bytes * usize::from(operation == Operation::Write));
        });
        beside_a_producer(log, sleep(Duration::from_secs(1))).await;
        assert!((24..40).contains(&(written.get() >> 20)), "{written:?}");
    });
}
