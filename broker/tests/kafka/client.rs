//! A minimal blocking client that sends exactly the given Kafka requests.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use corelog_protocol::kafka::messages::fetch::{FetchPartition, FetchTopic};
use corelog_protocol::kafka::messages::metadata::MetadataRequestTopic;
use corelog_protocol::kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use corelog_protocol::kafka::messages::{
    FetchRequest, FetchResponse, MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records, RequestHeader, Writer};
use corelog_protocol::record::{BatchBuilder, Header, ProducerStamp};
use corelog_protocol::{
    Compression, ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId,
};

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct KafkaClient {
    stream: TcpStream,
    next_correlation_id: i32,
}

/// The Produce response for one partition.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Produced {
    pub(crate) error: ErrorCode,
    pub(crate) base_offset: i64,
    pub(super) message: Option<String>,
}

impl KafkaClient {
    pub(crate) fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        Self {
            stream,
            next_correlation_id: 100,
        }
    }

    /// Sends bytes as they are.
    pub(super) fn send_raw(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    /// Closes the sending direction.
    pub(super) fn finish(&self) {
        self.stream.shutdown(Shutdown::Write).unwrap();
    }

    /// Sends a request and returns its correlation id.
    pub(super) fn send<'a>(
        &mut self,
        api: KafkaApi,
        version: i16,
        request: &impl KafkaMessage<'a>,
    ) -> i32 {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id += 1;
        let body = request.to_bytes(version).unwrap();
        self.send_raw(&frame(api.key(), version, correlation_id, &body));
        correlation_id
    }

    /// The next response: correlation id, and all behind it. `None` at the end of the stream.
    pub(super) fn receive(&mut self) -> Option<(i32, Bytes)> {
        let mut body = self.receive_frame()?;
        let correlation_id = i32::from_be_bytes(body.split_to(4)[..].try_into().unwrap());
        Some((correlation_id, body.freeze()))
    }

    /// Waits for the first byte of a response, and leaves it unread.
    pub(super) fn until_readable(&self) {
        self.stream.peek(&mut [0]).unwrap();
    }

    /// What follows the next length prefix.
    pub(super) fn receive_frame(&mut self) -> Option<BytesMut> {
        let mut head = [0; 4];
        let got = self.stream.read(&mut head).unwrap();
        if got == 0 {
            return None;
        }
        self.stream.read_exact(&mut head[got..]).unwrap();
        let mut body = BytesMut::zeroed(u32::from_be_bytes(head) as usize);
        self.stream.read_exact(&mut body).unwrap();
        Some(body)
    }

    /// Sends a request and returns the body of its response.
    pub(crate) fn ask<'a>(
        &mut self,
        api: KafkaApi,
        version: i16,
        request: &impl KafkaMessage<'a>,
    ) -> Bytes {
        let asked = self.send(api, version, request);
        self.response_to(asked, api, version)
    }

    /// Sends a request and decodes its response. The response borrows its bytes, which are leaked.
    pub(crate) fn call<'a, R: KafkaMessage<'static>>(
        &mut self,
        api: KafkaApi,
        version: i16,
        request: &impl KafkaMessage<'a>,
    ) -> R {
        let body = Vec::from(self.ask(api, version, request));
        R::decode(body.leak(), version).unwrap()
    }

    /// The body of the next response, which must be that to the request.
    pub(super) fn response_to(&mut self, asked: i32, api: KafkaApi, version: i16) -> Bytes {
        let (answered, mut body) = self.receive().expect("the broker closed the connection");
        assert_eq!(answered, asked);
        if api != KafkaApi::ApiVersions && api.is_flexible(version) {
            assert_eq!(body.split_to(1)[..], [0], "no tagged fields in the header");
        }
        body
    }

    /// Passes when the broker closed the connection and sent nothing more.
    pub(super) fn assert_closed(&mut self) {
        assert_eq!(self.receive(), None, "an answer came instead of the end");
    }

    /// Auto-creates a topic with a Metadata request, and returns its id.
    pub(super) fn topic(&mut self, name: &str) -> TopicId {
        let body = self.ask(KafkaApi::Metadata, 12, &metadata_of(name));
        let response = MetadataResponse::decode(&body, 12).unwrap();
        let topic = &response.topics[0];
        assert_eq!(topic.error_code, 0);
        topic.topic_id
    }

    pub(crate) fn send_produce(&mut self, acks: i16, topic: &str, records: &[u8]) -> i32 {
        self.send(KafkaApi::Produce, 9, &produce_of(acks, topic, 0, records))
    }

    /// Produces to partition 0 of a topic.
    pub(crate) fn produce(&mut self, acks: i16, topic: &str, records: &[u8]) -> Produced {
        let asked = self.send_produce(acks, topic, records);
        self.produced(asked)
    }

    /// The response to a produce.
    pub(crate) fn produced(&mut self, asked: i32) -> Produced {
        let body = self.response_to(asked, KafkaApi::Produce, 9);
        let response = ProduceResponse::decode(&body, 9).unwrap();
        let partition = &response.responses[0].partition_responses[0];
        Produced {
            error: ErrorCode::from_code(partition.error_code).unwrap(),
            base_offset: partition.base_offset,
            message: partition.error_message.map(str::to_owned),
        }
    }

    /// Fetches partition 0 from an offset, with a Fetch version that uses topic names.
    pub(super) fn fetch(&mut self, topic: &str, offset: i64) -> (ErrorCode, Vec<u8>) {
        self.fetch_in(12, &fetch_of(topic, TopicId::ZERO, offset))
    }

    /// As [`KafkaClient::fetch`], in any version.
    pub(crate) fn fetch_in(
        &mut self,
        version: i16,
        request: &FetchRequest<'_>,
    ) -> (ErrorCode, Vec<u8>) {
        let body = self.ask(KafkaApi::Fetch, version, request);
        let response = FetchResponse::decode(&body, version).unwrap();
        assert_eq!(response.error_code, 0);
        let partition = &response.responses[0].partitions[0];
        let Records::Here(records) = partition.records else {
            panic!("records are here when they were read");
        };
        let error = ErrorCode::from_code(partition.error_code).unwrap();
        (error, records.to_vec())
    }
}

