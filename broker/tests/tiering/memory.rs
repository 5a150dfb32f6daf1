//! With its default settings, a broker that has a tiered topic stays within its memory limit.

use corelog_protocol::record::split_batches;
use corelog_protocol::{ErrorCode, Offset};
use tempfile::TempDir;

use super::fixture::*;
use crate::harness::{BrokerProcess, Connect, NewTopicBuilder};

#[test]
fn uploads_and_downloads_of_more_than_the_memory_limit_stay_within_it() {
    const LIMIT: u32 = 128 << 20;
    const BATCHES: i64 = 140;
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let settings = store.settings(&format!("memory.limit.bytes = {LIMIT}"));
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    let mut connection = broker.connect();
    let old = NewTopicBuilder::new("old", 1)
        .config("remote.storage.enable", "true")
        .config("segment.bytes", "128 MiB")
        .config("segment.ms", &FIRST_TIME.to_string())
        .config("retention.ms", "-1")
        .config("local.retention.bytes", "1");
    let (topic, batch) = (connection.create_topic(old), batch_at(0, 1_000_000));
    for _ in 0..BATCHES {
        assert_eq!(connection.produce(topic, 0, &batch).error, ErrorCode::None);
    }
    wait_for_local_start(&broker, "old", 100);
    let mut next = Offset::ZERO;
    while next.get() < BATCHES {
        let (_, batches) = connection.fetch(topic, 0, next, LONG_WAIT);
        next = split_batches(&batches)
            .last()
            .unwrap()
            .unwrap()
            .next_offset();
    }

    let (metrics, peak) = (broker.metrics(), broker.peak_heap_bytes());
    assert!(metrics.total("corelog_remote_fetch_bytes_total") >= 100e6);
    assert_eq!(
        metrics.total("corelog_memory_limit_bytes"),
        f64::from(LIMIT)
    );
    assert!((1.0..=f64::from(LIMIT)).contains(&metrics.total("corelog_memory_account_bytes")));
    // A quarter is for connections and partitions, of which this broker has next to none.
    assert!(peak <= u64::from(LIMIT) / 4 * 3, "{peak} bytes");
}
