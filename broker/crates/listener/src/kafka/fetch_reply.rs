//! A Fetch response before it is encoded.

use corelog_protocol::TopicId;
use corelog_protocol::kafka::messages::FetchResponse;
use corelog_protocol::kafka::messages::fetch::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use corelog_protocol::kafka::{Field, KafkaApi, Records, WriteError, Writer};
use corelog_replica::partition::FetchedData;
use corelog_types::TopicPartition;

use super::connection::Connection;
use super::context::ReplyTo;
use super::new_leaders::{self, Leaders};
use super::topic_list::TopicList;
use crate::close::CloseReason;
use crate::response_part::Part;
use crate::send_buffer::SendBuffer;
use crate::spares::{Reusable, clear};

#[derive(Default)]
pub struct FetchReply {
    pub(super) reply_to: ReplyTo,
    pub(super) session_id: i32,
    pub(super) throttle_time_ms: i32,
    topics: TopicList<Partition>,
    /// Those of the partitions that have any.
    records: Vec<Part>,
    /// A partition has an error that a leader hint may cure.
    is_behind: bool,
}

impl FetchReply {
    #[inline]
    pub(super) fn push(&mut self, name: &str, id: TopicId, data: PartitionData<'static>) {
        self.is_behind |= new_leaders::is_behind(data.error_code);
        self.topics.push_to(name, id, Partition::from(data));
    }

    /// Adds the records of the last partition.
    #[inline]
    pub(super) fn push_records(&mut self, id: TopicPartition, records: FetchedData) {
        if !records.is_empty() {
            self.records.push(Part::Records(id, records));
        }
    }

    pub(super) fn has_records(&self) -> bool {
        !self.records.is_empty()
    }

    pub(super) fn record_bytes(&self) -> usize {
        self.records.iter().map(Part::len).sum()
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
                        it.write(writer, version)
                    })
                },
            )
        };
        buffer.push_kafka_frame(write, Some(&mut self.records))
    }

    /// Names the leaders where that helps the client, and returns their endpoints.
    #[cold]
    fn add_hints<'a>(&mut self, mut leaders: Leaders<'a>) -> Vec<NodeEndpoint<'a>> {
        self.topics.for_each_mut(|topic_id, it| {
            if let Partition::Whole(it) = it
                && let Some((leader_id, leader_epoch)) =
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

/// A partition's response. The usual one takes a third of the room of [`PartitionData`].
enum Partition {
    Plain {
        index: i32,
        high_watermark: i64,
        last_stable_offset: i64,
        log_start_offset: i64,
        /// Whether the list of aborted transactions is empty rather than null.
        lists_aborted: bool,
        record_bytes: usize,
    },
    Whole(Box<PartitionData<'static>>),
}

impl From<PartitionData<'static>> for Partition {
    #[inline]
    fn from(data: PartitionData<'static>) -> Self {
        let is_plain = data.error_code == 0
            && data.diverging_epoch == EpochEndOffset::default()
            && data.current_leader == LeaderIdAndEpoch::default()
            && data.snapshot_id == Default::default()
            && data.preferred_read_replica == -1
            && data.aborted_transactions.as_ref().is_none_or(Vec::is_empty);
        let record_bytes = match data.records {
            Records::Here([]) if is_plain => 0,
            Records::Apart(bytes @ 1..) if is_plain => bytes,
            _ => return Self::Whole(Box::new(data)),
        };
        Self::Plain {
            index: data.partition_index,
            high_watermark: data.high_watermark,
            last_stable_offset: data.last_stable_offset,
            log_start_offset: data.log_start_offset,
            lists_aborted: data.aborted_transactions.is_some(),
            record_bytes,
        }
    }
}

impl Partition {
    #[inline]
    fn write(&self, writer: &mut Writer, version: i16) -> Result<(), WriteError> {
        let data = match *self {
            Self::Whole(ref data) => &**data,
            Self::Plain {
                index,
                high_watermark,
                last_stable_offset,
                log_start_offset,
                lists_aborted,
                record_bytes,
            } => &PartitionData {
                partition_index: index,
                high_watermark,
                last_stable_offset,
                log_start_offset,
                aborted_transactions: lists_aborted.then(Vec::new),
                records: match record_bytes {
                    0 => Records::Here(&[]),
                    bytes => Records::Apart(bytes),
                },
                ..Default::default()
            },
        };
        data.write(writer, "partitions", version)
    }
}
