//! Segments whose records have no timestamp age from their appends.

use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::{Simulator, sleep, unix_millis};

use crate::testing::rig::{EPOCH, keyed_batch, small_options, start, storage, synced};
use crate::{CompactionConfig, LogConfig, PartitionLog};

const MINUTE: Duration = Duration::from_secs(60);

/// Returns the time of the append.
async fn append(log: &PartitionLog) -> i64 {
    let batch = keyed_batch(&[vec![1; 100]], Some(b"k"), -1);
    log.append(&batch, log.log_end_offset(), EPOCH, None)
        .await
        .unwrap();
    let time = unix_millis();
    synced(log).await;
    time
}

#[test]
fn restarts_renew_neither_the_last_append_nor_the_time_to_roll() {
    let mut simulator = Simulator::new(1);
    let configs = [LogConfig {
        segment_age: 5 * MINUTE,
        ..LogConfig::default()
    }];
    let mut appended = None;
    for run in 0..6 {
        let storage = storage(&simulator);
        simulator.run(async {
            let rig = start(storage, small_options(), &configs).await;
            let log = &rig.logs[&0];
            assert_eq!(log.newest_time(Offset::ZERO).await, appended, "run {run}");
            assert_eq!(log.roll_if_due().await, run == 5, "run {run}");
            if run < 2 {
                appended = Some(append(log).await);
            }
            sleep(MINUTE).await;
            match run {
                1 | 2 => rig.shard.checkpoint_now().await.unwrap(),
                _ => rig.shard.close().await.unwrap(),
            }
        });
        simulator.kill();
    }
}

#[test]
fn compaction_waits_for_the_minimum_lag_and_keeps_the_age() {
    let mut simulator = Simulator::new(1);
    let storage = storage(&simulator);
    let compaction = CompactionConfig {
        min_lag: MINUTE,
        max_lag: None,
        min_dirty_ratio: 0.0,
        delete_retention: MINUTE,
    };
    let configs = [LogConfig {
        compaction: Some(compaction),
        ..LogConfig::default()
    }];
    simulator.run(async {
        let rig = start(storage, small_options(), &configs).await;
        let log = &rig.logs[&0];
        append(log).await;
        let appended = append(log).await;
        assert!(log.roll_idle());
        rig.shard.checkpoint_now().await.unwrap();
        let bytes = log.size_bytes();
        for is_old in [false, true] {
            rig.shard
                .compact_next(|_| Some(log.log_end_offset()))
                .await
                .unwrap();
            assert_eq!(log.size_bytes() < bytes, is_old);
            assert_eq!(log.newest_time(Offset::ZERO).await, Some(appended));
            sleep(MINUTE).await;
        }
    });
}
