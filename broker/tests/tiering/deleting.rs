//! Retention, DeleteRecords, a topic's deletion and switching tiering off delete objects.

use std::fs;
use std::path::PathBuf;

use corelog_protocol::native::{
    AlterTopic, AlterTopicConfigsRequest, AlterTopicConfigsResponse, ConfigChange,
};
use corelog_protocol::{DeleteUntil, ErrorCode, Offset};
use tempfile::TempDir;

use super::fixture::*;
use crate::harness::{BrokerProcess, Connect, Connection, NewTopicBuilder};

pub(super) fn alter(connection: &mut Connection, changes: &[(&str, &str)]) {
    let change = |(name, value): &(&str, &str)| ConfigChange {
        name: (*name).to_owned(),
        value: Some((*value).to_owned()),
    };
    let altered: AlterTopicConfigsResponse = connection.ask(&AlterTopicConfigsRequest {
        validate_only: false,
        topics: vec![AlterTopic {
            name: "orders".to_owned(),
            changes: changes.iter().map(change).collect(),
        }],
    });
    assert_eq!(altered.topics[0].error, ErrorCode::None, "{altered:?}");
}

#[test]
fn delete_records_and_retention_move_the_start_and_then_delete_objects() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let broker = BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let mut connection = broker.connect();
    let topic = connection.create_topic(tiered("orders", 1));
    fill(&mut connection, topic, 0..191);
    wait_for_local_start(&broker, "orders", 130);
    // A put that lands after a sweep would stay for a day.
    wait_until(|| listed(&broker, "orders", EARLIEST_PENDING_UPLOAD) == 190);
    let fits_a_segment = |object: &PathBuf| offsets_of(object).count() <= 19;
    assert!(store.objects().iter().all(fits_a_segment));
    let foreign = store.objects()[0].with_file_name("notes.txt");
    fs::write(&foreign, "").unwrap();

    let deleted = connection.delete_records(topic, 0, DeleteUntil::Offset(Offset::new(45)));
    assert_eq!(deleted.log_start_offset, Some(Offset::new(45)));
    let (below, _) = connection.fetch(topic, 0, Offset::new(44), LONG_WAIT);
    assert_eq!(below.error, ErrorCode::OffsetOutOfRange);
    assert_eq!(listed(&broker, "orders", FIRST_TIME), 45);
    wait_until(|| offsets_of(&store.objects()[0]).contains(&45));
    assert_reads(&mut connection, topic, 45..191);

    // 100,000 bytes are 94 records, of which those on the disk and in the store count once.
    alter(&mut connection, &[("retention.bytes", "100000")]);
    wait_until(|| offsets_of(&store.objects()[0]).start > 45);
    let start = connection.log_start(topic, 0).get();
    assert!((191 - 94 - 2 * 19..=191 - 93).contains(&start), "{start}");
    assert_reads(&mut connection, topic, start..191);

    // This takes the records that were never uploaded too.
    alter(&mut connection, &[("retention.ms", "1000")]);
    wait_until(|| connection.log_start(topic, 0) == Offset::new(191) && store.objects().is_empty());

    connection.delete_topic("orders");
    wait_until(|| store.files_of_logs() == [foreign.clone()]);
}

#[test]
fn tiering_is_switched_off_and_on_again() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let broker = BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let mut connection = broker.connect();
    let topic = connection.create_topic(tiered("orders", 1));
    fill(&mut connection, topic, 0..100);
    wait_for_local_start(&broker, "orders", 57);
    wait_until(|| listed(&broker, "orders", EARLIEST_PENDING_UPLOAD) == 95);

    let off = [
        ("remote.storage.enable", "false"),
        ("remote.log.delete.on.disable", "true"),
    ];
    alter(&mut connection, &off);
    wait_until(|| store.files_of_logs().is_empty());
    let start = connection.log_start(topic, 0).get();
    assert!(start >= 57, "{start}");
    fill(&mut connection, topic, 100..200);

    alter(&mut connection, &[("remote.storage.enable", "true")]);
    wait_for_local_start(&broker, "orders", 150);
    assert_eq!(connection.log_start(topic, 0).get(), start);
    assert_reads(&mut connection, topic, start..200);
}

#[test]
fn an_empty_mount_point_does_not_pass_for_an_emptied_log() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let broker = BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let mut connection = broker.connect();
    let topic = connection.create_topic(tiered("orders", 1));
    fill(&mut connection, topic, 0..100);
    wait_until(|| listed(&broker, "orders", EARLIEST_PENDING_UPLOAD) >= 95);
    store.unmount();
    connection.delete_topic("orders");
    wait_until(|| broker.stderr_text().contains("is mounted"));
    store.mount();
    wait_until(|| store.files_of_logs().is_empty());
}

#[test]
fn a_record_from_the_future_leaves_the_disk_and_is_not_the_largest_once_deleted() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let broker = BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let mut connection = broker.connect();
    let topic = tiered("orders", 1).config("local.retention.ms", "1");
    let topic = connection.create_topic(topic);
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let ahead = batch_at(now_ms + 50 * 60_000 - FIRST_TIME, 1000);
    assert_eq!(connection.produce(topic, 0, &ahead).error, ErrorCode::None);
    fill(&mut connection, topic, 1..10);
    wait_for_local_start(&broker, "orders", 10);
    assert_eq!(listed(&broker, "orders", LARGEST_TIMESTAMP), 0);
    connection.delete_records(topic, 0, DeleteUntil::Offset(Offset::new(1)));
    assert_eq!(listed(&broker, "orders", LARGEST_TIMESTAMP), 9);
}

#[test]
fn a_wiped_cluster_that_kept_its_id_leaves_the_old_files_and_says_so() {
    let store = Store::new();
    let settings = store.settings("cluster.id = \"MkU3OEVBNTcwNTJENDM2Qk\"");
    let start = |dir: &TempDir| {
        let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
        broker.connect().create_topic(tiered("orders", 1));
        broker
    };
    let files = || files_in(&store.path().join("MkU3OEVBNTcwNTJENDM2Qk/cluster"));
    let (old_dir, new_dir) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let old = start(&old_dir);
    wait_until(|| files().iter().any(|it| it.extension().unwrap() == "json"));
    drop(old);
    let before = files();
    let new = start(&new_dir);
    wait_until(|| new.stderr_text().contains("belongs to an earlier cluster"));
    assert_eq!(files(), before);
}

#[test]
fn an_untiered_topic_finds_its_largest_timestamp_after_that_record_is_deleted() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 1, "");
    let mut connection = broker.connect();
    let topic = NewTopicBuilder::new("orders", 1).config("retention.ms", "-1");
    let topic = connection.create_topic(topic);
    connection.produce(topic, 0, &batch_at(500, 1000));
    fill(&mut connection, topic, 1..10);
    assert_eq!(listed(&broker, "orders", LARGEST_TIMESTAMP), 0);
    connection.delete_records(topic, 0, DeleteUntil::Offset(Offset::new(1)));
    assert_eq!(listed(&broker, "orders", LARGEST_TIMESTAMP), 9);
}

#[test]
fn deleted_records_leave_the_store_before_the_next_retention_check() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let settings = store
        .settings("")
        .replace("interval.ms = 20", "interval.ms = 3600000");
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    let mut connection = broker.connect();
    let topic = connection.create_topic(tiered("orders", 1));
    fill(&mut connection, topic, 0..30);
    wait_until(|| !store.objects().is_empty());
    connection.delete_records(topic, 0, DeleteUntil::Offset(Offset::new(25)));
    wait_until(|| store.objects().is_empty());
}
