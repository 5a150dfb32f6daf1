//! Produce. The request is decoded in place, without copying or allocating.

use bytes::Bytes;
use flatbuffers::{FlatBufferBuilder, ForwardsUOffset, Vector};

use super::parts::split_payload;
use crate::native::message::root;
use crate::native::table::{Element, Table, fields};
use crate::native::{ApiKey, DecodeError, EncodeMessage, tables};
use crate::{
    Acks, Durability, ErrorCode, LeaderEpoch, Offset, PartitionIndex, RouteHint, Timestamp, TopicId,
};

fields! {
    /// The part of the payload that goes to one partition.
    #[derive(Copy)]
    pub struct ProducePartition: ProducePartitionArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// The leader epoch that the client knows.
        pub leader_epoch: Option<LeaderEpoch>,
        /// Bytes of the payload.
        pub length: u32,
    }

    /// The result for each partition's batches, in request order.
    pub struct ProduceResponse: ProduceResponseArgs {
        /// The partitions.
        pub partitions: Vec<ProducePartitionResponse>,
    }

    /// The result for one partition's batches.
    pub struct ProducePartitionResponse: ProducePartitionResponseArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// Why nothing was appended.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// Offset of the first record.
        pub base_offset: Offset,
        /// Offset of the last record, inclusive.
        pub last_offset: Offset,
        /// The timestamp that the leader set, on a topic of log append time.
        pub log_append_time: Option<Timestamp>,
        /// The log start offset.
        pub log_start_offset: Offset,
        /// The high watermark.
        pub high_watermark: Offset,
        /// The leader's epoch.
        pub leader_epoch: LeaderEpoch,
        /// The durability that an acknowledgement guarantees.
        pub durability: Durability,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }
}

/// Appends record batches, as a sender writes it. [`ProduceRequest::decode`] gives a
/// [`ProduceRequestView`].
///
/// The payload is the partitions' batches, one partition after the other in the order of the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceRequest<'a> {
    /// When the broker acknowledges the request.
    pub acks: Acks,
    /// How long the broker may wait for replicas, in milliseconds.
    pub timeout_ms: u32,
    /// The transactional id, if any.
    pub transactional_id: Option<&'a str>,
    /// Where the payload's bytes go.
    pub partitions: &'a [ProducePartition],
}

impl EncodeMessage for ProduceRequest<'_> {
    const API: ApiKey = ApiKey::Produce;

    fn encode(&self, builder: &mut FlatBufferBuilder<'_>) {
        let transactional_id = self.transactional_id.map(|id| builder.create_string(id));
        let partitions = Some(ProducePartition::write_all(self.partitions, builder));
        let table = tables::ProduceRequest::create(
            builder,
            &tables::ProduceRequestArgs {
                acks: self.acks.id(),
                timeout_ms: self.timeout_ms,
                transactional_id,
                partitions,
            },
        );
        builder.finish_minimal(table);
    }
}

impl ProduceRequest<'_> {
    /// Verifies the table in a frame's metadata and reads it in place, without allocating.
    ///
    /// # Errors
    /// Any [`DecodeError`], also of a single partition: the whole request is then rejected.
    #[inline]
    pub fn decode(metadata: &[u8]) -> Result<ProduceRequestView<'_>, DecodeError> {
        let table = root::<tables::ProduceRequest<'_>>(metadata)?;
        let acks = Acks::from_id(table.acks()).ok_or_else(|| DecodeError::UnknownValue {
            field: "acks",
            value: table.acks().into(),
        })?;
        let partitions = table.partitions();
        let mut payload_length = 0;
        for partition in partitions {
            payload_length += u64::from(<ProducePartition as Table>::read(partition)?.length);
        }
        Ok(ProduceRequestView {
            acks,
            timeout_ms: table.timeout_ms(),
            transactional_id: table.transactional_id(),
            partitions,
            payload_length,
        })
    }
}

/// A verified produce request, still in the frame's bytes.
#[derive(Clone, Copy, Debug)]
pub struct ProduceRequestView<'a> {
    /// When the broker acknowledges the request.
    pub acks: Acks,
    /// How long the broker may wait for replicas, in milliseconds.
    pub timeout_ms: u32,
    /// The transactional id, if any.
    pub transactional_id: Option<&'a str>,
    partitions: Vector<'a, ForwardsUOffset<tables::ProducePartition<'a>>>,
    payload_length: u64,
}

impl<'a> ProduceRequestView<'a> {
    /// How many partitions the request names.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// The sum of the partitions' lengths, which must be the payload's length.
    pub fn payload_length(&self) -> u64 {
        self.payload_length
    }

    /// The partitions, in the payload's order.
    #[inline]
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = ProducePartition> + 'a {
        self.partitions
            .iter()
            .map(|table| Table::read(table).expect("decode has read every partition"))
    }

    /// The partitions, each with its part of the payload, shared and not copied.
    ///
    /// # Errors
    /// [`DecodeError::PayloadLength`] when the lengths do not add up to the payload's.
    #[inline]
    pub fn split_payload(
        &self,
        payload: &Bytes,
    ) -> Result<impl ExactSizeIterator<Item = (ProducePartition, Bytes)> + 'a, DecodeError> {
        split_payload(
            payload.clone(),
            self.payload_length,
            self.partitions(),
            |it| it.length,
        )
    }
}

impl ProducePartitionResponse {
    /// An error result for one partition.
    pub fn refused(
        topic_id: TopicId,
        partition: PartitionIndex,
        error: ErrorCode,
        error_message: Option<String>,
    ) -> Self {
        Self {
            topic_id,
            partition,
            error,
            error_message,
            base_offset: Offset::ZERO,
            last_offset: Offset::ZERO,
            log_append_time: None,
            log_start_offset: Offset::ZERO,
            high_watermark: Offset::ZERO,
            leader_epoch: LeaderEpoch::ZERO,
            durability: Durability::default(),
            hint: None,
        }
    }
}
