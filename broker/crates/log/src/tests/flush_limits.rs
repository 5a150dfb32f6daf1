//! `flush.messages`, `flush.bytes` and `flush.ms` cover a backlog that takes several journal groups.

use std::time::Duration;

use corelog_protocol::Durability;
use corelog_runtime::{Simulator, timeout};

use crate::LogConfig;
use crate::testing::rig::{EPOCH, batch, small_options, start, storage, synced};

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
