//! A shard among many has what it would have among two.

use corelog_config::{BrokerConfig, ByteSize, MemoryAccount};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, Timestamp};
use corelog_runtime::{BufferPool, Simulator};

use super::shared_disk::append;
use crate::testing::rig::{batch, start_with_pool, storage, synced};
use crate::{CompactionConfig, CompactionOptions, LogConfig, LogOptions};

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
