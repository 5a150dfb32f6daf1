//! Retention, DeleteRecords, a topic's deletion and switching tiering off delete objects.

use std::fs;

use corelog_protocol::native::{
    AlterTopic, AlterTopicConfigsRequest, AlterTopicConfigsResponse, ConfigChange,
};
use corelog_protocol::{DeleteUntil, ErrorCode, Offset};
use tempfile::TempDir;

use super::fixture::*;
use crate::harness::{BrokerProcess, Connect, Connection};

fn alter(connection: &mut Connection, changes: &[(&str, &str)]) {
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
    // An object for each segment.
    fill(&mut connection, topic, 0..1);
    for end in (19..200).step_by(19) {
        fill(&mut connection, topic, end - 18..end + 1);
        wait_until(|| listed(&broker, "orders", EARLIEST_PENDING_UPLOAD) >= end - 18);
    }
    wait_for_local_start(&broker, "orders", 130);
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
