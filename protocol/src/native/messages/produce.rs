//! Produce. The request is decoded in place, without copying or allocating.

use bytes::Bytes;
use flatbuffers::FlatBufferBuilder;

use super::parts::split_payload;
use crate::native::message::root;
use crate::native::plain::{
    PlainBuilder, PlainPartition, PlainTable, TableVector, write_produce_request,
};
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

    #[inline]
    fn encode_plain(&self, builder: &mut PlainBuilder) -> bool {
        write_produce_request(self, builder).is_some()
    }
}

impl ProduceRequest<'_> {
    /// Verifies the table in a frame's metadata and reads it in place, without allocating.
    ///
    /// # Errors
    /// Any [`DecodeError`], also of a single partition: the whole request is then rejected.
    #[inline]
    pub fn decode(metadata: &[u8]) -> Result<ProduceRequestView<'_>, DecodeError> {
        ProduceRequestView::read(metadata).ok_or_else(|| why_malformed(metadata))
    }
}

#[cold]
fn why_malformed(metadata: &[u8]) -> DecodeError {
    let check = || {
        let table = root::<tables::ProduceRequest<'_>>(metadata)?;
        Acks::from_id(table.acks()).ok_or_else(|| DecodeError::UnknownValue {
            field: "acks",
            value: table.acks().into(),
        })?;
        let mut partitions = table.partitions().iter();
        partitions.try_for_each(|it| <ProducePartition as Table>::read(it).map(drop))
    };
    check().err().unwrap_or(DecodeError::Inconsistent {
        table: "ProduceRequest",
        rule: "each partition has a table of its own",
    })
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
    partitions: TableVector<'a>,
    payload_length: u64,
}

impl<'a> ProduceRequestView<'a> {
    #[inline]
    fn read(metadata: &'a [u8]) -> Option<Self> {
        type T = tables::ProduceRequest<'static>;
        let table = PlainTable::root(metadata)?;
        let (partitions, mut payload_length) = (table.partitions(T::VT_PARTITIONS)?, 0);
        for partition in partitions.iter() {
            payload_length +=
                u64::from(<ProducePartition as PlainPartition>::read(partition?)?.length);
        }
        Some(Self {
            acks: Acks::from_id(table.get(T::VT_ACKS)?)?,
            timeout_ms: table.get(T::VT_TIMEOUT_MS)?,
            transactional_id: table.optional_text(T::VT_TRANSACTIONAL_ID)?,
            partitions,
            payload_length,
        })
    }

    /// How many partitions the request names.
    pub fn partition_count(&self) -> usize {
        self.partitions.iter().len()
    }

    /// The sum of the partitions' lengths, which must be the payload's length.
    pub fn payload_length(&self) -> u64 {
        self.payload_length
    }

    /// The partitions, in the payload's order.
    #[inline]
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = ProducePartition> + 'a {
        self.partitions.iter().map(|table| {
            table
                .and_then(PlainPartition::read)
                .expect("decode has read every partition")
        })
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
