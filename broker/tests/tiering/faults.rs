//! A store that is away, slow or damaged loses no record, makes no consumer skip, and holds up
//! nothing else.

use std::fs;
use std::time::Duration;

use corelog_protocol::native::{FetchPartition, FetchRequest, FetchResponse};
use corelog_protocol::{DeleteUntil, ErrorCode, IsolationLevel, Offset, PartitionIndex};
use tempfile::TempDir;

use super::fixture::*;
use crate::harness::{BrokerProcess, Connect, copy_folder, values_in};

/// Scenario: the store's folder is unmounted. Objects put into the empty mount point would vanish
/// with the next mount, after their segments were deleted.
#[test]
fn segments_stay_while_the_store_is_away_and_a_waiting_fetch_is_served_afterwards() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let broker = BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let mut connection = broker.connect();
    let topic = connection.create_topic(tiered("orders", 1));
    fill(&mut connection, topic, 0..100);
    wait_until(|| listed(&broker, "orders", EARLIEST_PENDING_UPLOAD) == 95);
    wait_for_local_start(&broker, "orders", 57);

    store.unmount();
    fill(&mut connection, topic, 100..200);
    wait_until(|| broker.metrics().total("corelog_remote_copy_errors_total") > 0.0);
    wait_until(|| broker.health().body.contains("is mounted"));
    assert!(broker.health().body.contains("degraded"));
    let checks = || broker.metrics().total("corelog_retention_checks_total");
    let seen = checks();
    wait_until(|| checks() >= seen + 3.0);
    assert!(listed(&broker, "orders", EARLIEST_LOCAL) <= 95);
    assert!(files_in(&store.path()).is_empty());
    assert_reads(&mut connection, topic, 95..200);
    let (cold, batches) = connection.fetch(topic, 0, Offset::ZERO, Duration::ZERO);
    assert_eq!((cold.error, batches.len()), (ErrorCode::None, 0));

    std::thread::scope(|scope| {
        scope.spawn(|| assert_reads(&mut connection, topic, 0..200));
        wait_until(|| broker.metrics().total("corelog_remote_fetch_errors_total") > 0.0);
        store.mount();
    });
    wait_for_local_start(&broker, "orders", 150);
    wait_until(|| broker.health().body.contains("\"ok\""));
}

#[test]
fn a_slow_download_does_not_hold_up_the_other_partitions_of_its_fetch() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let settings = store.settings("remote.log.manager.fetch.max.bytes.per.second = 1");
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    let mut connection = broker.connect();
    let topic_id = connection.create_topic(tiered("orders", 2));
    fill(&mut connection, topic_id, 0..100);
    connection.produce(topic_id, 1, &batch_at(0, 10));
    wait_for_local_start(&broker, "orders", 1);

    let from_start = |partition| FetchPartition {
        topic_id,
        partition: PartitionIndex::new(partition),
        leader_epoch: None,
        last_fetched_epoch: None,
        fetch_offset: Offset::ZERO,
        max_bytes: 1 << 20,
    };
    let request = FetchRequest {
        max_wait_ms: 600_000,
        min_bytes: 1,
        max_bytes: 1 << 20,
        isolation: IsolationLevel::ReadUncommitted,
        partitions: vec![from_start(0), from_start(1)],
    };
    let (response, batches): (FetchResponse, _) = connection.exchange(&request, &[]);
    assert!(
        response
            .partitions
            .iter()
            .all(|it| it.error == ErrorCode::None)
    );
    assert_eq!(values_in(&batches), [(Offset::ZERO, format!("{:<10}", 0))]);
    broker.stop_cleanly();
}

