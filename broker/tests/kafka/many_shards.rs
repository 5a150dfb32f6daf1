//! What a request costs on a broker of several shards, in counts.

use bytes::Bytes;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use corelog_protocol::kafka::messages::describe_producers::TopicRequest;
use corelog_protocol::kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use corelog_protocol::kafka::messages::offset_for_leader_epoch::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use corelog_protocol::kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use corelog_protocol::kafka::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, DescribeProducersRequest,
    DescribeProducersResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ProduceRequest, ProduceResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use tempfile::TempDir;

use super::KafkaClient;
use crate::harness::{BrokerProcess, batch_of};

const SHARDS: u16 = 4;
const PARTITIONS: i32 = 40;
/// The second does not exist.
const TOPICS: [&str; 3] = ["orders", "unknown", "payments"];

/// Partition `n` of each topic has `n + 1` records, which shows whose outcome a response holds.
struct Fixture {
    client: KafkaClient,
    broker: BrokerProcess,
    _dir: TempDir,
}

impl Fixture {
    fn start() -> Self {
        let dir = TempDir::new().unwrap();
        let config = format!("num.partitions = {PARTITIONS}\n");
        let broker = BrokerProcess::start_with(dir.path(), SHARDS.into(), &config);
        let mut client = KafkaClient::connect(broker.kafka());
        client.topic(TOPICS[0]);
        client.topic(TOPICS[2]);
        let mut fixture = Self {
            client,
            broker,
            _dir: dir,
        };
        fixture.ask(KafkaApi::Produce, 9, &produce_to_all(&batches()));
        fixture
    }

    /// Fails unless the request takes one mesh message for each other shard.
    #[track_caller]
    fn ask<'a>(&mut self, api: KafkaApi, version: i16, request: &impl KafkaMessage<'a>) -> Bytes {
        let messages = || self.broker.metrics().total("corelog_mesh_messages_total");
        let before = messages();
        let body = self.client.ask(api, version, request);
        assert_eq!(messages() - before, f64::from(SHARDS - 1), "{api:?}");
        body
    }
}

fn each_partition<T>(entry: impl FnMut(i32) -> T) -> Vec<T> {
    (0..PARTITIONS).map(entry).collect()
}

fn batches() -> Vec<Bytes> {
    each_partition(|index| batch_of((0..=index).map(|_| "value")))
}

fn produce_to_all(batches: &[Bytes]) -> ProduceRequest<'_> {
    let topics = TOPICS.map(|name| TopicProduceData {
        name,
        partition_data: each_partition(|index| PartitionProduceData {
            index,
            records: Some(&batches[index as usize]),
        }),
        ..Default::default()
    });
    ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: topics.into(),
        ..Default::default()
    }
}

/// Checks each partition's error code and offset. `offset` is passed the size of its batch.
#[track_caller]
fn assert_offsets(found: impl Iterator<Item = (i16, i64)>, offset: impl Fn(i64) -> i64) {
    let known = each_partition(|index| (0, offset(i64::from(index) + 1)));
    let unknown = each_partition(|_| (ErrorCode::UnknownTopicOrPartition.code(), -1));
    assert_eq!(
        found.collect::<Vec<_>>(),
        [&known[..], &unknown, &known].concat()
    );
}

#[test]
fn pipelined_produces_keep_their_order_on_every_shard() {
    let mut fixture = Fixture::start();
    let (client, batches) = (&mut fixture.client, batches());
    let request = produce_to_all(&batches);
    let asked = [(); 10].map(|()| client.send(KafkaApi::Produce, 9, &request));
    for (earlier, asked) in (1..).zip(asked) {
        let body = client.response_to(asked, KafkaApi::Produce, 9);
        let topics = ProduceResponse::decode(&body, 9).unwrap().responses;
        let partitions = topics.iter().flat_map(|it| &it.partition_responses);
        assert_offsets(
            partitions.map(|it| (it.error_code, it.base_offset)),
            |records| earlier * records,
        );
    }
}

#[test]
fn a_corrupt_batch_fails_only_its_partition() {
    let mut fixture = Fixture::start();
    let mut batches = batches();
    // One on each shard.
    let corrupt = 8..8 + usize::from(SHARDS);
    for batch in &mut batches[corrupt.clone()] {
        batch.truncate(batch.len() - 1);
    }
    let body = fixture.ask(KafkaApi::Produce, 9, &produce_to_all(&batches));
    let topics = ProduceResponse::decode(&body, 9).unwrap().responses;
    for (index, partition) in topics[0].partition_responses.iter().enumerate() {
        assert_eq!(
            partition.error_code != 0,
            corrupt.contains(&index),
            "{partition:?}"
        );
    }
}

#[test]
fn list_offsets_asks_each_shard_once() {
    let topics = TOPICS.map(|name| ListOffsetsTopic {
        name,
        partitions: each_partition(|partition_index| ListOffsetsPartition {
            partition_index,
            timestamp: -1,
            ..Default::default()
        }),
    });
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: topics.into(),
        ..Default::default()
    };
    let body = Fixture::start().ask(KafkaApi::ListOffsets, 7, &request);
    let topics = ListOffsetsResponse::decode(&body, 7).unwrap().topics;
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    assert_offsets(partitions.map(|it| (it.error_code, it.offset)), |end| end);
}

#[test]
fn offset_for_leader_epoch_asks_each_shard_once() {
    let topics = TOPICS.map(|topic| OffsetForLeaderTopic {
        topic,
        // Partition 5 names no epoch, so no shard is asked about it.
        partitions: each_partition(|partition| OffsetForLeaderPartition {
            partition,
            leader_epoch: -i32::from(partition == 5),
            ..Default::default()
        }),
    });
    let request = OffsetForLeaderEpochRequest {
        topics: topics.into(),
        ..Default::default()
    };
    let body = Fixture::start().ask(KafkaApi::OffsetForLeaderEpoch, 4, &request);
    let response = OffsetForLeaderEpochResponse::decode(&body, 4).unwrap();
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    assert_offsets(partitions.map(|it| (it.error_code, it.end_offset)), |end| {
        if end == 6 { -1 } else { end }
    });
}

#[test]
fn delete_records_asks_each_shard_once() {
    let topics = TOPICS.map(|name| DeleteRecordsTopic {
        name,
        partitions: each_partition(|partition_index| DeleteRecordsPartition {
            partition_index,
            offset: -1,
        }),
    });
    let request = DeleteRecordsRequest {
        topics: topics.into(),
        timeout_ms: 30_000,
    };
    let body = Fixture::start().ask(KafkaApi::DeleteRecords, 2, &request);
    let topics = DeleteRecordsResponse::decode(&body, 2).unwrap().topics;
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    assert_offsets(
        partitions.map(|it| (it.error_code, it.low_watermark)),
        |end| end,
    );
}

#[test]
fn describe_producers_asks_each_shard_once() {
    let topics = TOPICS.map(|name| TopicRequest {
        name,
        partition_indexes: each_partition(|index| index),
    });
    let request = DescribeProducersRequest {
        topics: topics.into(),
    };
    let body = Fixture::start().ask(KafkaApi::DescribeProducers, 0, &request);
    let topics = DescribeProducersResponse::decode(&body, 0).unwrap().topics;
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    assert_offsets(partitions.map(|it| (it.error_code, -1)), |_| -1);
}