/// A whole request, whatever its header says.
pub(super) fn frame(api_key: i16, api_version: i16, correlation_id: i32, body: &[u8]) -> Vec<u8> {
    let mut writer = Writer::new();
    let header = RequestHeader {
        api_key,
        api_version,
        correlation_id,
        client_id: Some("a test"),
    };
    header.encode(&mut writer).unwrap();
    let header = writer.finish();
    let length = i32::try_from(header.len() + body.len()).unwrap();
    [&length.to_be_bytes()[..], &header, body].concat()
}

pub(super) fn metadata_of(topic: &str) -> MetadataRequest<'_> {
    MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(topic),
            ..Default::default()
        }]),
        ..Default::default()
    }
}

pub(super) fn produce_of<'a>(
    acks: i16,
    topic: &'a str,
    partition: i32,
    records: &'a [u8],
) -> ProduceRequest<'a> {
    ProduceRequest {
        acks,
        timeout_ms: 10_000,
        topic_data: vec![TopicProduceData {
            name: topic,
            partition_data: vec![PartitionProduceData {
                index: partition,
                records: Some(records),
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A fetch of partition 0 that waits for nothing.
pub(crate) fn fetch_of(topic: &str, topic_id: TopicId, offset: i64) -> FetchRequest<'_> {
    FetchRequest {
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic,
            topic_id,
            partitions: vec![FetchPartition {
                fetch_offset: offset,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }],
        }],
        ..Default::default()
    }
}

/// A batch of an idempotent producer, with keys, headers and a tombstone.
pub(super) fn stamped(compression: Compression, producer: i64, sequence: i32) -> Bytes {
    let mut builder = BatchBuilder::new(compression, 4096);
    for number in 0..10 {
        let (key, value) = (format!("key {number}"), "value ".repeat(number));
        let value = (number > 0).then_some(value.as_bytes());
        let header = |key: &'static str, value| Header { key, value };
        let headers = [
            header("origin", Some(&b"a test"[..])),
            header("empty", None),
        ];
        let time = Timestamp::new(1_700_000_000_000 + number as i64);
        builder
            .append(time, Some(key.as_bytes()), value, &headers)
            .unwrap();
    }
    builder.finish(Some(ProducerStamp {
        id: ProducerId::new(producer),
        epoch: ProducerEpoch::new(0),
        base_sequence: Sequence::new(sequence),
        transactional: false,
    }))
}
