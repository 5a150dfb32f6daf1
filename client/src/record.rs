//! The public record types of producers and consumers.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

pub use corelog_protocol::record::Header;

use crate::owning::Content;
#[cfg(doc)]
use crate::owning::OwningRecord;

/// One partition of one topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's index in the topic.
    pub partition: PartitionIndex,
}

impl TopicPartition {
    /// Names a partition.
    pub fn new(topic: impl Into<Arc<str>>, partition: PartitionIndex) -> Self {
        Self {
            topic: topic.into(),
            partition,
        }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A record to send. It borrows everything: the producer copies it once, into its batch. Given a
/// key or a value that is owned, it becomes an [`OwningRecord`].
///
/// ```
/// use corelog_client::ProducerRecord;
///
/// let record = ProducerRecord::to("orders").key(b"customer-7").value(b"2 apples");
/// assert_eq!(record.topic, "orders");
/// ```
#[derive(Clone, Copy, Debug)]
pub struct ProducerRecord<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition; `None` lets the key, or else `partitioner`, decide.
    pub partition: Option<PartitionIndex>,
    /// The key; records of one key go to one partition.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is a tombstone in a compacted topic.
    pub value: Option<&'a [u8]>,
    /// Headers, in order.
    pub headers: &'a [Header<'a>],
    /// The record's time; `None` is the time of the call of `send`.
    pub timestamp: Option<Timestamp>,
}

impl<'a> ProducerRecord<'a> {
    /// An empty record to a topic.
    #[must_use]
    pub fn to(topic: &'a str) -> Self {
        Self {
            topic,
            partition: None,
            key: None,
            value: None,
            headers: &[],
            timestamp: None,
        }
    }

    /// Sets the key: anything that is bytes and borrowed, such as `&str`, `&[u8]` and `&Vec<u8>`,
    /// or a `String`, a `Vec<u8>`, `Bytes` or an array.
    #[inline]
    #[must_use]
    pub fn key<C: Content<'a>>(self, key: C) -> C::Record {
        key.into_key(self)
    }

    /// Sets the value. Accepts the same types as `key`.
    #[inline]
    #[must_use]
    pub fn value<C: Content<'a>>(self, value: C) -> C::Record {
        value.into_value(self)
    }

    /// Sets the partition.
    #[must_use]
    pub fn partition(mut self, partition: PartitionIndex) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Sets the headers.
    #[must_use]
    pub fn headers(mut self, headers: &'a [Header<'a>]) -> Self {
        self.headers = headers;
        self
    }

    /// Sets the timestamp. This also saves `send` a clock read per record.
    #[must_use]
    pub fn timestamp(mut self, timestamp: Timestamp) -> Self {
        self.timestamp = Some(timestamp);
        self
    }
}

/// The location and timestamp of an acknowledged record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordMetadata {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition it was written to.
    pub partition: PartitionIndex,
    /// Its offset; `None` with `acks=0`.
    pub offset: Option<Offset>,
    /// Its time: the sender's, or the broker's in topics with
    /// `message.timestamp.type=LogAppendTime`.
    pub timestamp: Timestamp,
}

/// A consumed record. Its key, value and headers keep the whole batch in memory, so copy them for
/// long-term storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerRecord {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition it was read from.
    pub partition: PartitionIndex,
    /// Its offset.
    pub offset: Offset,
    /// Its time.
    pub timestamp: Timestamp,
    /// The epoch of the leader that wrote it, if the batch carries one.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The key.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
    /// Headers, in order.
    pub headers: Vec<RecordHeader>,
}

/// A header of a consumed record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// The header's key; keys may repeat.
    pub key: String,
    /// Its value.
    pub value: Option<Bytes>,
}
