//! `flush.messages`, `flush.bytes` and `flush.ms` start fsyncs, and the first delays acknowledgements.

use std::time::Duration;

use corelog_protocol::{Durability, Offset};
use corelog_runtime::testing::seeds;
use corelog_runtime::{Simulator, sleep, timeout};
use futures_util::future::join;

use crate::testing::rig::{EPOCH, batch, small_options, start, storage, synced};
use crate::{LogConfig, PartitionLog};

#[test]
fn a_flush_limit_covers_the_whole_backlog() {
    const INTERVAL: Duration = Duration::from_micros(1);
    let limits = [
        (Some(1), None, None),
        (None, Some(1), None),
        (None, None, Some(INTERVAL)),
    ];
    for limit @ (flush_records, flush_bytes, flush_interval) in limits {
        let config = LogConfig {
            durability: Durability::Memory,
            flush_records,
            flush_bytes,
            flush_interval,
            ..LogConfig::default()
        };
        let mut options = small_options();
        // Nothing else may cause an fsync.
        options.journal.file_bytes = 32 << 20;
        options.bypass_bytes = 8 << 20;
        options.journal.checkpoint_bytes = 1 << 30;
        let soon = options.journal.flush_age / 10;
        let mut simulator = Simulator::new(1);
        let storage = storage(&simulator);
        simulator.run(async {
            let rig = start(storage, options, &[config]).await;
            let (log, bytes) = (&rig.logs[&0], batch(&[vec![7; 30_000]], 1));
            let (backlog, end) = (bytes.repeat(250), log.log_end_offset());
            log.append(&backlog, end, EPOCH, None).await.unwrap();
            assert!(timeout(soon, synced(log)).await.is_ok(), "{limit:?}");
        });
    }
}

fn limited(durability: Durability, flush_records: Option<u64>) -> LogConfig {
    LogConfig {
        durability,
        flush_records,
        ..LogConfig::default()
    }
}

async fn append_three(log: &PartitionLog) {
    let bytes = batch(&[vec![1], vec![2], vec![3]], 1);
    log.append(&bytes, log.log_end_offset(), EPOCH, None)
        .await
        .unwrap();
}

/// A producer does not wait for its responses, so appends arrive during the fsyncs. A power cut at
/// any moment must take fewer acknowledged records than `flush.messages`.
#[test]
fn fewer_records_than_the_limit_are_acknowledged_without_an_fsync() {
    const BATCHES: u64 = 60;
    for seed in seeds(3) {
        for level in [Durability::Written, Durability::Memory] {
            for limit in [1, 3, 4, 20] {
                let mut simulator = Simulator::new(seed);
                let storage = storage(&simulator);
                simulator.run(async {
                    let rig = start(storage, small_options(), &[limited(level, Some(limit))]).await;
                    let log = &rig.logs[&0];
                    let produce = async {
                        for index in 0..BATCHES {
                            append_three(log).await;
                            sleep(Duration::from_micros(1 << (index % 12))).await;
                        }
                    };
                    let acknowledge = async {
                        let mut end = 0;
                        while end < 3 * BATCHES.cast_signed() {
                            log.changed().await;
                            let next = log.durable_end_offset(level).get();
                            let unflushed = next - log.end_offset_at(Durability::Sync).get();
                            assert!(unflushed < limit.cast_signed(), "seed {seed}");
                            assert!(next >= end, "seed {seed}: the end moves back");
                            assert_eq!(next % 3, 0, "seed {seed}: the end is inside a batch");
                            end = next;
                        }
                    };
                    let soon = small_options().journal.flush_age / 10;
                    timeout(soon, join(produce, acknowledge)).await.unwrap();
                });
            }
        }
    }
}

#[test]
fn the_record_limit_follows_new_settings_and_truncations() {
    const LEVEL: Durability = Durability::Memory;
    let mut simulator = Simulator::new(1);
    let storage = storage(&simulator);
    simulator.run(async {
        let rig = start(storage, small_options(), &[limited(LEVEL, None)]).await;
        let log = &rig.logs[&0];
        let end = || log.durable_end_offset(LEVEL).get();
        append_three(log).await;
        log.reconfigure(limited(LEVEL, Some(3)));
        assert_eq!(end(), 0);
        let soon = small_options().journal.flush_age / 10;
        timeout(soon, synced(log)).await.unwrap();
        append_three(log).await;
        assert_eq!(end(), 3);
        log.reconfigure(limited(LEVEL, Some(4)));
        assert_eq!(end(), 6);
        append_three(log).await;
        log.truncate(Offset::ZERO).await.unwrap();
        for _ in 0..2 {
            append_three(log).await;
            assert_eq!(end(), 3);
        }
        log.reconfigure(limited(LEVEL, None));
        assert_eq!(end(), 6);
    });
}
