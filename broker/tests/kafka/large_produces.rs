//! Large batches are received apart from the rest of their request.

use corelog_protocol::kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use corelog_protocol::kafka::messages::{ProduceRequest, ProduceResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::{ErrorCode, TopicId};
use tempfile::TempDir;

use super::KafkaClient;
use super::client::{frame, produce_of};
use crate::harness::{BrokerProcess, batch_of, values_in};

const LARGE: usize = 40_000;

#[test]
fn each_partition_gets_its_own_batches_in_every_version() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut client = KafkaClient::connect(broker.kafka());
    let mut reader = KafkaClient::connect(broker.kafka());
    let topics = [
        ("nowhere", TopicId::from_bytes([9; 16]), LARGE),
        ("first", reader.topic("first"), LARGE),
        ("second", reader.topic("second"), LARGE + 1),
        ("small", reader.topic("small"), 10),
        ("last", reader.topic("last"), LARGE + 2),
    ];
    let values = topics.map(|(_, _, length)| "x".repeat(length));
    let batches = values.each_ref().map(|value| batch_of([value.as_str()]));
    let misaddressed = batch_of(["y".repeat(LARGE).as_str()]);
    let mut request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        ..Default::default()
    };
    for ((name, topic_id, _), batch) in topics.into_iter().zip(&batches) {
        let partitions = [(9999, Some(&misaddressed[..])), (0, Some(&batch[..]))];
        let partitions = partitions.map(|(index, records)| PartitionProduceData { index, records });
        request.topic_data.push(TopicProduceData {
            name,
            topic_id,
            partition_data: partitions.into(),
        });
    }
    // A connection's first large request is read whole, so version 3 is sent twice.
    for (offset, version) in (0..).zip(std::iter::once(3).chain(3..=13)) {
        let response: ProduceResponse<'_> = client.call(KafkaApi::Produce, version, &request);
        assert_ne!(response.responses[0].partition_responses[1].error_code, 0);
        for (number, (name, _, _)) in topics.into_iter().enumerate().skip(1) {
            let partitions = &response.responses[number].partition_responses;
            assert_ne!(partitions[0].error_code, 0);
            assert_eq!(partitions[1].base_offset, offset, "{name} {version}");
            let (_, read) = reader.fetch(name, offset);
            assert!(values_in(&read)[0].1 == values[number], "{name} {version}");
        }
    }
}

#[test]
fn a_produce_that_is_cut_short_appends_nothing_and_ends_the_connection() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let batch = batch_of(["x".repeat(LARGE).as_str()]);
    let body = produce_of(-1, "orders", 0, &batch).to_bytes(9).unwrap();
    // The frame ends in the tagged fields, or in the batch.
    for (offset, missing) in [(0, 1), (1, 100)] {
        let mut client = KafkaClient::connect(broker.kafka());
        client.topic("orders");
        assert_eq!(client.produce(-1, "orders", &batch).base_offset, offset);
        let cut = &body[..body.len() - missing];
        client.send_raw(&frame(KafkaApi::Produce.key(), 9, 1, cut));
        client.assert_closed();
    }
    let mut reader = KafkaClient::connect(broker.kafka());
    assert_eq!(reader.fetch("orders", 2), (ErrorCode::None, Vec::new()));
}
