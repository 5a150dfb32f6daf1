//! A Fetch response before it is encoded.

use corelog_protocol::TopicId;
use corelog_protocol::kafka::messages::FetchResponse;
use corelog_protocol::kafka::messages::fetch::{
    FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use corelog_protocol::kafka::{Field, KafkaApi, WriteError, Writer};
use corelog_replica::partition::FetchedData;

use super::connection::Connection;
use super::context::ReplyTo;
use super::new_leaders::{self, Leaders};
use super::topic_list::TopicList;
use crate::close::CloseReason;
use crate::send_buffer::SendBuffer;
use crate::spares::{Reusable, clear};

#[derive(Default)]
pub struct FetchReply {
    pub(super) reply_to: ReplyTo,
    pub(super) session_id: i32,
    pub(super) throttle_time_ms: i32,
    topics: TopicList<PartitionData<'static>>,
    /// Those of the partitions that have any.
    records: Vec<FetchedData>,
    /// A partition has an error that a leader hint may cure.
    is_behind: bool,
}

impl FetchReply {
    #[inline]
    pub(super) fn push(
        &mut self,
        name: &str,
        id: TopicId,
        data: PartitionData<'static>,
        records: FetchedData,
    ) {
        self.is_behind |= new_leaders::is_behind(data.error_code);
        self.topics.push_to(name, id, data);
        if !records.is_empty() {
            self.records.push(records);
        }
    }

    pub(super) fn has_records(&self) -> bool {
        !self.records.is_empty()
    }

    pub(super) fn record_bytes(&self) -> usize {
        self.records.iter().map(FetchedData::len).sum()
    }

    /// # Errors
    /// The connection must close.
    pub(super) fn encode(
        mut self: Box<Self>,
        connection: &Connection,
        buffer: &mut SendBuffer,
    ) -> Result<(), CloseReason> {
        let written = self.write(connection, buffer);
        connection.server.shared.fetch_replies.put(self);
        let api = KafkaApi::Fetch;
        written.map_err(|error| CloseReason::UnencodableResponse { api, error })
    }

    fn write(
        &mut self,
        connection: &Connection,
        buffer: &mut SendBuffer,
    ) -> Result<(), WriteError> {
        let version = self.reply_to.version;
        let mut response = FetchResponse {
            session_id: self.session_id,
            throttle_time_ms: self.throttle_time_ms,
            ..Default::default()
        };
        let needs_hints = self.is_behind && version >= new_leaders::FIRST_FETCH;
        let image = needs_hints.then(|| connection.server.router.latest_image());
        if let Some(image) = image.as_deref() {
            response.node_endpoints = self.add_hints(Leaders::new(connection, image));
        }
        let write = |writer: &mut Writer| {
            self.reply_to.begin(writer, KafkaApi::Fetch);
            response.write_each(
                writer,
                version,
                self.topics.iter(),
                |writer, (topic, topic_id, partitions)| {
                    let topic = FetchableTopicResponse {
                        topic,
                        topic_id,
                        ..Default::default()
                    };
                    topic.write_each(writer, version, partitions.iter(), |writer, it| {
                        it.write(writer, "partitions", version)
                    })
                },
            )
        };
        buffer.push_kafka_frame(write, self.records.drain(..))
    }

    /// Names the leaders where that helps the client, and returns their endpoints.
    #[cold]
    fn add_hints<'a>(&mut self, mut leaders: Leaders<'a>) -> Vec<NodeEndpoint<'a>> {
        self.topics.for_each_mut(|topic_id, it| {
            if let Some((leader_id, leader_epoch)) =
                leaders.of(topic_id, it.partition_index, it.error_code)
            {
                it.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
            }
        });
        let endpoints = leaders.named.iter().map(|node| NodeEndpoint {
            node_id: node.id,
            host: node.host,
            port: node.port.into(),
            rack: node.rack,
        });
        endpoints.collect()
    }
}

impl Reusable for FetchReply {
    fn recycle(&mut self) -> Option<usize> {
        self.is_behind = false;
        Some(self.topics.recycle()? + clear(&mut self.records))
    }
}
