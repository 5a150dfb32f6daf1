//! A blocking native client that sends each request in one write, so that it arrives whole.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::BytesMut;
use corelog_protocol::native::{
    CreateTopicsRequest, CreateTopicsResponse, EncodeMessage, FetchPartition, FetchRequest, Frame,
    FrameKind, FrameLimits, HelloRequest, Message, NewTopic, ProducePartition, ProduceRequest,
    ProduceResponse, decode_frame, encode_frame,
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

    /// With one partition, at durability `written`.
    pub(crate) fn create_topic(&mut self, name: &str) -> Result<TopicId> {
        let request = CreateTopicsRequest {
            timeout_ms: 30_000,
            validate_only: false,
            topics: vec![NewTopic {
                name: name.to_owned(),
                partitions: Some(1),
                replication_factor: None,
                configs: vec![("durability".to_owned(), "written".to_owned())],
            }],
        };
        let response = CreateTopicsResponse::decode(&self.exchange(&request, &[])?.metadata)?;
        let topic = &response.topics[0];
        ensure!(topic.error == ErrorCode::None, "{:?}", topic.error);
        Ok(topic.id)
    }

    pub(crate) fn produce(&mut self, topic_id: TopicId, batch: &[u8]) -> Result<ErrorCode> {
        let partitions = [ProducePartition {
            topic_id,
            partition: PartitionIndex::ZERO,
            leader_epoch: None,
            length: u32::try_from(batch.len())?,
        }];
        let request = ProduceRequest {
            acks: Acks::All,
            timeout_ms: 10_000,
            transactional_id: None,
            partitions: &partitions,
        };
        let response = ProduceResponse::decode(&self.exchange(&request, batch)?.metadata)?;
        Ok(response.partitions[0].error)
    }

    /// Returns the bytes of batches fetched.
    pub(crate) fn fetch(&mut self, topic_id: TopicId, offset: i64) -> Result<usize> {
        let request = FetchRequest {
            max_wait_ms: 0,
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
        Ok(self.exchange(&request, &[])?.payload.len())
    }

    fn exchange(&mut self, request: &impl EncodeMessage, payload: &[u8]) -> Result<Frame> {
        self.correlation_id += 1;
        let id = self.correlation_id;
        let head = encode_frame(FrameKind::Request, id, request, payload.len())?;
        self.stream.write_all(&[&head[..], payload].concat())?;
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
