//! A shard among many has what it would have among two, and does its part of a recovery.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;

use corelog_config::{BrokerConfig, ByteSize, MemoryAccount};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, Durability, Offset, Timestamp};
use corelog_runtime::sim::Operation;
use corelog_runtime::{BufferPool, Simulator, spawn};
use futures_util::FutureExt;
use futures_util::future::join_all;

use super::shared_disk::{append, configs};
use crate::testing::rig::{
    MEMORY, batch, known, small_options, start_shards, start_with_pool, storage, synced,
};
use crate::{
    CompactionConfig, CompactionOptions, LogConfig, LogOptions, RecoveryRules, Replayers,
    recover_with_rules,
};

/// The passes in which one of `shards`, with a GiB for each, compacts a segment of 60,000 keys.
fn passes(mut config: BrokerConfig, shards: u16) -> usize {
    MemoryAccount::new(&config, u64::from(shards) << 30, shards.into()).apply(&mut config);
    assert_eq!(config.log_cleaner_io_max_bytes_per_second, None);
    let options = LogOptions {
        compaction: CompactionOptions::of_shard(&config, shards),
        ..LogOptions::default()
    };
    let topic = LogConfig {
        segment_bytes: 1 << 20,
        compaction: Some(CompactionConfig {
            min_dirty_ratio: 0.0,
            ..CompactionConfig::default()
        }),
        ..LogConfig::default()
    };
    let mut simulator = Simulator::new(1);
    let storage = storage(&simulator);
    simulator.run(async {
        let pool = BufferPool::new(config.shard_memory_bytes.as_usize());
        let rig = start_with_pool(storage, options, &[topic], pool).await;
        let log = &rig.logs[&0];
        for first in (0..60_000_u32).step_by(1_000) {
            let mut builder = BatchBuilder::new(Compression::None, 32 << 10);
            for key in (first..first + 1_000).map(u32::to_be_bytes) {
                let appended = builder.append(Timestamp::new(1), Some(&key), Some(b""), &[]);
                appended.unwrap();
            }
            append(log, &builder.finish(None)).await;
        }
        // It closes the segment.
        append(log, &batch(&[vec![0; 900 << 10]], 1)).await;
        synced(log).await;
        rig.shard.checkpoint_now().await.unwrap();
        let (end, mut passes) = (log.log_end_offset(), 0);
        while rig.shard.compact_next(|_| Some(end)).await.unwrap() {
            passes += 1;
        }
        passes
    })
}

#[test]
fn compaction_takes_more_passes_among_many_shards_only_under_an_explicit_limit() {
    assert_eq!(passes(BrokerConfig::default(), 192), 1);
    let limited = BrokerConfig {
        log_cleaner_dedupe_buffer_size: ByteSize::mib(127),
        ..BrokerConfig::default()
    };
    assert_eq!(passes(limited, 192), 3);
}

/// Crashes 16 busy shards. Returns the bytes that each of `shards` then reads and writes to recover.
fn recovery_bytes(shards: u16) -> Vec<usize> {
    const APPENDS: i64 = 10;
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    simulator.run(async {
        let configs = configs(Durability::Sync, 16);
        let rig = start_shards(16, storage.clone(), small_options(), &configs).await;
        let batch = batch(&[vec![7; 20_000]], 1);
        join_all(rig.logs.values().map(async |log| {
            for _ in 0..APPENDS {
                append(log, &batch).await;
                synced(log).await;
            }
        }))
        .await;
    });
    simulator.crash();
    let (running, bytes) = (
        Rc::new(Cell::new(0)),
        Rc::new(RefCell::new(vec![0; shards.into()])),
    );
    let (shard, counted) = (Rc::clone(&running), Rc::clone(&bytes));
    disk.observe(move |operation, _, length| {
        if matches!(operation, Operation::Read | Operation::Write) {
            counted.borrow_mut()[shard.get()] += length;
        }
    });
    let recovered = simulator.run(async {
        let (replayers, others) = Replayers::new(shards, MEMORY);
        for (other, shard) in others.into_iter().zip(1..) {
            let (mut serving, running) = (other.serve(storage.clone()), Rc::clone(&running));
            spawn(poll_fn(move |context| {
                running.set(shard);
                let polled = serving.poll_unpin(context);
                running.set(0);
                polled
            }))
            .detach();
        }
        let (topics, rules) = (known(16), RecoveryRules::ALONE);
        let (replicated, progress) = Default::default();
        recover_with_rules(
            &storage,
            replayers,
            &topics,
            &replicated,
            &|_| None,
            &progress,
            rules,
        )
        .await
    });
    let ends = recovered.unwrap().partitions.into_values();
    let ends = Vec::from_iter(ends.map(|it| it.next_offset));
    assert_eq!(ends, [Offset::new(APPENDS); 16]);
    bytes.take()
}

#[test]
fn no_shard_replays_much_more_than_its_part_of_sixteen_journals() {
    for (shards, divisor) in [(16, 8), (24, 8), (5, 3)] {
        let bytes = recovery_bytes(shards);
        let total: usize = bytes.iter().sum();
        assert!(total > 16 * 400_000, "{bytes:?}");
        assert!(bytes.iter().all(|it| *it <= total / divisor), "{bytes:?}");
    }
}
