//! A ShareFetch or ShareAcknowledge response before it is encoded.

use corelog_protocol::kafka::messages::share_acknowledge::{self, ShareAcknowledgeTopicResponse};
use corelog_protocol::kafka::messages::share_fetch::{
    self, LeaderIdAndEpoch, NodeEndpoint, ShareFetchableTopicResponse,
};
use corelog_protocol::kafka::messages::{ShareAcknowledgeResponse, ShareFetchResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records, Writer};
use corelog_types::ApiError;

use crate::close::CloseReason;
use crate::kafka::connection::Connection;
use crate::kafka::context::{ReplyTo, RequestContext};
use crate::kafka::new_leaders::{Leaders, is_behind};
use crate::response_part::Part;
use crate::send_buffer::SendBuffer;
use crate::share::{PartitionResult, Served};

pub struct ShareReply {
    api: KafkaApi,
    reply_to: ReplyTo,
    error: Option<ApiError>,
    throttle_time_ms: i32,
    lock_duration_ms: i32,
    partitions: Vec<PartitionReply>,
}

struct PartitionReply {
    result: PartitionResult,
    record_bytes: usize,
    leader: LeaderIdAndEpoch,
}

impl ShareReply {
    pub(super) fn new(context: &RequestContext, result: Result<Served, ApiError>) -> Box<Self> {
        let (served, error) = match result {
            Ok(served) => (served, None),
            Err(error) => (Served::default(), Some(error)),
        };
        let partitions = served.partitions.into_iter().map(|result| PartitionReply {
            record_bytes: result.records.as_ref().map_or(0, Part::len),
            leader: LeaderIdAndEpoch::default(),
            result,
        });
        Box::new(Self {
            api: context.api,
            reply_to: context.reply_to(),
            error,
            throttle_time_ms: served.throttle.map_or(0, |it| it.remaining_ms().max(1)),
            lock_duration_ms: i32::try_from(served.lock_duration.as_millis()).unwrap_or(i32::MAX),
            partitions: partitions.collect(),
        })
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
        if let Some(error) = &self.error {
            connection.access.record_error(error.code);
        }
        let image = connection.server.router.latest_image();
        let mut leaders = Leaders::new(connection, &image);
        let mut records = Vec::new();
        for partition in &mut self.partitions {
            partition.name_leader(&mut leaders);
            records.extend(partition.result.records.take());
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

    fn fetch_response<'a>(
        &'a self,
        node_endpoints: Vec<NodeEndpoint<'a>>,
    ) -> ShareFetchResponse<'a> {
        let topics = self.topics().map(|partitions| ShareFetchableTopicResponse {
            topic_id: partitions[0].result.topic_id,
            partitions: partitions.iter().map(PartitionReply::fetched).collect(),
        });
        let (error_code, error_message) = code_and_message(&self.error);
        ShareFetchResponse {
            throttle_time_ms: self.throttle_time_ms,
            error_code,
            error_message,
            acquisition_lock_timeout_ms: self.lock_duration_ms,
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
                topic_id: partitions[0].result.topic_id,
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
            acquisition_lock_timeout_ms: self.lock_duration_ms,
            responses: topics.collect(),
            node_endpoints,
        }
    }

    fn topics(&self) -> impl Iterator<Item = &[PartitionReply]> {
        self.partitions
            .chunk_by(|one, next| one.result.topic_id == next.result.topic_id)
    }
}

impl PartitionReply {
    /// Names the leader where that helps the client (KIP-951).
    fn name_leader(&mut self, leaders: &mut Leaders<'_>) {
        let result = &self.result;
        for error in result.acknowledge_error.iter().chain(&result.fetch_error) {
            if is_behind(error.code.code()) {
                // The field's default of 0 would name node 0.
                let leader = leaders.of(result.topic_id, result.index, error.code.code());
                (self.leader.leader_id, self.leader.leader_epoch) = leader.unwrap_or((-1, -1));
            }
        }
    }

    fn fetched(&self) -> share_fetch::PartitionData<'_> {
        let acquired = self
            .result
            .acquired
            .iter()
            .map(|it| share_fetch::AcquiredRecords {
                first_offset: it.first_offset.get(),
                last_offset: it.last_offset.get(),
                delivery_count: it.delivery_count,
            });
        let (error_code, error_message) = code_and_message(&self.result.fetch_error);
        let (acknowledge_error_code, acknowledge_error_message) =
            code_and_message(&self.result.acknowledge_error);
        share_fetch::PartitionData {
            partition_index: self.result.index,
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
        let (error_code, error_message) = code_and_message(&self.result.acknowledge_error);
        share_acknowledge::PartitionData {
            partition_index: self.result.index,
            error_code,
            error_message,
            current_leader: self.leader.clone(),
        }
    }
}

fn code_and_message(error: &Option<ApiError>) -> (i16, Option<&str>) {
    let (code, message) = crate::share::code_and_message(error);
    (code.code(), message)
}
