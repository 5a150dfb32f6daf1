//! The request and response types of a partition.
//!
//! The listeners build these from either wire protocol. A request that arrived on the wrong shard
//! is forwarded over the mesh, so requests are `Send` and own or share their bytes.

use bytes::Bytes;
use corelog_log::{FetchPermit, LogSlice, MemoryWait, ReadBatches};
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::{
    Acks, Durability, ErrorCode, IsolationLevel, LeaderEpoch, Offset, ProducerEpoch, ProducerId,
    Sequence, Timestamp,
};
use corelog_protocol::{DeleteUntil, OffsetQuery, RouteHint};
use corelog_runtime::{Charge, Instant};
use corelog_types::{ApiError, TopicPartition};

use super::shared_records::SharedRecords;

/// Record batches for one partition.
#[derive(Clone, Debug)]
pub struct ProduceCommand<B = Bytes> {
    pub topic_partition: TopicPartition,
    /// The client's current leader epoch; `None` if its protocol has no such field.
    pub leader_epoch: Option<LeaderEpoch>,
    pub acks: Acks,
    /// One or more whole record batches, as they arrived.
    pub batches: B,
    /// When to fail with REQUEST_TIMED_OUT.
    pub deadline: Instant,
}

impl<B> ProduceCommand<B> {
    /// Converts the payload, keeping the other fields.
    #[doc(hidden)]
    pub fn map<C>(self, change: impl FnOnce(B) -> C) -> ProduceCommand<C> {
        ProduceCommand {
            topic_partition: self.topic_partition,
            leader_epoch: self.leader_epoch,
            acks: self.acks,
            batches: change(self.batches),
            deadline: self.deadline,
        }
    }
}

/// A read from one partition.
#[derive(Clone, Debug)]
pub struct FetchCommand {
    pub topic_partition: TopicPartition,
    pub leader_epoch: Option<LeaderEpoch>,
    /// The epoch of the last record fetched, which lets the leader detect divergence.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    pub fetch_offset: Offset,
    /// Limit on the bytes returned.
    pub max_bytes: usize,
    /// Return the first batch even if it exceeds `max_bytes`, so that the consumer can make
    /// progress.
    pub may_exceed: bool,
    /// Wait until this much is readable, or until `deadline`.
    pub min_bytes: usize,
    pub deadline: Instant,
    pub isolation: IsolationLevel,
    /// Whether to wait when the shard's fetch memory is exhausted.
    pub room: MemoryWait,
}

/// A ListOffsets or OffsetForLeaderEpoch request for one partition.
#[derive(Clone, Debug)]
pub struct ListOffsetsCommand {
    pub topic_partition: TopicPartition,
    pub leader_epoch: Option<LeaderEpoch>,
    pub isolation: IsolationLevel,
    pub query: OffsetSpec,
}

/// The offset to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    Listed(OffsetQuery),
    /// The first record with the largest timestamp (KIP-734).
    LargestTimestamp,
    /// The end offset of the largest epoch at or below this one (KIP-320). The response has no
    /// offset if the epoch is newer than any known.
    EpochEnd(LeaderEpoch),
}

/// A DeleteRecords request for one partition.
#[derive(Clone, Debug)]
pub struct DeleteRecordsCommand {
    pub topic_partition: TopicPartition,
    pub leader_epoch: Option<LeaderEpoch>,
    pub until: DeleteUntil,
    /// When to fail with REQUEST_TIMED_OUT.
    pub deadline: Instant,
}

/// A partition's current offsets and leader epoch. End offsets are exclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionOffsets {
    pub log_start_offset: Offset,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The durability at which the partition acknowledges produces.
    pub durability: Durability,
}

impl PartitionOffsets {
    /// The end of what a consumer may read.
    pub(crate) fn read_end(&self, isolation: IsolationLevel) -> Offset {
        match isolation {
            IsolationLevel::ReadUncommitted => self.high_watermark,
            IsolationLevel::ReadCommitted => self.last_stable_offset,
        }
    }
}

/// The result of a request for one partition.
#[derive(Clone, Debug)]
pub struct Outcome<T> {
    pub result: Result<T, ApiError>,
    /// The partition's offsets, such as the log start offset and the high watermark.
    /// `None` if no local replica can report them.
    pub marks: Option<PartitionOffsets>,
    /// Where to send the next such request: set when this one reached the wrong shard.
    pub hint: Option<RouteHint>,
}

impl<T> Outcome<T> {
    pub(crate) fn ok(value: T, marks: PartitionOffsets) -> Self {
        Self {
            result: Ok(value),
            marks: Some(marks),
            hint: None,
        }
    }

    #[doc(hidden)]
    pub fn rejected(rejection: ApiError, marks: Option<PartitionOffsets>) -> Self {
        Self {
            result: Err(rejection),
            marks,
            hint: None,
        }
    }

    /// The error's code, or [`ErrorCode::None`] on success.
    pub fn error_code(&self) -> ErrorCode {
        match &self.result {
            Ok(_) => ErrorCode::None,
            Err(rejection) => rejection.code,
        }
    }

    #[doc(hidden)]
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Outcome<U> {
        Outcome {
            result: self.result.map(change),
            marks: self.marks,
            hint: self.hint,
        }
    }
}

/// The offsets assigned to a produce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The time the leader stamped, on topics with `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<Timestamp>,
}

