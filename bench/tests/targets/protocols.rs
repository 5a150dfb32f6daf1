//! Fake produce responses for the proxy, in the native and the Kafka protocol.

use std::io;
use std::net::TcpStream;

use bytes::BytesMut;
use corelog_protocol::native::{
    ApiKey, FRAME_HEADER_BYTES, FrameHeader, FrameKind, FrameLimits, ProducePartitionResponse,
    ProduceRequest, ProduceResponse, decode_frame, encode_frame,
};
use corelog_protocol::record::BatchView;
use corelog_protocol::{Durability, ErrorCode, LeaderEpoch, Offset};

use super::lossy_proxy::{WireProtocol, read_whole};

fn records_in(batches: &[u8]) -> u64 {
    let (mut rest, mut records) = (batches, 0);
    while !rest.is_empty() {
        let (batch, behind) = BatchView::parse(rest).unwrap();
        records += u64::from(batch.record_count());
        rest = behind;
    }
    records
}

/// Corelog's own protocol.
#[derive(Clone, Copy)]
pub(crate) struct Native;

impl WireProtocol for Native {
    fn read_frame(self, socket: &mut TcpStream) -> io::Result<Vec<u8>> {
        read_whole::<FRAME_HEADER_BYTES>(socket, |head| {
            let limits = FrameLimits::default().for_replies();
            FrameHeader::decode(head, &limits).unwrap().body_length()
        })
    }

    fn acknowledge(self, request: &[u8]) -> Option<(Vec<u8>, u64)> {
        let mut buffer = BytesMut::from(request);
        let frame = decode_frame(&mut buffer, &FrameLimits::default());
        let frame = frame.unwrap().unwrap();
        if frame.header.api_key() != Some(ApiKey::Produce) {
            return None;
        }
        let produce = ProduceRequest::decode(&frame.metadata).unwrap();
        let mut all = 0;
        let mut partitions = Vec::new();
        for (partition, batches) in produce.split_payload(&frame.payload).unwrap() {
            let records = records_in(&batches);
            all += records;
            let end = Offset::new(i64::try_from(records).unwrap());
            partitions.push(ProducePartitionResponse {
                topic_id: partition.topic_id,
                partition: partition.partition,
                error: ErrorCode::None,
                error_message: None,
                base_offset: Offset::ZERO,
                last_offset: Offset::new(end.get() - 1),
                log_append_time: None,
                log_start_offset: Offset::ZERO,
                high_watermark: end,
                leader_epoch: partition.leader_epoch.unwrap_or(LeaderEpoch::ZERO),
                durability: Durability::Written,
                hint: None,
            });
        }
        let (kind, response) = (FrameKind::Response, ProduceResponse { partitions });
        let reply = encode_frame(kind, frame.header.correlation_id, &response, 0);
        Some((reply.unwrap().to_vec(), all))
    }
}

#[cfg(feature = "kafka")]
pub(crate) use kafka::Kafka;

#[cfg(feature = "kafka")]
mod kafka {
    use corelog_protocol::kafka::messages::produce::{
        PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
    };
    use corelog_protocol::kafka::{
        KafkaApi, KafkaMessage, RequestHeader, Writer, encode_response_header,
    };

    use super::*;

    /// Kafka's protocol.
    #[derive(Clone, Copy)]
    pub(crate) struct Kafka;

    impl WireProtocol for Kafka {
        fn read_frame(self, socket: &mut TcpStream) -> io::Result<Vec<u8>> {
            read_whole(socket, |length| u32::from_be_bytes(*length) as usize)
        }

        fn acknowledge(self, request: &[u8]) -> Option<(Vec<u8>, u64)> {
            let (header, body) = RequestHeader::decode(&request[4..]).unwrap();
            if header.api_key != KafkaApi::Produce.key() {
                return None;
            }
            let version = header.api_version;
            let produce = ProduceRequest::decode(body, version).unwrap();
            let mut all = 0;
            let mut responses = Vec::new();
            for topic in &produce.topic_data {
                let mut answered = TopicProduceResponse {
                    name: topic.name,
                    topic_id: topic.topic_id,
                    ..TopicProduceResponse::default()
                };
                for partition in &topic.partition_data {
                    all += records_in(partition.records.unwrap());
                    answered.partition_responses.push(PartitionProduceResponse {
                        index: partition.index,
                        ..PartitionProduceResponse::default()
                    });
                }
                responses.push(answered);
            }
            let response = ProduceResponse {
                responses,
                ..ProduceResponse::default()
            };
            let mut writer = Writer::frame();
            encode_response_header(
                &mut writer,
                KafkaApi::Produce,
                version,
                header.correlation_id,
            );
            response.encode(&mut writer, version).unwrap();
            Some((writer.finish_frame().unwrap().concat(), all))
        }
    }
}
