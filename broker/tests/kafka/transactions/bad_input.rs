//! Invalid transactional requests fail with Kafka's error codes, and have no effect.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, ProduceRequest,
};
use corelog_protocol::record::EndMarker;
use corelog_protocol::{ProducerEpoch, ProducerId, Timestamp, TransactionOutcome};
use tempfile::TempDir;

use super::producer::{Producer, TIMEOUT_MS, V1, V2};
use super::reader::Reader;
use super::{PARTITIONS, TOPIC, code, start};
use crate::harness::batch_of;
use crate::kafka::KafkaClient;
use crate::kafka::client::produce_of;

#[test]
fn an_id_needs_a_name_and_a_time_out_within_the_maximum() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::connect(broker.kafka(), "writer", V2);
    for timeout_ms in [i32::MIN, -1, 0, 900_001, i32::MAX] {
        let error = producer.init(timeout_ms);
        assert_eq!(error, ErrorCode::InvalidTransactionTimeout, "{timeout_ms}");
    }
    producer.epoch = 0;
    assert_eq!(
        producer.init(TIMEOUT_MS),
        ErrorCode::InvalidRequest,
        "no id"
    );
    producer.epoch = -1;
    assert_eq!(producer.init(900_000), ErrorCode::None);
    producer.name = "";
    assert_eq!(producer.init(TIMEOUT_MS), ErrorCode::InvalidRequest);
    assert_eq!(producer.end(false), ErrorCode::InvalidRequest);
    let request = FindCoordinatorRequest {
        key_type: 1,
        ..Default::default()
    };
    let found: FindCoordinatorResponse<'_> =
        producer.client.call(KafkaApi::FindCoordinator, 3, &request);
    assert_eq!(code(found.error_code), ErrorCode::InvalidRequest);
    assert!(found.error_message.unwrap().contains("transactional.id"));
}

#[test]
fn ids_and_epochs_that_were_never_given_out_write_nothing() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    for versions in [V1, V2] {
        let real = Producer::new(&broker, "writer", versions);
        let (unknown, fenced) = (
            ErrorCode::InvalidProducerIdMapping,
            ErrorCode::ProducerFenced,
        );
        for (name, id, epoch, error) in [
            ("nobody", real.id, real.epoch, unknown),
            ("writer", real.id + 1, real.epoch, unknown),
            ("writer", i64::MAX, real.epoch, unknown),
            ("writer", -1, real.epoch, unknown),
            ("writer", real.id, real.epoch + 1, fenced),
            ("writer", real.id, i16::MAX, fenced),
            ("writer", real.id, -1, fenced),
        ] {
            let what = format!("{name} {id} {epoch} {versions:?}");
            let mut liar = real.reconnected(&broker);
            (liar.name, liar.id, liar.epoch) = (name, id, epoch);
            let of_coordinator = [liar.add(0), liar.add_group(), liar.end(false)];
            assert_eq!(of_coordinator, [error; 3], "{what}");
            let of_partition = match error == fenced {
                true => ErrorCode::InvalidProducerEpoch,
                false => error,
            };
            assert_eq!(liar.send_offset(1), of_partition, "{what}");
            if id >= 0 && epoch >= 0 {
                assert_eq!(liar.produce(0, "lie"), of_partition, "{what}");
            }
        }
    }
    let mut reader = Reader::new(&broker);
    assert_eq!(reader.uncommitted(0).high_watermark, 0);
    assert_eq!(reader.settled_offset(), -1);
}

#[test]
fn a_transaction_without_data_is_no_commit() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut older = Producer::new(&broker, "older", V1);
    assert_eq!(
        [older.end(true), older.end(false)],
        [ErrorCode::InvalidTxnState; 2]
    );
    // A partition that was named and got nothing needs no marker.
    assert_eq!(older.add(0), ErrorCode::None);
    older.commit();
    // A newer producer cannot know whether a batch that failed has begun a transaction.
    let mut newer = Producer::new(&broker, "newer", V2);
    assert_eq!(newer.end(true), ErrorCode::InvalidTxnState);
    newer.abort();
    assert_eq!(newer.epoch, 1);
    for producer in [&mut older, &mut newer] {
        producer.write(0, producer.name);
        producer.commit();
    }
    assert_eq!(Reader::new(&broker).settled(0), ["older", "newer"]);
}

