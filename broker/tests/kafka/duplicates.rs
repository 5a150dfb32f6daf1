//! Only a batch with the bounds of one of its producer's last five is a duplicate.
//!
//! After a leader change, Sarama before 1.46.3 sends new records under sequence 0. A broker that
//! takes them for a retry acknowledges records that it does not have.

use bytes::Bytes;
use corelog_protocol::record::{BatchBuilder, Header, ProducerStamp};
use corelog_protocol::{Compression, ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp};
use tempfile::TempDir;

use super::KafkaClient;
use crate::harness::{BrokerProcess, Connect};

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

fn produce(client: &mut KafkaClient, batch: &Bytes) -> Result<i64, ErrorCode> {
    let produced = client.produce(-1, "orders", batch);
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
            let found = produce(client, &batch(sequence, records));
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
            assert_eq!(produce(&mut client, &batch(end, 2)), Ok(end.into()));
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

#[test]
fn other_records_with_the_bounds_of_a_recent_batch_are_rejected() {
    const REJECTED: Result<i64, ErrorCode> = Err(ErrorCode::OutOfOrderSequenceNumber);
    let mut attempt = 0_i64;
    // No two attempts have the same timestamps or headers.
    let mut send = |client: &mut KafkaClient, (epoch, sequence), codec, key: &str, value: &str| {
        attempt += 1;
        let time = Timestamp::new(Timestamp::now().get() + attempt);
        let headers = [Header {
            key: "attempt",
            value: Some(&attempt.to_be_bytes()),
        }];
        let mut builder = BatchBuilder::new(codec, 1024);
        builder
            .append(time, None, Some(&[0; 500]), &headers)
            .unwrap();
        builder
            .append(time, Some(key.as_bytes()), Some(value.as_bytes()), &[])
            .unwrap();
        let batch = builder.finish(Some(ProducerStamp {
            id: ProducerId::new(7),
            epoch: ProducerEpoch::new(epoch),
            base_sequence: Sequence::new(sequence),
            transactional: false,
        }));
        produce(client, &batch)
    };
    let dir = TempDir::new().unwrap();
    // The second broker compares with an original on disk.
    for originals in [&[((0, 0), 0), ((1, 0), 2), ((1, 2), 4)][..], &[((1, 2), 4)]] {
        let broker = BrokerProcess::start(dir.path(), 1);
        let client = &mut KafkaClient::connect(broker.kafka());
        client.topic("orders");
        for &(at, offset) in originals {
            for codec in [Compression::Lz4, Compression::None, Compression::Zstd] {
                assert_eq!(send(client, at, codec, "k", "v"), Ok(offset));
                assert_eq!(send(client, at, codec, "k", "other"), REJECTED);
                assert_eq!(send(client, at, codec, "other", "v"), REJECTED);
            }
        }
        // Too large to compare, so the bounds decide.
        let large = "v".repeat(4 << 20);
        assert_eq!(send(client, (1, 2), Compression::Zstd, "k", &large), Ok(4));
        assert!(broker.stop().success());
    }
}
