//! The records of `__transaction_state`, which persist transaction coordinator state.
//!
//! The key is a transactional id, and the value is its complete state; a tombstone deletes the id.
//! `docs/transaction_state.md` documents every field.

#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::{ReadError, ReadProblem, Reader, WriteError, Writer};
use crate::{PartitionIndex, ProducerEpoch, ProducerId, Timestamp, TransactionState};

/// The only record type, at the start of each key.
const RECORD_TYPE: i16 = 0;
/// The version of values that is written, and the first with tagged fields.
const NEWEST_VERSION: i16 = 1;
const PREVIOUS_PRODUCER_ID_TAG: u32 = 0;
const NEXT_PRODUCER_ID_TAG: u32 = 1;
const CLIENT_VERSION_TAG: u32 = 2;
/// A topic without name and partitions, in the flexible encoding.
const SMALLEST_TOPIC_BYTES: usize = 3;

/// One record of `__transaction_state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionRecord {
    /// The key.
    pub transactional_id: String,
    /// `None` is a tombstone.
    pub value: Option<TransactionValue>,
}

/// The state of a transactional id: Kafka's `TransactionLogValue`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionValue {
    /// The producer id. While a transaction is completing, the id to write in its markers.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: ProducerEpoch,
    /// The producer id before the epoch was last raised. Version 0 does not hold it.
    pub previous_producer_id: Option<ProducerId>,
    /// The producer id to use after the markers are written, if the epoch is exhausted. Absent in
    /// version 0.
    pub next_producer_id: Option<ProducerId>,
    /// How long a transaction may stay open.
    pub timeout_ms: i32,
    /// The state of the latest transaction.
    pub state: TransactionState,
    /// The partitions of a transaction that is open or being ended.
    pub topics: Vec<TransactionTopic>,
    /// The time of the last update.
    pub updated: Timestamp,
    /// When the latest transaction began.
    pub started: Option<Timestamp>,
    /// Kafka's `transaction.version`: from 2 on, the end of a transaction raises the epoch
    /// (KIP-890).
    pub client_version: i16,
}

/// A transaction's partitions in one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionTopic {
    /// The topic's name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<PartitionIndex>,
}

/// A key or value that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionRecordError {
    /// The key is malformed.
    #[error("the key of a record of __transaction_state is damaged: {0}")]
    Key(#[source] ReadError),
    /// The value is malformed.
    #[error("the value of a record of __transaction_state is damaged: {0}")]
    Value(#[from] ReadError),
    /// The value has a version that we do not know, so a newer broker wrote it.
    #[error(
        "the value of a record of __transaction_state has version {found}, versions 0 to \
         {NEWEST_VERSION} are known"
    )]
    ValueVersion {
        /// The version found.
        found: i16,
    },
    /// The value names a state that no coordinator records.
    #[error("the value of a record of __transaction_state has state {found}, 0 to 5 are known")]
    State {
        /// The number found.
        found: i8,
    },
}

impl TransactionRecord {
    /// The key, and the value unless it is a tombstone, as Kafka 4 writes them.
    ///
    /// # Errors
    /// A string exceeds Kafka's limit of 32,767 bytes.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), WriteError> {
        let mut key = Writer::new();
        key.int16(RECORD_TYPE);
        key.string("TransactionalId", &self.transactional_id)?;
        let value = self.value.as_ref().map(TransactionValue::encode);
        Ok((key.finish(), value.transpose()?))
    }

    /// Reads a record's key and value. `None` for a type of record that a later version has added.
    ///
    /// # Errors
    /// The key or value is malformed.
    pub fn decode(
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<Self>, TransactionRecordError> {
        let Some(transactional_id) = read_key(key).map_err(TransactionRecordError::Key)? else {
            return Ok(None);
        };
        Ok(Some(Self {
            transactional_id,
            value: value.map(TransactionValue::decode).transpose()?,
        }))
    }
}

