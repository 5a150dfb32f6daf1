//! A member of a share group that sends exactly the given requests, for one partition.

use std::net::SocketAddr;

use bytes::Bytes;
use corelog_protocol::kafka::messages::*;
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records};
use corelog_protocol::{ErrorCode, TopicId};

use super::KafkaClient;
use crate::harness::{until, values_in};

/// With these, a reset soon follows the coordinator's load.
pub(crate) const SETTINGS: &str = "group.share.heartbeat.interval.ms = 10\n";
pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const RENEW: i8 = 4;

/// The first offset, the last offset, and the types.
pub(crate) type Acknowledgement = (i64, i64, &'static [i8]);

pub(crate) struct ShareMember {
    pub(crate) client: KafkaClient,
    /// The next request, without its partition. A response without an error raises its epoch.
    pub(crate) request: ShareFetchRequest<'static>,
    pub(crate) partition: i32,
    topic_id: TopicId,
}

#[derive(Debug)]
pub(crate) struct Fetched {
    /// Of the request, else of its acknowledgements, else of its partition.
    pub(crate) error: ErrorCode,
    /// First offsets, last offsets and delivery counts.
    pub(crate) acquired: Vec<(i64, i64, i16)>,
    pub(crate) records: usize,
    pub(crate) throttle_time_ms: i32,
}

impl ShareMember {
    pub(crate) fn new(
        address: SocketAddr,
        group: &'static str,
        id: &'static str,
        topic_id: TopicId,
    ) -> Self {
        Self {
            client: KafkaClient::connect(address),
            request: ShareFetchRequest {
                group_id: Some(group),
                member_id: Some(id),
                max_wait_ms: 20_000,
                min_bytes: 1,
                max_records: 500,
                batch_size: 500,
                ..Default::default()
            },
            partition: 0,
            topic_id,
        }
    }

    pub(crate) fn fetch(&mut self, acknowledgements: &[Acknowledgement]) -> Fetched {
        let asked = self.send_fetch(acknowledgements);
        self.fetched(asked)
    }

    /// Like a real client, it names the partition only to open a session or to acknowledge.
    pub(crate) fn send_fetch(&mut self, acknowledgements: &[Acknowledgement]) -> i32 {
        let request = self.fetch_request(acknowledgements);
        self.client.send(KafkaApi::ShareFetch, 2, &request)
    }

    pub(crate) fn fetch_request(
        &self,
        acknowledgements: &[Acknowledgement],
    ) -> ShareFetchRequest<'static> {
        let mut request = self.request.clone();
        if request.share_session_epoch == 0 || !acknowledgements.is_empty() {
            request.topics.push(share_fetch::FetchTopic {
                topic_id: self.topic_id,
                partitions: vec![share_fetch::FetchPartition {
                    partition_index: self.partition,
                    acknowledgement_batches: batches(acknowledgements),
                }],
            });
        }
        request
    }

    pub(crate) fn fetched(&mut self, asked: i32) -> Fetched {
        let body = self.client.response_to(asked, KafkaApi::ShareFetch, 2);
        let mut response = ShareFetchResponse::decode(&body, 2).unwrap();
        let topic = response.responses.pop();
        let data = topic
            .and_then(|mut it| it.partitions.pop())
            .unwrap_or_default();
        let acquired = data.acquired_records.iter();
        Fetched {
            error: self.end_request(&[
                response.error_code,
                data.acknowledge_error_code,
                data.error_code,
            ]),
            acquired: acquired
                .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
                .collect(),
            records: match data.records {
                Records::Here(records) => values_in(records).len(),
                _ => 0,
            },
            throttle_time_ms: response.throttle_time_ms,
        }
    }

    pub(crate) fn acknowledge(&mut self, acknowledgements: &[Acknowledgement]) -> ErrorCode {
        let body = self.acknowledge_in(2, acknowledgements);
        let response = ShareAcknowledgeResponse::decode(&body, 2).unwrap();
        let of_partition = response
            .responses
            .first()
            .map_or(0, |it| it.partitions[0].error_code);
        self.end_request(&[response.error_code, of_partition])
    }

    /// Returns the response's body.
    pub(crate) fn acknowledge_in(
        &mut self,
        version: i16,
        acknowledgements: &[Acknowledgement],
    ) -> Bytes {
        let request = ShareAcknowledgeRequest {
            group_id: self.request.group_id,
            member_id: self.request.member_id,
            share_session_epoch: self.request.share_session_epoch,
            is_renew_ack: self.request.is_renew_ack,
            topics: vec![share_acknowledge::AcknowledgeTopic {
                topic_id: self.topic_id,
                partitions: vec![share_acknowledge::AcknowledgePartition {
                    partition_index: self.partition,
                    acknowledgement_batches: batches(acknowledgements),
                }],
            }],
        };
        self.client
            .ask(KafkaApi::ShareAcknowledge, version, &request)
    }

    /// `codes` begin with the request's own.
    fn end_request(&mut self, codes: &[i16]) -> ErrorCode {
        self.request.share_session_epoch += i32::from(codes[0] == 0);
        ErrorCode::from_code(codes.iter().copied().find(|it| *it != 0).unwrap_or(0)).unwrap()
    }
}

fn batches(acknowledgements: &[Acknowledgement]) -> Vec<share_fetch::AcknowledgementBatch> {
    let batch =
        |&(first_offset, last_offset, types): &Acknowledgement| share_fetch::AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: types.to_vec(),
        };
    acknowledgements.iter().map(batch).collect()
}

/// Starts the group at offset 0 of the topic's first `partitions`.
pub(crate) fn reset_request<'a>(
    group_id: &'a str,
    topic_name: &'a str,
    partitions: i32,
) -> AlterShareGroupOffsetsRequest<'a> {
    let partitions = (0..partitions).map(|partition_index| {
        alter_share_group_offsets::AlterShareGroupOffsetsRequestPartition {
            partition_index,
            start_offset: 0,
        }
    });
    let topic = alter_share_group_offsets::AlterShareGroupOffsetsRequestTopic {
        topic_name,
        partitions: partitions.collect(),
    };
    AlterShareGroupOffsetsRequest {
        group_id,
        topics: vec![topic],
    }
}

/// Sends [`reset_request`] to a single broker, until its coordinator is ready.
pub(crate) fn reset(address: SocketAddr, group: &str, topic: &str, partitions: i32) -> ErrorCode {
    let (mut client, request) = (
        KafkaClient::connect(address),
        reset_request(group, topic, partitions),
    );
    let mut error = ErrorCode::None;
    until(|| {
        let lookup = FindCoordinatorRequest {
            key: group,
            ..Default::default()
        };
        client.ask(KafkaApi::FindCoordinator, 3, &lookup);
        let response: AlterShareGroupOffsetsResponse<'_> =
            client.call(KafkaApi::AlterShareGroupOffsets, 0, &request);
        error = ErrorCode::from_code(response.error_code).unwrap();
        !error.is_retriable()
    });
    error
}
