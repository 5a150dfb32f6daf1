//! A client retries a request on a new connection, and the original arrives later. It must neither
//! end nor join the next transaction (Jepsen found both in Kafka's older protocol).

use corelog_protocol::ErrorCode;
use tempfile::TempDir;

use super::producer::{Producer, TIMEOUT_MS, V1, V2};
use super::reader::Reader;
use super::start;
use crate::harness::BrokerProcess;
use crate::kafka::KafkaClient;

/// Connections are assigned to shards round-robin, so an extra connection in between decides
/// whether the old and the new one share a shard.
fn reconnected(producer: &Producer, broker: &BrokerProcess, skip_a_core: bool) -> Producer {
    if skip_a_core {
        drop(KafkaClient::connect(broker.kafka()));
    }
    producer.reconnected(broker)
}

#[test]
fn a_late_end_does_not_end_the_next_transaction() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    for (partition, versions, skip_a_core) in [(0, V1, false), (1, V1, true), (2, V2, false)] {
        let mut old = Producer::new(&broker, "writer", versions);
        old.write(partition, "committed");
        let mut new = reconnected(&old, &broker, skip_a_core);
        new.commit();
        new.write(partition, "aborted");
        if versions == V1 {
            assert_eq!(old.end(true), ErrorCode::NotCoordinator);
            old.client.assert_closed();
        } else {
            assert_eq!(old.end(true), ErrorCode::ProducerFenced);
        }
        new.write(partition, "aborted too");
        new.abort();
        assert_eq!(reader.settled(partition), ["committed"]);
    }
}

#[test]
fn late_partitions_begin_no_transaction() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut first = Producer::new(&broker, "writer", V1);
    let mut second = first.reconnected(&broker);
    second.write(0, "value");
    let mut third = second.reconnected(&broker);
    third.commit();
    assert_eq!(first.add(1), ErrorCode::NotCoordinator);
    first.client.assert_closed();
    assert_eq!(second.add_group(), ErrorCode::NotCoordinator);
    second.client.assert_closed();
    assert_eq!(third.end(false), ErrorCode::InvalidTxnState, "none is open");
}

#[test]
fn late_offsets_are_not_committed_with_the_next_transaction() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    for (base, versions, skip_a_core) in [(0, V1, false), (100, V1, true), (200, V2, false)] {
        let mut old = Producer::new(&broker, "writer", versions);
        let mut new = reconnected(&old, &broker, skip_a_core);
        new.write_offset(base + 10);
        new.commit();
        new.write_offset(base + 20);
        if versions == V1 {
            assert_eq!(old.send_offset(base + 10), ErrorCode::NotCoordinator);
            old.client.assert_closed();
        } else {
            assert_eq!(old.send_offset(base + 10), ErrorCode::InvalidProducerEpoch);
        }
        new.commit();
        assert_eq!(reader.settled_offset(), base + 20);
    }
}

/// A late batch would open a hanging transaction (KIP-890).
#[test]
fn a_late_batch_opens_no_transaction() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    for (partition, versions, error) in [
        (0, V1, ErrorCode::InvalidTxnState),
        (1, V2, ErrorCode::InvalidProducerEpoch),
    ] {
        let mut old = Producer::new(&broker, "writer", versions);
        old.write(partition, "aborted");
        old.reconnected(&broker).abort();
        assert_eq!(reader.settled(partition), [""; 0]);
        assert_eq!(old.produce(partition, "late"), error);
        let read = reader.committed(partition);
        assert_eq!((read.last_stable_offset, read.high_watermark), (2, 2));
    }
}

#[test]
fn a_standby_that_connected_long_ago_takes_over() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut standby = Producer::connect(broker.kafka(), "writer", V1);
    let mut active = Producer::new(&broker, "writer", V1);
    active.write(0, "active");
    active.write_offset(1);
    assert_eq!(standby.init(TIMEOUT_MS), ErrorCode::None);
    standby.write(0, "standby");
    standby.write_offset(2);
    standby.commit();
    let mut reader = Reader::new(&broker);
    assert_eq!(reader.settled(0), ["standby"]);
    assert_eq!(reader.settled_offset(), 2);
}
