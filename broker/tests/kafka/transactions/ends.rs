//! Transactions end by commit, abort, fencing or timeout.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::{ApiVersionsRequest, ApiVersionsResponse};
use tempfile::TempDir;

use super::producer::{OLDEST, Producer, TIMEOUT_MS, V1, V2};
use super::reader::Reader;
use super::{PARTITIONS, start};
use crate::kafka::KafkaClient;

#[test]
fn clients_learn_that_they_may_speak_the_newer_protocol() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let request = ApiVersionsRequest {
        client_software_name: "test",
        client_software_version: "1",
        ..Default::default()
    };
    for version in [3, 4] {
        let mut client = KafkaClient::connect(broker.kafka());
        let response: ApiVersionsResponse<'_> =
            client.call(KafkaApi::ApiVersions, version, &request);
        let mut finalized = response.finalized_features.iter();
        let found = finalized.find(|it| it.name == "transaction.version");
        assert_eq!(found.map(|it| it.max_version_level), Some(2));
        assert!(response.finalized_features_epoch >= 0);
    }
}

#[test]
fn a_transaction_is_seen_whole_or_not_at_all() {
    for versions in [OLDEST, V1, V2] {
        let dir = TempDir::new().unwrap();
        let broker = start(dir.path());
        let mut reader = Reader::new(&broker);
        let mut producer = Producer::new(&broker, "writer", versions);
        let epoch = producer.epoch;
        for (value, committed) in [("first", true), ("aborted", false), ("last", true)] {
            for partition in 0..PARTITIONS {
                producer.write(partition, value);
            }
            for partition in 0..PARTITIONS {
                assert!(
                    !reader
                        .committed(partition)
                        .values
                        .iter()
                        .any(|it| it == value)
                );
                assert_eq!(reader.uncommitted(partition).values.last().unwrap(), value);
            }
            assert_eq!(producer.end(committed), ErrorCode::None);
        }
        for partition in 0..PARTITIONS {
            assert_eq!(reader.settled(partition), ["first", "last"], "{versions:?}");
            let all = reader.uncommitted(partition);
            assert_eq!(all.values, ["first", "aborted", "last"]);
            assert_eq!((all.high_watermark, all.aborted), (6, None));
        }
        let raised = if versions == V2 { 3 } else { 0 };
        assert_eq!(producer.epoch, epoch + raised);
    }
}

#[test]
fn a_retry_gets_the_same_response_and_is_applied_once() {
    for versions in [V1, V2] {
        let dir = TempDir::new().unwrap();
        let broker = start(dir.path());
        let mut producer = Producer::new(&broker, "writer", versions);
        let batch = producer.batch(0, "once");
        producer.write(0, "once");
        assert_eq!(producer.send(-1, 0, &batch), (ErrorCode::None, 0));
        let epoch = producer.epoch;
        producer.commit();
        let next = std::mem::replace(&mut producer.epoch, epoch);
        assert_eq!(
            producer.end(false),
            ErrorCode::InvalidTxnState,
            "{versions:?}"
        );
        producer.commit();
        assert_eq!(producer.epoch, next);
        let mut reader = Reader::new(&broker);
        assert_eq!(reader.settled(0), ["once"]);
        assert_eq!(reader.committed(0).high_watermark, 2, "one marker");
    }
}

#[test]
fn the_next_owner_of_an_id_aborts_what_is_open_and_fences_the_one_before() {
    for (versions, fenced) in [
        (OLDEST, ErrorCode::InvalidProducerEpoch),
        (V1, ErrorCode::ProducerFenced),
        (V2, ErrorCode::ProducerFenced),
    ] {
        let dir = TempDir::new().unwrap();
        let broker = start(dir.path());
        let mut zombie = Producer::new(&broker, "writer", versions);
        zombie.write(0, "zombie");
        zombie.write_offset(7);
        let mut owner = Producer::new(&broker, "writer", versions);
        assert_eq!(owner.id, zombie.id);
        assert!(owner.epoch > zombie.epoch);
        owner.write(0, "owner");
        // One partition has the marker. The other must verify with the coordinator.
        for partition in [0, 1] {
            let error = zombie.produce(partition, "zombie");
            assert_eq!(error, ErrorCode::InvalidProducerEpoch, "{versions:?}");
        }
        assert_eq!(zombie.send_offset(8), ErrorCode::InvalidProducerEpoch);
        assert_eq!([zombie.add(1), zombie.add_group()], [fenced; 2]);
        assert_eq!([zombie.end(true), zombie.end(false)], [fenced; 2]);
        if versions != OLDEST {
            assert_eq!(zombie.init(TIMEOUT_MS), fenced);
        }
        owner.commit();
        let mut reader = Reader::new(&broker);
        assert_eq!(reader.settled(0), ["owner"]);
        assert_eq!(reader.uncommitted(1).high_watermark, 0);
        assert_eq!(reader.settled_offset(), -1);
    }
}

#[test]
fn a_transaction_that_outlasts_its_time_out_is_aborted_and_its_producer_may_go_on() {
    for versions in [V1, V2] {
        let dir = TempDir::new().unwrap();
        let broker = start(dir.path());
        let mut reader = Reader::new(&broker);
        let mut producer = Producer::connect(broker.kafka(), "slow", versions);
        // On a busy machine the time may be over before the record is written.
        let in_time = (0..10).any(|doublings| {
            assert_eq!(producer.init(200 << doublings), ErrorCode::None);
            (versions == V2 || producer.add(0) == ErrorCode::None)
                && producer.produce(0, "too slow") == ErrorCode::None
        });
        assert!(in_time);
        assert_eq!(reader.settled(0), [""; 0]);
        assert_eq!(
            producer.produce(1, "too slow"),
            ErrorCode::InvalidProducerEpoch
        );
        assert_eq!(
            producer.end(true),
            ErrorCode::ProducerFenced,
            "{versions:?}"
        );
        // KIP-588.
        assert_eq!(producer.init(TIMEOUT_MS), ErrorCode::None);
        producer.write(0, "in time");
        producer.commit();
        assert_eq!(reader.settled(0), ["in time"]);
    }
}
