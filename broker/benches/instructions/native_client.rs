//! A blocking native client that sends each request in one write, so that it arrives whole.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::BytesMut;
use corelog_protocol::native::{
    CreateTopicsRequest, CreateTopicsResponse, EncodeMessage, FetchPartition, FetchRequest, Frame,
    FrameKind, FrameLimits, HelloRequest, Message, NewTopic, ProducePartition,
    ProducePartitionResponse, ProduceRequest, ProduceResponse, decode_frame, encode_frame,
};
use corelog_protocol::{Acks, ErrorCode, IsolationLevel, Offset, PartitionIndex, TopicId};

pub(crate) struct NativeClient {
    stream: TcpStream,
    correlation_id: u32,
}

impl NativeClient {
    pub(crate) fn connect(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        let mut client = Self {
            stream,
            correlation_id: 0,
        };
        let hello = HelloRequest {
            min_version: 1,
            max_version: 1,
            ..HelloRequest::default()
        };
        client.exchange(&hello, &[])?;
        Ok(client)
    }

    /// At durability `written`, with a partition for each broker and a replica on each.
    pub(crate) fn create_topic(&mut self, name: &str, brokers: i32) -> Result<TopicId> {
        let request = CreateTopicsRequest {
            timeout_ms: 30_000,
            validate_only: false,
            topics: vec![NewTopic {
                name: name.to_owned(),
                partitions: Some(brokers),
                replication_factor: None,
                configs: vec![("durability".to_owned(), "written".to_owned())],
            }],
        };
        let response = CreateTopicsResponse::decode(&self.exchange(&request, &[])?.metadata)?;
        let topic = &response.topics[0];
        ensure!(topic.error == ErrorCode::None, "{:?}", topic.error);
        Ok(topic.id)
    }

    pub(crate) fn produce(
        &mut self,
        topic_id: TopicId,
        partition: i32,
        batch: &[u8],
    ) -> Result<ProducePartitionResponse> {
        let partitions = [ProducePartition {
            topic_id,
            partition: PartitionIndex::new(partition),
            leader_epoch: None,
            length: u32::try_from(batch.len())?,
        }];
        let request = ProduceRequest {
            acks: Acks::All,
            timeout_ms: 10_000,
            transactional_id: None,
            partitions: &partitions,
        };
        let mut response = ProduceResponse::decode(&self.exchange(&request, batch)?.metadata)?;
        Ok(response.partitions.remove(0))
    }

    /// Fetches partition 0, as soon as it has a record at `offset`.
    pub(crate) fn send_fetch(&mut self, topic_id: TopicId, offset: i64) -> Result<()> {
        let request = FetchRequest {
            max_wait_ms: 30_000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            isolation: IsolationLevel::ReadUncommitted,
            partitions: vec![FetchPartition {
                topic_id,
                partition: PartitionIndex::ZERO,
                leader_epoch: None,
                last_fetched_epoch: None,
                fetch_offset: Offset::new(offset),
                max_bytes: 1 << 20,
            }],
        };
        self.send(&request, &[])
    }

    fn exchange(&mut self, request: &impl EncodeMessage, payload: &[u8]) -> Result<Frame> {
        self.send(request, payload)?;
        self.receive()
    }

    fn send(&mut self, request: &impl EncodeMessage, payload: &[u8]) -> Result<()> {
        self.correlation_id += 1;
        let id = self.correlation_id;
        let head = encode_frame(FrameKind::Request, id, request, payload.len())?;
        Ok(self.stream.write_all(&[&head[..], payload].concat())?)
    }

    pub(crate) fn receive(&mut self) -> Result<Frame> {
        let id = self.correlation_id;
        let (mut received, mut buffer) = (BytesMut::new(), [0; 4096]);
        loop {
            let count = self.stream.read(&mut buffer)?;
            ensure!(count > 0, "the broker closed the connection");
            received.extend_from_slice(&buffer[..count]);
            if let Some(frame) = decode_frame(&mut received, &FrameLimits::default())? {
                let kind = frame.header.kind;
                ensure!(kind == FrameKind::Response, "request {id} was rejected");
                return Ok(frame);
            }
        }
    }
}
