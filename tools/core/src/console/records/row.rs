//! A record as the page gets it: a truncated copy, which does not keep its batch in memory.

use std::sync::Arc;

use bytes::Bytes;
use corelog_client::{ConsumerRecord, Offset, Record, RecordHeader, TopicPartition};
use corelog_protocol::record::BatchView;
use serde::{Serialize, Serializer};

use super::outcome::Outcome;
use crate::json_record::OutputRecord;

/// What each header counts beside its bytes, so that the number of empty ones is bounded too.
const HEADER_OVERHEAD: usize = 64;

/// The fields of `corelog consume --format json`, and the sizes before truncation.
#[derive(Serialize)]
pub(super) struct RecordRow {
    #[serde(flatten, serialize_with = "with_offset_as_text")]
    record: ConsumerRecord,
    key_bytes: Option<usize>,
    value_bytes: Option<usize>,
    header_count: usize,
    truncated: bool,
    /// `None` if it was written outside a transaction.
    pub(super) transaction: Option<Outcome>,
}

impl RecordRow {
    /// Keeps `max_bytes` each of the key, the value and the headers.
    pub(super) fn new(
        partition: &TopicPartition,
        batch: &BatchView<'_>,
        record: &Record<'_>,
        max_bytes: usize,
    ) -> Self {
        let mut truncated = false;
        let mut copy = |bytes: &[u8], max_bytes: usize| {
            truncated |= bytes.len() > max_bytes;
            Bytes::copy_from_slice(prefix(bytes, max_bytes))
        };
        let key = record.key.map(|it| copy(it, max_bytes));
        let value = record.value.map(|it| copy(it, max_bytes));
        let (mut headers, mut left) = (Vec::new(), max_bytes);
        for header in record.headers {
            let Some(for_value) = left.checked_sub(HEADER_OVERHEAD + header.key.len()) else {
                break;
            };
            let value = header.value.map(|it| copy(it, for_value));
            left = for_value - length(&value);
            let key = header.key.to_owned();
            headers.push(RecordHeader { key, value });
        }
        Self {
            key_bytes: record.key.map(<[u8]>::len),
            value_bytes: record.value.map(<[u8]>::len),
            header_count: record.headers.len(),
            truncated: truncated || headers.len() < record.headers.len(),
            transaction: batch.is_transactional().then_some(Outcome::Unknown),
            record: ConsumerRecord {
                topic: Arc::clone(&partition.topic),
                partition: partition.partition,
                offset: record.offset,
                timestamp: record.timestamp,
                leader_epoch: None,
                key,
                value,
                headers,
            },
        }
    }

    pub(super) fn offset(&self) -> Offset {
        self.record.offset
    }

    /// Roughly the heap memory that it holds.
    pub(super) fn bytes(&self) -> usize {
        let headers = self.record.headers.iter();
        let headers = headers.map(|it| HEADER_OVERHEAD + it.key.len() + length(&it.value));
        length(&self.record.key) + length(&self.record.value) + headers.sum::<usize>()
    }
}

fn length(bytes: &Option<Bytes>) -> usize {
    bytes.as_ref().map_or(0, Bytes::len)
}

/// Does not split a character, which would make text look like binary data.
fn prefix(bytes: &[u8], max_bytes: usize) -> &[u8] {
    if bytes.len() <= max_bytes {
        return bytes;
    }
    match std::str::from_utf8(&bytes[..max_bytes]) {
        Err(error) if error.error_len().is_none() => &bytes[..error.valid_up_to()],
        _ => &bytes[..max_bytes],
    }
}

/// JavaScript rounds numbers beyond 2^53.
fn with_offset_as_text<S: Serializer>(record: &ConsumerRecord, out: S) -> Result<S::Ok, S::Error> {
    let mut json = serde_json::json!(OutputRecord::from(record));
    json["offset"] = record.offset.to_string().into();
    json.serialize(out)
}
