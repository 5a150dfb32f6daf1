//! Batches that decompress to thousands of times their size.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::record::scan::ScanRules;
use corelog_protocol::record::{BatchBuilder, BatchView};
use corelog_protocol::{Compression, Offset, Timestamp};
use corelog_runtime::{Simulator, timeout, yield_now};
use futures_util::FutureExt;
use futures_util::future::join;

use crate::LogConfig;
use crate::testing::rig::{EPOCH, small_options, start, storage};

/// Each record's timestamp is its index.
fn zeros(records: i64, value_bytes: usize) -> Bytes {
    let (mut builder, value) = (
        BatchBuilder::new(Compression::Zstd, 256),
        vec![0; value_bytes],
    );
    for index in 0..records {
        builder
            .append(Timestamp::new(index), None, Some(&value), &[])
            .unwrap();
    }
    builder.finish(None)
}

#[test]
fn a_huge_batch_is_scanned_and_searched_while_small_ones_overtake_it() {
    let mut simulator = Simulator::new(1);
    let storage = storage(&simulator);
    let batches = [zeros(34, 1 << 20), zeros(1, 10)];
    let [huge, small] = batches.each_ref().map(|it| BatchView::parse(it).unwrap().0);
    simulator.run(async {
        let rig = start(storage, small_options(), &[LogConfig::default()]).await;
        let (rules, visited) = (ScanRules::default(), Cell::new(0));
        let scan = rig.shard.scan_compressed(&huge, rules, |record| {
            assert_eq!(visited.replace(record.index + 1), record.index);
            true
        });
        let others = async {
            while let before @ ..34 = visited.get() {
                rig.shard
                    .scan_compressed(&small, rules, |_| true)
                    .await
                    .unwrap();
                yield_now().await;
                assert!(visited.get() <= before + 2, "after record {before}");
            }
        };
        join(others, async { scan.await.unwrap() }).await;

        let log = &rig.logs[&0];
        log.append(huge.bytes(), Offset::ZERO, EPOCH, None)
            .await
            .unwrap();
        let found = log.find_timestamp(Timestamp::new(3), log.log_end_offset());
        assert_eq!(
            found.await.unwrap(),
            Some((Timestamp::new(3), Offset::new(3)))
        );
        let found = log.find_largest_timestamp(log.log_end_offset());
        assert_eq!(
            found.await.unwrap(),
            Some((Timestamp::new(33), Offset::new(33)))
        );
    });
}

#[test]
fn a_lookup_that_is_no_longer_polled_blocks_no_validation() {
    let mut simulator = Simulator::new(1);
    let (storage, bytes) = (storage(&simulator), zeros(3, 500_000));
    let (batch, _) = BatchView::parse(&bytes).unwrap();
    simulator.run(async {
        let rig = start(storage, small_options(), &[LogConfig::default()]).await;
        let log = &rig.logs[&0];
        log.append(&bytes, Offset::ZERO, EPOCH, None).await.unwrap();
        let mut lookup = log.find_largest_timestamp(log.log_end_offset());
        while (&mut lookup).now_or_never().is_none() {
            let scan = rig
                .shard
                .scan_compressed(&batch, ScanRules::default(), |_| true);
            timeout(Duration::from_secs(1), scan)
                .await
                .unwrap()
                .unwrap();
        }
    });
}
