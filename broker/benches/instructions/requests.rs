//! What a request with one record of 100 bytes costs a whole broker, from socket to socket. The
//! broker's memory is full of tails before the first one.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, ErrorCode, Offset, Timestamp, TopicId};

use crate::counted_broker::{self, MEMORY_BYTES, Ports};
use crate::kafka_client::{KafkaClient, fetch_of};
use crate::native_client::connection::{Connection, NewTopicBuilder};

const TOPIC: &str = "orders";
const FETCH_VERSION: i16 = 12;

/// Produces of the run that is subtracted, and the requests that the other run adds.
const BASELINE: u32 = 500;
const COUNTED: u32 = 5_000;

#[derive(Clone, Copy)]
pub(crate) enum Protocol {
    Native,
    Kafka,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Api {
    Produce,
    /// Of the record just produced, so that it does not wait.
    Fetch,
    /// Which the next produce wakes.
    WaitingFetch,
    /// A produce to three replicas, on its leader.
    Leader,
    /// The same on a follower.
    Follower,
}

pub(crate) const STEPS: [(&str, Protocol, Api); 8] = [
    ("request-native-produce", Protocol::Native, Api::Produce),
    ("request-native-fetch", Protocol::Native, Api::Fetch),
    (
        "request-native-waiting",
        Protocol::Native,
        Api::WaitingFetch,
    ),
    ("request-kafka-produce", Protocol::Kafka, Api::Produce),
    ("request-kafka-fetch", Protocol::Kafka, Api::Fetch),
    ("request-kafka-waiting", Protocol::Kafka, Api::WaitingFetch),
    ("request-replicated-leader", Protocol::Native, Api::Leader),
    (
        "request-replicated-follower",
        Protocol::Native,
        Api::Follower,
    ),
];

pub(crate) fn report(name: &str, protocol: Protocol, api: Api) -> Result<()> {
    let (without, with) = match api {
        Api::Produce | Api::Leader | Api::Follower => (
            run(protocol, api, BASELINE)?,
            run(protocol, api, BASELINE + COUNTED)?,
        ),
        Api::Fetch | Api::WaitingFetch => (
            run(protocol, Api::Produce, COUNTED)?,
            run(protocol, api, COUNTED)?,
        ),
    };
    let each = |index: usize| (with[index] - without[index]) / f64::from(COUNTED);
    let (instructions, allocations) = (each(0), each(1));
    println!("| {name} | {instructions:.0} instructions | {allocations:.1} allocations |");
    Ok(())
}

fn run(protocol: Protocol, api: Api, produces: u32) -> Result<[f64; 2]> {
    let brokers = match api {
        Api::Leader | Api::Follower => 3,
        Api::Produce | Api::Fetch | Api::WaitingFetch => 1,
    };
    let batch = batch_of(100);
    counted_broker::count(brokers, |ports| {
        let leader = ports[usize::from(api == Api::Follower)];
        let mut producer = Client::connect(leader, protocol);
        // Each broker leads one partition, and has a replica of each.
        let topic = NewTopicBuilder::new(TOPIC, brokers).config("durability", "written");
        let topic_id = producer.native.create_topic(topic);
        let partition = led_partition(&mut producer.native, topic_id, brokers)?;
        let end = fill_tails(&mut producer.native, topic_id, partition)?;
        let mut consumer = Client::connect(leader, protocol);
        for offset in end..end + i64::from(produces) {
            if api == Api::WaitingFetch {
                consumer.send_fetch(topic_id, offset);
            }
            let error = producer.produce(topic_id, partition, &batch);
            ensure!(error == ErrorCode::None, "produce {offset}: {error:?}");
            if api == Api::Fetch {
                consumer.send_fetch(topic_id, offset);
            }
            if matches!(api, Api::Fetch | Api::WaitingFetch) {
                let bytes = consumer.fetched_bytes()?;
                ensure!(bytes == batch.len(), "fetch {offset}: {bytes} bytes");
            }
        }
        Ok(())
    })
}

fn batch_of(value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 2 << 10);
    let appended = builder.append(Timestamp::now(), None, Some(&vec![b'x'; value_bytes]), &[]);
    appended.expect("a batch takes it");
    builder.finish(None)
}

/// Waits until the client's broker takes records for one of the `partitions`.
fn led_partition(client: &mut Connection, topic_id: TopicId, partitions: i32) -> Result<i32> {
    for _ in 0..600 {
        for partition in 0..partitions {
            if client.produce(topic_id, partition, &batch_of(1)).error == ErrorCode::None {
                return Ok(partition);
            }
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    bail!("the broker leads none of the partitions")
}

/// Produces as much as the broker has memory, in batches of 1 KiB. Returns the log end offset.
fn fill_tails(client: &mut Connection, topic_id: TopicId, partition: i32) -> Result<i64> {
    let (batches, mut end) = (batch_of(1 << 10).repeat(16), 0);
    for _ in 0..MEMORY_BYTES / batches.len() as u64 {
        let response = client.produce(topic_id, partition, &batches);
        ensure!(response.error == ErrorCode::None, "{:?}", response.error);
        end = response.last_offset.get() + 1;
    }
    Ok(end)
}

struct Client {
    protocol: Protocol,
    native: Connection,
    kafka: KafkaClient,
    /// The correlation id of the Kafka fetch in flight.
    fetch_id: i32,
}

impl Client {
    fn connect(ports: Ports, protocol: Protocol) -> Self {
        Self {
            protocol,
            native: Connection::open(ports.native, None),
            kafka: KafkaClient::connect(ports.kafka),
            fetch_id: 0,
        }
    }

    fn produce(&mut self, topic_id: TopicId, partition: i32, batch: &[u8]) -> ErrorCode {
        match self.protocol {
            Protocol::Native => self.native.produce(topic_id, partition, batch).error,
            Protocol::Kafka => self.kafka.produce(-1, TOPIC, batch).error,
        }
    }

    fn send_fetch(&mut self, topic_id: TopicId, offset: i64) {
        if let Protocol::Native = self.protocol {
            let max_wait = Duration::from_secs(30);
            self.native
                .send_fetch(topic_id, 0, Offset::new(offset), max_wait);
            return;
        }
        let request = FetchRequest {
            max_wait_ms: 30_000,
            ..fetch_of(TOPIC, TopicId::ZERO, offset)
        };
        self.fetch_id = self.kafka.send(KafkaApi::Fetch, FETCH_VERSION, &request);
    }

    fn fetched_bytes(&mut self) -> Result<usize> {
        if let Protocol::Native = self.protocol {
            return Ok(self
                .native
                .receive()
                .context("the broker closed the connection")?
                .payload
                .len());
        }
        let body = (self.kafka).response_to(self.fetch_id, KafkaApi::Fetch, FETCH_VERSION);
        let response = FetchResponse::decode(&body, FETCH_VERSION)?;
        match response.responses[0].partitions[0].records {
            Records::Here(records) => Ok(records.len()),
            _ => bail!("the response has no records"),
        }
    }
}
