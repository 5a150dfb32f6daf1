//! Blocking clients that send one record in each batch, and check every response.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use corelog_protocol::kafka::messages::{self, fetch, produce};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records, RequestHeader, Writer};
use corelog_protocol::native::{
    self, EncodeMessage, Frame, FrameKind, FrameLimits, Message, decode_frame, encode_frame,
};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{
    Acks, Compression, ErrorCode, IsolationLevel, Offset, PartitionIndex, Timestamp,
};
use corelog_runtime::unix_millis;

use super::{Ports, TOPIC};

/// Of Produce and Fetch.
const VERSION: i16 = 12;
/// The correlation id and the tagged fields.
const RESPONSE_HEADER_BYTES: usize = 5;

fn connect(address: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_nodelay(true).unwrap();
    socket
}

fn batch() -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 256);
    let timestamp = Timestamp::new(unix_millis());
    builder
        .append(timestamp, None, Some(&[7; 100]), &[])
        .unwrap();
    builder.finish(None)
}

pub(super) trait Client: Send + 'static {
    fn connect(ports: Ports) -> Self;

    fn produce(&mut self, partitions: Range<i32>);

    /// Returns the base offset in the request's first partition.
    fn acknowledged(&mut self) -> i64;

    /// A fetch without a session, from these partitions and offsets.
    fn fetch(&mut self, positions: impl Iterator<Item = (i32, i64)>);

    /// Of the next response to a fetch, or the next push.
    fn partitions_with_records(&mut self) -> usize;
}

pub(super) struct KafkaClient(TcpStream);

impl Client for KafkaClient {
    fn connect(ports: Ports) -> Self {
        Self(connect(ports.kafka))
    }

    fn produce(&mut self, partitions: Range<i32>) {
        let batch = batch();
        let records = Some(&batch[..]);
        let partitions = partitions.map(|index| produce::PartitionProduceData { index, records });
        let request = messages::ProduceRequest {
            acks: -1,
            timeout_ms: 600_000,
            topic_data: vec![produce::TopicProduceData {
                name: TOPIC.name,
                partition_data: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        self.send(KafkaApi::Produce, &request);
    }

    fn acknowledged(&mut self) -> i64 {
        let body = self.receive();
        let response = messages::ProduceResponse::decode(&body, VERSION).unwrap();
        let partitions = &response.responses[0].partition_responses;
        assert!(
            partitions.iter().all(|it| it.error_code == 0),
            "{response:?}"
        );
        partitions[0].base_offset
    }

    fn fetch(&mut self, positions: impl Iterator<Item = (i32, i64)>) {
        let partitions = positions.map(|(partition, fetch_offset)| fetch::FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        });
        let request = messages::FetchRequest {
            max_wait_ms: 30_000,
            min_bytes: 1,
            topics: vec![fetch::FetchTopic {
                topic: TOPIC.name,
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        self.send(KafkaApi::Fetch, &request);
    }

    fn partitions_with_records(&mut self) -> usize {
        let body = self.receive();
        let response = messages::FetchResponse::decode(&body, VERSION).unwrap();
        let partitions = response.responses[0].partitions.iter();
        partitions
            .filter(|it| matches!(it.records, Records::Here([_, ..])))
            .count()
    }
}

impl KafkaClient {
    fn send<'a>(&mut self, api: KafkaApi, request: &impl KafkaMessage<'a>) {
        let header = RequestHeader {
            api_key: api.key(),
            api_version: VERSION,
            correlation_id: 1,
            client_id: Some("costs"),
        };
        let mut writer = Writer::frame();
        header.encode(&mut writer).unwrap();
        request.encode(&mut writer, VERSION).unwrap();
        self.0
            .write_all(&writer.finish_frame().unwrap()[0])
            .unwrap();
    }

    fn receive(&mut self) -> Vec<u8> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).unwrap();
        frame.split_off(RESPONSE_HEADER_BYTES)
    }
}

pub(super) struct NativeClient {
    socket: TcpStream,
    received: BytesMut,
}

impl NativeClient {
    pub(super) fn subscribe(&mut self, partitions: Range<i32>) {
        let request = native::SubscribeRequest {
            credit_bytes: u64::MAX,
            max_push_bytes: 1 << 20,
            isolation: IsolationLevel::ReadUncommitted,
            partitions: partitions.map(|at| native_position((at, 0))).collect(),
        };
        self.send(&request, &[]);
        assert_eq!(self.receive().header.kind, FrameKind::Response);
    }

    fn send(&mut self, request: &impl EncodeMessage, payload: &[u8]) {
        let head = encode_frame(FrameKind::Request, 1, request, payload.len()).unwrap();
        self.socket
            .write_all(&[&head[..], payload].concat())
            .unwrap();
    }

    fn receive(&mut self) -> Frame {
        loop {
            if let Some(frame) = decode_frame(&mut self.received, &FrameLimits::default()).unwrap()
            {
                return frame;
            }
            let mut bytes = [0; 512];
            let count = self.socket.read(&mut bytes).unwrap();
            assert!(count > 0, "the broker has closed the connection");
            self.received.extend_from_slice(&bytes[..count]);
        }
    }
}

impl Client for NativeClient {
    fn connect(ports: Ports) -> Self {
        let mut client = Self {
            socket: connect(ports.native),
            received: BytesMut::new(),
        };
        let hello = native::HelloRequest {
            min_version: 1,
            max_version: 1,
            ..Default::default()
        };
        client.send(&hello, &[]);
        assert_eq!(client.receive().header.kind, FrameKind::Response);
        client
    }

    fn produce(&mut self, partitions: Range<i32>) {
        let batch = batch();
        let partition = |index| native::ProducePartition {
            topic_id: TOPIC.id,
            partition: PartitionIndex::new(index),
            leader_epoch: None,
            length: batch.len() as u32,
        };
        let partitions: Vec<_> = partitions.map(partition).collect();
        let request = native::ProduceRequest {
            acks: Acks::All,
            timeout_ms: 600_000,
            transactional_id: None,
            partitions: &partitions,
        };
        self.send(&request, &batch.repeat(partitions.len()));
    }

    fn acknowledged(&mut self) -> i64 {
        let response = native::ProduceResponse::decode(&self.receive().metadata).unwrap();
        let mut partitions = response.partitions.iter();
        assert!(
            partitions.all(|it| it.error == ErrorCode::None),
            "{response:?}"
        );
        response.partitions[0].base_offset.get()
    }

    fn fetch(&mut self, positions: impl Iterator<Item = (i32, i64)>) {
        let request = native::FetchRequest {
            max_wait_ms: 30_000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            isolation: IsolationLevel::ReadUncommitted,
            partitions: positions.map(native_position).collect(),
        };
        self.send(&request, &[]);
    }

    fn partitions_with_records(&mut self) -> usize {
        let response = native::FetchResponse::decode(&self.receive().metadata).unwrap();
        let partitions = response.partitions.iter();
        partitions.filter(|it| it.length > 0).count()
    }
}

fn native_position((partition, offset): (i32, i64)) -> native::FetchPartition {
    native::FetchPartition {
        topic_id: TOPIC.id,
        partition: PartitionIndex::new(partition),
        leader_epoch: None,
        last_fetched_epoch: None,
        fetch_offset: Offset::new(offset),
        max_bytes: 1 << 20,
    }
}