#[test]
fn a_damaged_or_missing_object_is_an_error_that_names_the_way_past_it() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let broker = BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let mut connection = broker.connect();
    let topic = connection.create_topic(tiered("orders", 1));
    fill(&mut connection, topic, 0..30);
    wait_until(|| listed(&broker, "orders", LATEST_TIERED) == 18);
    fill(&mut connection, topic, 30..50);
    wait_until(|| listed(&broker, "orders", LATEST_TIERED) > 18);
    fill(&mut connection, topic, 50..150);
    wait_for_local_start(&broker, "orders", 90);
    let objects = store.objects();
    let mut bytes = fs::read(&objects[0]).unwrap();
    bytes[100] ^= 1;
    fs::write(&objects[0], bytes).unwrap();
    fs::remove_file(&objects[1]).unwrap();

    for (object, cause) in objects.iter().zip(["fails its checksum", "is missing"]) {
        let (offsets, wait) = (offsets_of(object), Duration::from_millis(20));
        let mut message = None;
        wait_until(|| {
            let (response, batches) = connection.fetch(topic, 0, Offset::new(offsets.start), wait);
            assert!(batches.is_empty());
            assert!([ErrorCode::None, ErrorCode::KafkaStorageError].contains(&response.error));
            message = response.error_message;
            message.is_some()
        });
        let (message, remedy) = (
            message.unwrap(),
            format!("before offset {} with DeleteRecords", offsets.end),
        );
        assert!(
            message.contains(cause) && message.contains(&remedy),
            "{message}"
        );
        wait_until(|| broker.stderr_text().contains(&remedy));
    }
    let end = offsets_of(&objects[1]).end;
    connection.delete_records(topic, 0, DeleteUntil::Offset(Offset::new(end)));
    assert_reads(&mut connection, topic, end..150);
}

/// Scenario: the metadata is recovered from a copy that is older than a sweep. A copy of the cluster
/// would have left the same start marker, so only the operator may give up the records.
#[test]
fn a_start_marker_explains_a_gap_and_makes_no_consumer_skip() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let start = || BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let (metadata, older) = (dir.path().join("data/metadata"), dir.path().join("older"));
    let broker = start();
    let topic = broker.connect().create_topic(tiered("orders", 1));
    fill(&mut broker.connect(), topic, 0..30);
    wait_until(|| listed(&broker, "orders", EARLIEST_PENDING_UPLOAD) == 19);
    fill(&mut broker.connect(), topic, 30..100);
    wait_until(|| listed(&broker, "orders", EARLIEST_PENDING_UPLOAD) == 95);
    wait_for_local_start(&broker, "orders", 57);
    broker.stop_cleanly();
    copy_folder(&metadata, &older);

    let broker = start();
    let until = DeleteUntil::Offset(Offset::new(25));
    broker.connect().delete_records(topic, 0, until);
    wait_until(|| offsets_of(&store.objects()[0]).start > 0);
    broker.stop_cleanly();
    fs::remove_dir_all(&metadata).unwrap();
    fs::rename(older, metadata).unwrap();

    let broker = start();
    wait_until(|| {
        broker
            .stderr_text()
            .contains("its return to an older state")
    });
    assert_eq!(broker.connect().log_start(topic, 0), Offset::ZERO);
    broker.connect().delete_records(topic, 0, until);
    let (deleted, _) = broker.connect().fetch(topic, 0, Offset::ZERO, LONG_WAIT);
    assert_eq!(deleted.error, ErrorCode::OffsetOutOfRange);
    assert_eq!(deleted.log_start_offset, Offset::new(25));
    assert_reads(&mut broker.connect(), topic, 25..100);
}

/// Scenario: the metadata is recovered from an older copy, which knows of fewer uploads than the
/// log has relied on.
#[test]
fn objects_that_the_metadata_has_forgotten_are_found_again() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let start = || BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let (metadata, older) = (dir.path().join("data/metadata"), dir.path().join("older"));
    let broker = start();
    let topic = broker.connect().create_topic(tiered("orders", 1));
    fill(&mut broker.connect(), topic, 0..60);
    wait_for_local_start(&broker, "orders", 1);
    broker.stop_cleanly();
    copy_folder(&metadata, &older);

    let broker = start();
    fill(&mut broker.connect(), topic, 60..200);
    wait_for_local_start(&broker, "orders", 140);
    broker.stop_cleanly();
    fs::remove_dir_all(&metadata).unwrap();
    fs::rename(older, metadata).unwrap();

    let broker = start();
    wait_until(|| listed(&broker, "orders", EARLIEST_PENDING_UPLOAD) >= 140);
    assert_reads(&mut broker.connect(), topic, 0..200);
}

#[test]
fn a_store_that_was_never_reached_shows_in_the_metrics() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    fs::remove_dir(store.path()).unwrap();
    let settings = store.settings("remote.log.storage.system.enable = true");
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    let failing = || broker.metrics().total("corelog_remote_failing_seconds");
    assert_eq!(failing(), 0.0);
    broker.connect().create_topic(tiered("orders", 1));
    wait_until(|| failing() > 0.0);
    fs::create_dir(store.path()).unwrap();
    wait_until(|| failing() == 0.0);
}
