//! Fetch. Subscription pushes use the same response table.

use bytes::Bytes;
use flatbuffers::{FlatBufferBuilder, Vector, WIPOffset};

use super::parts::split_payload;
use crate::native::message::non_negative;
use crate::native::table::{Element, FieldPath, Table, fields};
use crate::native::{DecodeError, tables};
use crate::{
    BrokerId, ErrorCode, FetchPartition, IsolationLevel, LeaderEpoch, Offset, PartitionIndex,
    ProducerId, RouteHint, TopicId,
};

fields! {
    impl FetchPartition: FetchPartitionArgs {
        topic_id, partition, leader_epoch, last_fetched_epoch, fetch_offset, max_bytes,
    }
}

fields! {
    /// Reads record batches.
    pub struct FetchRequest: FetchRequestArgs {
        /// How long the broker may wait for `min_bytes`, in milliseconds.
        pub max_wait_ms: u32,
        /// The broker responds early once this many bytes are available.
        pub min_bytes: u32,
        /// The maximum bytes of payload; the first batch comes whole, whatever its size.
        pub max_bytes: u32,
        /// Which records may be read.
        pub isolation: IsolationLevel,
        /// Where to read.
        pub partitions: Vec<FetchPartition>,
    }

    /// The batches read. The payload is those of the partitions, one after the other in the order
    /// of the list. A push frame of a subscription carries the same table.
    pub struct FetchResponse: FetchResponseArgs {
        /// The partitions.
        pub partitions: Vec<FetchPartitionResponse>,
    }

    /// One partition's batches and log offsets.
    pub struct FetchPartitionResponse: FetchPartitionResponseArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// Why nothing was read.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The high watermark.
        pub high_watermark: Offset,
        /// The last stable offset.
        pub last_stable_offset: Offset,
        /// The log start offset.
        pub log_start_offset: Offset,
        /// The leader's epoch.
        pub leader_epoch: LeaderEpoch,
        /// The client's log diverges from the leader's, whose last common epoch ends at this
        /// offset.
        pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
        /// The aborted transactions that overlap the batches, for `read_committed`.
        pub aborted: Vec<AbortedTransaction>,
        /// A replica closer to the client.
        pub preferred_replica: Option<BrokerId>,
        /// Bytes of the payload.
        pub length: u32,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }
}

impl FetchResponse {
    /// The partitions, each with its part of the payload, shared and not copied.
    ///
    /// # Errors
    /// [`DecodeError::PayloadLength`] when the lengths do not add up to the payload's.
    pub fn split_payload(
        &self,
        payload: &Bytes,
    ) -> Result<impl ExactSizeIterator<Item = (&FetchPartitionResponse, Bytes)>, DecodeError> {
        let lengths = self.partitions.iter().map(|it| u64::from(it.length));
        let partitions = self.partitions.iter();
        split_payload(payload.clone(), lengths.sum(), partitions, |it| it.length)
    }
}

impl FetchPartitionResponse {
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
            high_watermark: Offset::ZERO,
            last_stable_offset: Offset::ZERO,
            log_start_offset: Offset::ZERO,
            leader_epoch: LeaderEpoch::ZERO,
            diverging_epoch: None,
            aborted: Vec::new(),
            preferred_replica: None,
            length: 0,
            hint: None,
        }
    }
}

/// The diverging epoch and its end offset.
impl Table for (LeaderEpoch, Offset) {
    type Stored<'a> = tables::EpochEnd<'a>;

    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> WIPOffset<Self::Stored<'a>> {
        let (epoch, end_offset) = (self.0.get(), self.1.get());
        tables::EpochEnd::create(builder, &tables::EpochEndArgs { epoch, end_offset })
    }

    fn read(table: Self::Stored<'_>) -> Result<Self, DecodeError> {
        Ok((
            non_negative("epoch", table.epoch())?,
            non_negative("end_offset", table.end_offset())?,
        ))
    }
}

/// A transaction that was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// Offset of its first record.
    pub first_offset: Offset,
}

impl Element for AbortedTransaction {
    type Stored<'a> = tables::AbortedTransaction;

    fn write_all<'a>(
        elements: &[Self],
        builder: &mut FlatBufferBuilder<'a>,
    ) -> WIPOffset<Vector<'a, tables::AbortedTransaction>> {
        builder.create_vector_from_iter(
            elements.iter().map(|it| {
                tables::AbortedTransaction::new(it.producer_id.get(), it.first_offset.get())
            }),
        )
    }

    fn read(
        found: &tables::AbortedTransaction,
        _: &'static FieldPath,
    ) -> Result<Self, DecodeError> {
        Ok(Self {
            producer_id: non_negative("producer_id", found.producer_id())?,
            first_offset: non_negative("first_offset", found.first_offset())?,
        })
    }
}
