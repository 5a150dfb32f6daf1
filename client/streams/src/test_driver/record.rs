//! The records that a test pipes and reads.

use bytes::Bytes;
use corelog_client::{ProducerRecord, RecordHeader};
use corelog_protocol::record::{BatchBuilder, DecodedBatch};
use corelog_protocol::{Compression, Offset, Timestamp};

use crate::codec::{borrowed_header, decode_key, decode_value, owned_header};
use crate::{BoxError, Decode, DecodeContext, Encode, EncodeContext, Key};

/// A record on its way into or out of a [`TestDriver`](crate::TestDriver).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TestRecord<K, V> {
    /// The key.
    pub key: K,
    /// The value.
    pub value: V,
    /// Milliseconds since 1970-01-01 UTC.
    pub time: i64,
    /// The headers.
    pub headers: Vec<RecordHeader>,
}

impl<K, V> TestRecord<K, V> {
    /// A record without headers.
    pub fn new(key: K, value: V, time: i64) -> Self {
        Self {
            key,
            value,
            time,
            headers: Vec::new(),
        }
    }
}

pub(super) type RawRecord = TestRecord<Option<Vec<u8>>, Option<Vec<u8>>>;

impl RawRecord {
    pub(super) fn encode<K: Key, V>(
        topic: &str,
        record: TestRecord<K, V>,
        codec: &impl Encode<V>,
    ) -> Result<Self, BoxError> {
        let mut raw = Self::new(None, None, record.time);
        let headers = Vec::from_iter(record.headers.iter().map(borrowed_header));
        let mut context = EncodeContext::new(topic, &headers);
        if !record.key.is_null() {
            record.key.encode(raw.key.insert(Vec::new()))?;
        }
        if !codec.is_null(&record.value) {
            codec.encode_record(&record.value, &mut context, raw.value.insert(Vec::new()))?;
        }
        raw.headers = context.headers().map(owned_header).collect();
        Ok(raw)
    }

    pub(super) fn decode<K: Key, V: 'static>(
        &self,
        topic: &str,
        codec: &impl Decode<V>,
    ) -> Result<TestRecord<K, V>, BoxError> {
        // A codec gets the headers as they are in a batch.
        let batch = batch_of(std::slice::from_ref(self), Offset::ZERO)?;
        let batch = DecodedBatch::decode_verified(&batch, usize::MAX)?;
        let record = batch
            .borrowed_records()
            .next()
            .ok_or("the batch is empty")??;
        let headers = record.headers;
        Ok(TestRecord {
            key: decode_key(self.key.as_deref())?,
            value: decode_value(codec, record.value, &DecodeContext { topic, headers })?,
            time: self.time,
            headers: self.headers.clone(),
        })
    }

    pub(super) fn copy_of(record: &ProducerRecord<'_>) -> Self {
        Self {
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            time: record.timestamp.unwrap_or(Timestamp::NONE).get(),
            headers: record.headers.iter().copied().map(owned_header).collect(),
        }
    }
}

/// The batch that a broker would return for these records.
pub(super) fn batch_of(records: &[RawRecord], base_offset: Offset) -> Result<Bytes, BoxError> {
    let mut builder = BatchBuilder::new(Compression::None, 0);
    for record in records {
        let headers: Vec<_> = record.headers.iter().map(borrowed_header).collect();
        builder.append(
            Timestamp::new(record.time),
            record.key.as_deref(),
            record.value.as_deref(),
            &headers,
        )?;
    }
    let mut batch = builder.finish(None).to_vec();
    corelog_protocol::record::patch_base_offset(
        &mut batch,
        base_offset,
        corelog_protocol::LeaderEpoch::ZERO,
    );
    Ok(batch.into())
}
