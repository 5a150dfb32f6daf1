//! A produce's partitions are verified together, and fail singly.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::ProduceResponse;
use corelog_protocol::kafka::messages::produce::PartitionProduceData;
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use tempfile::TempDir;

use super::producer::{Producer, V1, V2};
use super::{code, start};
use crate::harness::{Connect, NewTopicBuilder};
use crate::kafka::client::produce_of;

#[test]
fn a_shard_verifies_the_partitions_of_a_produce_in_one_message() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    broker
        .connect()
        .create_topic(NewTopicBuilder::new("wide", 32));
    let messages = || broker.metrics().total("corelog_mesh_messages_total");
    for (name, versions, added) in [("older", V1, 30), ("newer", V2, 32)] {
        let mut producer = Producer::new(&broker, name, versions);
        if versions == V1 {
            producer.add_all(&(0..added).map(|it| ("wide", it)).collect::<Vec<_>>());
        }
        let batch = producer.batch(0, "value");
        let mut request = produce_of(-1, "wide", 0, &batch);
        request.transactional_id = Some(name);
        let others = (1..32).map(|index| PartitionProduceData {
            index,
            records: Some(&batch),
        });
        request.topic_data[0].partition_data.extend(others);

        let before = messages();
        let body = producer
            .client
            .ask(KafkaApi::Produce, versions.produce, &request);
        assert_eq!(messages() - before, 2.0, "the produce and the verification");
        let response = ProduceResponse::decode(&body, versions.produce).unwrap();
        for partition in &response.responses[0].partition_responses {
            let is_accepted = code(partition.error_code) == ErrorCode::None;
            assert_eq!(is_accepted, partition.index < added, "{partition:?}");
        }
    }
}