impl TransactionValue {
    fn encode(&self) -> Result<Bytes, WriteError> {
        let mut value = Writer::new();
        value.int16(NEWEST_VERSION);
        value.set_flexible(true);
        value.int64(self.producer_id.get());
        value.int16(self.producer_epoch.get());
        value.int32(self.timeout_ms);
        value.int8(self.state.id());
        let is_null = self.state == TransactionState::Empty && self.topics.is_empty();
        let topics = (!is_null).then_some(self.topics.as_slice());
        value.nullable_array("TransactionPartitions", topics, |value, topic| {
            value.string("Topic", &topic.name)?;
            value.array("PartitionIds", &topic.partitions, |value, partition| {
                value.int32(partition.get());
                Ok(())
            })?;
            value.tagged_fields(&[])
        })?;
        value.int64(self.updated.get());
        value.int64(self.started.unwrap_or(Timestamp::NONE).get());

        // A tagged field that has its default is left out.
        let id = |id: ProducerId| Bytes::copy_from_slice(&id.get().to_be_bytes());
        let version = (self.client_version != 0)
            .then(|| Bytes::copy_from_slice(&self.client_version.to_be_bytes()));
        let tagged = [
            (PREVIOUS_PRODUCER_ID_TAG, self.previous_producer_id.map(id)),
            (NEXT_PRODUCER_ID_TAG, self.next_producer_id.map(id)),
            (CLIENT_VERSION_TAG, version),
        ];
        let tagged = tagged.into_iter();
        let tagged = tagged.filter_map(|(tag, bytes)| Some((tag, bytes?)));
        value.tagged_fields(&tagged.collect::<Vec<_>>())?;
        Ok(value.finish())
    }

    fn decode(bytes: &[u8]) -> Result<Self, TransactionRecordError> {
        let mut reader = Reader::new(bytes);
        let found = reader.int16("version")?;
        if !(0..=NEWEST_VERSION).contains(&found) {
            return Err(TransactionRecordError::ValueVersion { found });
        }
        reader.set_flexible(found == NEWEST_VERSION);
        let producer_id = reader.non_negative64("ProducerId")?;
        let producer_epoch = read_epoch(&mut reader)?;
        let timeout_ms = reader.int32("TransactionTimeoutMs")?;
        let found = reader.int8("TransactionStatus")?;
        let state =
            TransactionState::from_id(found).ok_or(TransactionRecordError::State { found })?;
        let topics =
            reader.nullable_array("TransactionPartitions", SMALLEST_TOPIC_BYTES, read_topic)?;
        let updated = Timestamp::new(reader.int64("TransactionLastUpdateTimestampMs")?);
        let started = Timestamp::new(reader.int64("TransactionStartTimestampMs")?);
        let mut value = Self {
            producer_id,
            producer_epoch,
            previous_producer_id: None,
            next_producer_id: None,
            timeout_ms,
            state,
            topics: topics.unwrap_or_default(),
            updated,
            started: (started != Timestamp::NONE).then_some(started),
            client_version: 0,
        };
        reader.tagged_fields(|tag, field| value.read_tagged(tag, field))?;
        reader.finish("value")?;
        Ok(value)
    }

    /// False for a tag that is not known.
    fn read_tagged(&mut self, tag: u32, field: &mut Reader<'_>) -> Result<bool, ReadError> {
        let mut id = |name| field.int64(name).map(ProducerId::from_sentinel);
        match tag {
            PREVIOUS_PRODUCER_ID_TAG => self.previous_producer_id = id("PreviousProducerId")?,
            NEXT_PRODUCER_ID_TAG => self.next_producer_id = id("NextProducerId")?,
            CLIENT_VERSION_TAG => self.client_version = field.int16("ClientTransactionVersion")?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

fn read_key(bytes: &[u8]) -> Result<Option<String>, ReadError> {
    let mut key = Reader::new(bytes);
    if key.int16("type")? != RECORD_TYPE {
        return Ok(None);
    }
    let transactional_id = key.string("TransactionalId")?;
    key.finish("key")?;
    Ok(Some(transactional_id))
}

fn read_epoch(value: &mut Reader<'_>) -> Result<ProducerEpoch, ReadError> {
    let position = value.position();
    let found = value.int16("ProducerEpoch")?;
    ProducerEpoch::from_sentinel(found).ok_or_else(|| {
        let found = found.into();
        Reader::error_at(position, "ProducerEpoch", ReadProblem::Negative { found })
    })
}

fn read_topic(value: &mut Reader<'_>) -> Result<TransactionTopic, ReadError> {
    let name = value.string("Topic")?;
    let partitions = value.array("PartitionIds", size_of::<i32>(), |value| {
        value.non_negative32("PartitionIds")
    })?;
    value.skip_tagged_fields()?;
    Ok(TransactionTopic { name, partitions })
}
