//! Small objects are merged, and readers notice nothing.

use std::fs;
use std::path::Path;
use std::time::Duration;

use corelog_protocol::{ErrorCode, Offset};
use tempfile::TempDir;

use super::deleting::alter;
use super::fixture::*;
use crate::harness::{BrokerProcess, Connect};

/// Damages the first record, or mends it again.
fn flip_a_bit(object: &Path) {
    let mut bytes = fs::read(object).unwrap();
    bytes[100] ^= 1;
    fs::write(object, bytes).unwrap();
}

#[test]
fn small_objects_are_merged_under_a_reader_and_leftover_sources_are_swept() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let start = || BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let broker = start();
    let mut connection = broker.connect();
    let topic = connection.create_topic(tiered("orders", 1));
    fill(&mut connection, topic, 0..761);
    wait_until(|| listed(&broker, "orders", EARLIEST_PENDING_UPLOAD) == 760);
    wait_for_local_start(&broker, "orders", 700);
    let sources = Vec::from_iter(
        store
            .objects()
            .into_iter()
            .map(|it| (fs::read(&it).unwrap(), it)),
    );
    assert_eq!(sources.len(), 40, "each has the size of a segment");

    // A merge before the restart would be missing in the count, so this process makes none.
    broker.stop_cleanly();
    let idle = store
        .settings("")
        .replace("interval.ms = 20", "interval.ms = 3600000");
    let broker = BrokerProcess::start_with(dir.path(), 1, &idle);
    alter(&mut broker.connect(), &[("segment.bytes", "1 MiB")]);
    broker.stop_cleanly();
    let broker = start();
    wait_until(|| {
        assert_reads(&mut broker.connect(), topic, 0..761);
        broker
            .metrics()
            .total("corelog_remote_merged_objects_total")
            >= 25.0
    });
    assert_eq!(
        broker.metrics().total("corelog_remote_fetch_errors_total"),
        0.0
    );
    broker.stop_cleanly();
    let merged = store.objects();
    assert!(merged.len() <= 19, "{merged:?}");

    // The merges were cut before their deletions, and one has left a damaged object.
    for (bytes, path) in &sources {
        fs::write(path, bytes).unwrap();
    }
    let damaged = merged
        .iter()
        .max_by_key(|it| offsets_of(it).count())
        .unwrap();
    flip_a_bit(damaged);

    // With the same record damaged in its source, a read must not alternate between the two.
    let start_of_damage = offsets_of(damaged).start;
    let mut paths = sources.iter().map(|(_, path)| path);
    let source = paths.find(|it| offsets_of(it).start == start_of_damage);
    let source = source.unwrap();
    flip_a_bit(source);
    let broker = BrokerProcess::start_with(dir.path(), 1, &idle);
    let (mut connection, offset) = (broker.connect(), Offset::new(start_of_damage));
    wait_until(|| {
        let (response, _) = connection.fetch(topic, 0, offset, Duration::from_millis(20));
        response.error == ErrorCode::KafkaStorageError
    });
    let way_past = format!("--to-offset {} ", offsets_of(source).end);
    wait_until(|| broker.stderr_text().contains(&way_past));
    broker.stop_cleanly();
    flip_a_bit(source);

    let broker = start();
    wait_until(|| store.objects().len() <= merged.len() + offsets_of(damaged).count() / 19);
    assert_reads(&mut broker.connect(), topic, 0..761);
    assert_eq!(listed(&broker, "orders", FIRST_TIME + 200), 200);
}
