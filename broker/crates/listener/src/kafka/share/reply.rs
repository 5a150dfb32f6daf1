//! A ShareFetch or ShareAcknowledge response before it is encoded.

use std::time::Duration;

use corelog_collections::DynSort;
use corelog_protocol::kafka::messages::share_acknowledge::{self, ShareAcknowledgeTopicResponse};
use corelog_protocol::kafka::messages::share_fetch::{
    self, LeaderIdAndEpoch, NodeEndpoint, ShareFetchableTopicResponse,
};
use corelog_protocol::kafka::messages::{ShareAcknowledgeResponse, ShareFetchResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records, Writer};
use corelog_protocol::{ErrorCode, TopicId};
use corelog_shard::share::AcquiredRecords;
use corelog_types::ApiError;

use crate::close::CloseReason;
use crate::kafka::connection::Connection;
use crate::kafka::context::{ReplyTo, RequestContext};
use crate::kafka::new_leaders::{Leaders, is_behind};
use crate::response_part::Part;
use crate::send_buffer::SendBuffer;

pub struct ShareReply {
    api: KafkaApi,
    reply_to: ReplyTo,
    error: Option<ApiError>,
    pub(super) throttle_time_ms: i32,
    pub(super) lock_duration: Duration,
    partitions: Vec<PartitionReply>,
}

#[derive(Default)]
pub(super) struct PartitionReply {
    topic_id: TopicId,
    index: i32,
    pub(super) acknowledge_error: Option<ApiError>,
    pub(super) fetch_error: Option<ApiError>,
    pub(super) acquired: Vec<AcquiredRecords>,
    pub(super) records: Option<Part>,
    record_bytes: usize,
    leader: LeaderIdAndEpoch,
}

impl ShareReply {
    pub(super) fn new(context: &RequestContext) -> Box<Self> {
        Box::new(Self {
            api: context.api,
            reply_to: context.reply_to(),
            error: None,
            throttle_time_ms: 0,
            lock_duration: Duration::ZERO,
            partitions: Vec::new(),
        })
    }

    /// Fails the whole request.
    pub(super) fn fail(&mut self, error: ApiError) {
        self.error = Some(error);
        self.partitions.clear();
    }

    /// Adds a partition. If it is added again, the later entry replaces this one, but for an
    /// acknowledgement's error.
    pub(super) fn add(&mut self, topic_id: TopicId, index: i32) -> &mut PartitionReply {
        self.partitions.push(PartitionReply {
            topic_id,
            index,
            ..Default::default()
        });
        self.partitions.last_mut().expect("it was just added")
    }

    /// Records are sent like those of a Fetch, so a slow reader's are freed and read again.
    ///
    /// # Errors
    /// The connection must close.
    #[inline(never)]
    pub(in crate::kafka) fn encode(
        &mut self,
        connection: &Connection,
        buffer: &mut SendBuffer,
    ) -> Result<(), CloseReason> {
        self.merge_partitions();
        connection
            .server
            .record_error(self.error.as_ref().map_or(ErrorCode::None, |it| it.code));
        let image = connection.server.router.latest_image();
        let mut leaders = Leaders::new(connection, &image);
        let mut records = Vec::new();
        for partition in &mut self.partitions {
            partition.finish_errors(connection, &mut leaders);
            partition.record_bytes = partition.records.as_ref().map_or(0, Part::len);
            records.extend(partition.records.take());
        }
        let endpoints = leaders.named.iter().map(|node| NodeEndpoint {
            node_id: node.id,
            host: node.host,
            port: node.port.into(),
            rack: node.rack,
        });
        let (api, version, endpoints) = (self.api, self.reply_to.version, endpoints.collect());
        let write = |writer: &mut Writer| {
            self.reply_to.begin(writer, api);
            match api {
                KafkaApi::ShareFetch => self.fetch_response(endpoints).encode(writer, version),
                _ => self.acknowledge_response(endpoints).encode(writer, version),
            }
        };
        let written = buffer.push_kafka_frame(write, Some(&mut records));
        written.map_err(|error| CloseReason::UnencodableResponse { api, error })
    }

