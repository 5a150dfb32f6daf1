//! Only a batch with the bounds of one of its producer's last five is a duplicate.
//!
//! After a leader change, Sarama before 1.46.3 sends new records under sequence 0. A broker that
//! takes them for a retry acknowledges records that it does not have.

use bytes::Bytes;
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{Compression, ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp};
use tempfile::TempDir;

use super::KafkaClient;
use crate::harness::BrokerProcess;

fn batch(sequence: i32, records: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 1024);
    for _ in 0..records {
        builder
            .append(Timestamp::now(), None, Some(b"x"), &[])
            .unwrap();
    }
    builder.finish(Some(ProducerStamp {
        id: ProducerId::new(7),
        epoch: ProducerEpoch::ZERO,
        base_sequence: Sequence::new(sequence),
        transactional: false,
    }))
}

fn produce(client: &mut KafkaClient, sequence: i32, records: usize) -> Result<i64, ErrorCode> {
    let produced = client.produce(-1, "orders", &batch(sequence, records));
    match produced.error {
        ErrorCode::None => Ok(produced.base_offset),
        error => Err(error),
    }
}

/// The log has batches of two records, up to `end`.
fn check_retries(client: &mut KafkaClient, end: i32) {
    for sequence in 0..end {
        for records in [1, 2, 4] {
            let expected = match records == 2 && sequence % 2 == 0 && sequence >= end - 10 {
                true => Ok(sequence.into()),
                false => Err(ErrorCode::OutOfOrderSequenceNumber),
            };
            let found = produce(client, sequence, records);
            assert_eq!(found, expected, "{records} records at {sequence} of {end}");
        }
    }
}

#[test]
fn new_records_under_an_old_sequence_are_rejected_also_after_restarts() {
    let dir = TempDir::new().unwrap();
    let mut end = 0;
    for (new_batches, is_killed) in [(7, true), (2, false), (1, true)] {
        let broker = BrokerProcess::start(dir.path(), 2);
        let mut client = KafkaClient::connect(broker.kafka());
        let topic = client.topic("orders");
        check_retries(&mut client, end);
        for _ in 0..new_batches {
            assert_eq!(produce(&mut client, end, 2), Ok(end.into()));
            end += 2;
        }
        check_retries(&mut client, end);
        let native = broker.connect().produce(topic, 0, &batch(2, 2));
        assert_eq!(
            (native.error, native.base_offset.get()),
            (ErrorCode::None, 2)
        );
        match is_killed {
            true => broker.kill(),
            false => assert!(broker.stop().success()),
        }
    }
}