#[test]
fn partitions_are_added_all_or_none_and_only_those_are_written_to() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::new(&broker, "writer", V1);
    let named = [
        (TOPIC, 0),
        (TOPIC, PARTITIONS),
        (TOPIC, -1),
        ("nothing", 0),
        ("__transaction_state", 0),
    ];
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(
        producer.add_all(&named),
        [
            ErrorCode::OperationNotAttempted,
            unknown,
            unknown,
            unknown,
            ErrorCode::TopicAuthorizationFailed
        ]
    );
    assert_eq!(producer.produce(0, "not added"), ErrorCode::InvalidTxnState);
    assert_eq!(
        producer.add_all(&[(TOPIC, 1), (TOPIC, 1)]),
        [ErrorCode::None; 2]
    );
    assert_eq!(producer.produce(0, "not added"), ErrorCode::InvalidTxnState);
    assert_eq!(producer.send_offset(1), ErrorCode::InvalidTxnState);
    assert_eq!(Reader::new(&broker).uncommitted(0).high_watermark, 0);
}

#[test]
fn sequences_begin_at_zero_in_every_epoch_and_leave_no_gap() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::new(&broker, "writer", V2);
    for value in ["first", "second"] {
        for sequence in [1, i32::MAX] {
            producer.sequences.insert(0, sequence);
            assert_eq!(
                producer.produce(0, "gap"),
                ErrorCode::OutOfOrderSequenceNumber
            );
        }
        producer.sequences.clear();
        producer.write(0, value);
        producer.sequences.insert(0, 2);
        assert_eq!(
            producer.produce(0, "gap"),
            ErrorCode::OutOfOrderSequenceNumber
        );
        producer.commit();
    }
    assert_eq!(Reader::new(&broker).settled(0), ["first", "second"]);
}

#[test]
fn a_transaction_is_not_written_without_acknowledgements() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::new(&broker, "writer", V2);
    let batch = producer.batch(0, "value");
    let request = ProduceRequest {
        transactional_id: Some(producer.name),
        ..produce_of(0, TOPIC, 0, &batch)
    };
    let mut careless = KafkaClient::connect(broker.kafka());
    careless.send(KafkaApi::Produce, V2.produce, &request);
    careless.assert_closed();
    assert_eq!(
        producer.send(2, 0, &batch).0,
        ErrorCode::InvalidRequiredAcks
    );
    let mut reader = Reader::new(&broker);
    assert_eq!(reader.uncommitted(0).high_watermark, 0);
    // Answered like `all`: the record is there for readers.
    assert_eq!(producer.send(1, 0, &batch), (ErrorCode::None, 0));
    assert_eq!(reader.uncommitted(0).values, ["value"]);
}

#[test]
fn no_client_writes_markers_or_a_coordinator_s_records_by_itself() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::new(&broker, "writer", V2);
    producer.write(0, "open");
    let marker = EndMarker {
        producer_id: ProducerId::new(producer.id),
        producer_epoch: ProducerEpoch::new(producer.epoch),
        outcome: TransactionOutcome::Commit,
        coordinator_epoch: 0,
    };
    let (error, _) = producer.send(-1, 0, &marker.batch(Timestamp::now()));
    assert_eq!(error, ErrorCode::InvalidRecord);
    let batch = producer.batch(0, "without its transactional id");
    let anonymous = producer.client.produce(-1, TOPIC, &batch);
    assert!(!anonymous.error.is_retriable() && anonymous.error.is_error());
    let forged = producer
        .client
        .produce(-1, "__transaction_state", &batch_of(["x"]));
    assert_eq!(forged.error, ErrorCode::InvalidTopicException);
    let read = Reader::new(&broker).committed(0);
    assert_eq!((read.last_stable_offset, read.high_watermark), (0, 1));
}