    fn merge_partitions(&mut self) {
        self.partitions
            .dyn_sort_by_key(|it| (it.topic_id, it.index));
        self.partitions.dedup_by(|later, first| {
            let is_same = (later.topic_id, later.index) == (first.topic_id, first.index);
            if is_same {
                later.acknowledge_error = first
                    .acknowledge_error
                    .take()
                    .or(later.acknowledge_error.take());
                std::mem::swap(first, later);
            }
            is_same
        });
    }

    fn fetch_response<'a>(
        &'a self,
        node_endpoints: Vec<NodeEndpoint<'a>>,
    ) -> ShareFetchResponse<'a> {
        let topics = self.topics().map(|partitions| ShareFetchableTopicResponse {
            topic_id: partitions[0].topic_id,
            partitions: partitions.iter().map(PartitionReply::fetched).collect(),
        });
        let (error_code, error_message) = code_and_message(&self.error);
        ShareFetchResponse {
            throttle_time_ms: self.throttle_time_ms,
            error_code,
            error_message,
            acquisition_lock_timeout_ms: self.lock_duration_ms(),
            responses: topics.collect(),
            node_endpoints,
        }
    }

    fn acknowledge_response<'a>(
        &'a self,
        node_endpoints: Vec<NodeEndpoint<'a>>,
    ) -> ShareAcknowledgeResponse<'a> {
        let topics = self
            .topics()
            .map(|partitions| ShareAcknowledgeTopicResponse {
                topic_id: partitions[0].topic_id,
                partitions: partitions
                    .iter()
                    .map(PartitionReply::acknowledged)
                    .collect(),
            });
        let (error_code, error_message) = code_and_message(&self.error);
        ShareAcknowledgeResponse {
            throttle_time_ms: self.throttle_time_ms,
            error_code,
            error_message,
            acquisition_lock_timeout_ms: self.lock_duration_ms(),
            responses: topics.collect(),
            node_endpoints,
        }
    }

    fn topics(&self) -> impl Iterator<Item = &[PartitionReply]> {
        self.partitions
            .chunk_by(|one, next| one.topic_id == next.topic_id)
    }

    fn lock_duration_ms(&self) -> i32 {
        i32::try_from(self.lock_duration.as_millis()).unwrap_or(i32::MAX)
    }
}

impl PartitionReply {
    /// Counts the errors, and names the leader where that helps the client (KIP-951).
    fn finish_errors(&mut self, connection: &Connection, leaders: &mut Leaders<'_>) {
        for error in [&mut self.acknowledge_error, &mut self.fetch_error]
            .into_iter()
            .flatten()
        {
            if connection.server.router.is_unproven_absence(error.code) {
                error.code = ErrorCode::NotLeaderOrFollower;
            }
            connection.server.record_error(error.code);
            if is_behind(error.code.code()) {
                // The field's default of 0 would name node 0.
                let leader = leaders.of(self.topic_id, self.index, error.code.code());
                (self.leader.leader_id, self.leader.leader_epoch) = leader.unwrap_or((-1, -1));
            }
        }
    }

    fn fetched(&self) -> share_fetch::PartitionData<'_> {
        let acquired = self.acquired.iter().map(|it| share_fetch::AcquiredRecords {
            first_offset: it.first_offset.get(),
            last_offset: it.last_offset.get(),
            delivery_count: it.delivery_count,
        });
        let (error_code, error_message) = code_and_message(&self.fetch_error);
        let (acknowledge_error_code, acknowledge_error_message) =
            code_and_message(&self.acknowledge_error);
        share_fetch::PartitionData {
            partition_index: self.index,
            error_code,
            error_message,
            acknowledge_error_code,
            acknowledge_error_message,
            current_leader: self.leader.clone(),
            records: match self.record_bytes {
                0 => Records::Here(&[]),
                bytes => Records::Apart(bytes),
            },
            acquired_records: acquired.collect(),
        }
    }

    fn acknowledged(&self) -> share_acknowledge::PartitionData<'_> {
        let (error_code, error_message) = code_and_message(&self.acknowledge_error);
        share_acknowledge::PartitionData {
            partition_index: self.index,
            error_code,
            error_message,
            current_leader: self.leader.clone(),
        }
    }
}

fn code_and_message(error: &Option<ApiError>) -> (i16, Option<&str>) {
    match error {
        Some(error) => (error.code.code(), Some(&error.message)),
        None => (ErrorCode::None.code(), None),
    }
}