pub type ProduceOutcome = Outcome<Produced>;

/// The result of a fetch. `D` owns the bytes: see [`FetchedData`].
#[derive(Clone, Debug, Default)]
pub struct Fetched<D = FetchedData> {
    pub data: D,
    /// Set instead of data if the consumer has diverged from the leader's log: the last common
    /// epoch and its end offset.
    pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
    /// For read_committed: the aborted transactions that overlap the data.
    pub aborted: Vec<AbortedTransaction>,
}

impl<D> Fetched<D> {
    /// Converts the data, keeping the other fields.
    #[doc(hidden)]
    pub fn map<E>(self, change: impl FnOnce(D) -> E) -> Fetched<E> {
        Fetched {
            data: change(self.data),
            diverging_epoch: self.diverging_epoch,
            aborted: self.aborted,
        }
    }
}

pub type FetchOutcome = Outcome<Fetched>;

/// Whole record batches, in order. They count against the shard's fetch memory (`log::FetchMemory`)
/// until they are written to the socket and dropped.
#[derive(Debug, Default)]
pub enum FetchedData {
    #[default]
    Empty,
    /// From a partition of this shard: the log's own memory, not copied.
    Local(ReadBatches),
    /// From another shard: a copy of its tails, or a share in what it has read from segments.
    Forwarded(CopiedData),
}

/// Data read on another shard, charged to the receiving shard's memory.
#[derive(Debug)]
pub struct CopiedData {
    bytes: SharedRecords,
    _fetch_permit: FetchPermit,
    _charge: Option<Charge>,
}

impl CopiedData {
    #[doc(hidden)]
    pub fn new(bytes: Bytes, fetch_permit: FetchPermit, charge: Option<Charge>) -> Self {
        Self::shared(SharedRecords::Copy(bytes), fetch_permit, charge)
    }

    #[doc(hidden)]
    #[inline]
    pub fn shared(bytes: SharedRecords, fetch_permit: FetchPermit, charge: Option<Charge>) -> Self {
        Self {
            bytes,
            _fetch_permit: fetch_permit,
            _charge: charge,
        }
    }
}

impl FetchedData {
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::Local(read) => read.bytes,
            Self::Forwarded(copied) => copied.bytes.len(),
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Keeps the first `bytes`, which are whole batches that end at `next_offset`.
    #[doc(hidden)]
    pub fn truncate(&mut self, bytes: usize, next_offset: Offset) {
        let mut left = bytes;
        let mut keep = |length: usize| {
            let kept = length.min(left);
            left -= kept;
            kept
        };
        match self {
            Self::Empty => {}
            Self::Local(read) => {
                (read.bytes, read.next_offset) = (bytes, next_offset);
                read.slices.retain_mut(|slice| {
                    let kept = keep(slice.len());
                    if (1..slice.len()).contains(&kept) {
                        match slice {
                            LogSlice::Memory(slice) => *slice = slice.slice(0..kept),
                            LogSlice::Disk(buffer) => *buffer = buffer.slice(0..kept),
                        }
                    }
                    kept > 0
                });
            }
            Self::Forwarded(copied) => match &mut copied.bytes {
                SharedRecords::Copy(copy) => copy.truncate(bytes),
                SharedRecords::Slices { slices, .. } => {
                    let kept = slices.iter().map(|it| it.slice(..keep(it.len())));
                    *slices = kept.filter(|it| !it.is_empty()).collect();
                }
            },
        }
    }

    /// The bytes in order, as contiguous slices.
    pub fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let (local, forwarded): (&[_], &[_]) = match self {
            Self::Empty => (&[], &[]),
            Self::Local(read) => (&read.slices, &[]),
            Self::Forwarded(copied) => (&[], copied.bytes.slices()),
        };
        let local = local.iter().map(|slice| &**slice);
        local.chain(forwarded.iter().map(|slice| &**slice))
    }
}

/// The result of a [`ListOffsetsCommand`]. All fields are `None` if no record matches the
/// timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListedOffset {
    pub offset: Option<Offset>,
    pub timestamp: Option<Timestamp>,
    /// The epoch of the record at that offset, the current epoch at the end of the log, or the
    /// epoch found by an `EpochEnd` query. `None` if unknown.
    pub leader_epoch: Option<LeaderEpoch>,
}

pub type ListOffsetsOutcome = Outcome<ListedOffset>;

/// The new log start offset is in `marks`.
pub type DeleteRecordsOutcome = Outcome<()>;

/// What `DescribeTopics` reports about a partition in addition to its `PartitionOffsets`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionSize {
    pub log_end_offset: Offset,
    pub size_bytes: u64,
}

pub type DescribeOutcome = Outcome<PartitionSize>;

/// One producer's state in a partition, for DescribeProducers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerDescription {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// The sequence of its last record; `None` if it has written none in this epoch.
    pub last_sequence: Option<Sequence>,
    /// The first offset of its open transaction: Kafka's `currentTxnFirstOffset`.
    pub open_since: Option<Offset>,
    /// The coordinator epoch of its last marker.
    pub coordinator_epoch: Option<i32>,
    /// When it last wrote, in ms since the epoch.
    pub last_active_ms: i64,
}

pub type DescribeProducersOutcome = Outcome<Vec<ProducerDescription>>;
