//! Records on their way out of a task: results and dead letters.

use corelog_client::ProducerRecord;
use corelog_protocol::record::Header;
use corelog_protocol::{PartitionIndex, Timestamp};
use smallvec::SmallVec;

use super::{Context, Flow};
use crate::{BoxError, Encode, EncodeContext, Key, TaskError, TaskErrorKind};

/// A decoder's message may quote its input, and the dead letter must still fit into a batch.
const MAX_MESSAGE_CHARS: usize = 1024;

impl Context<'_> {
    /// Writes a record to the partition of its key. `None` is a tombstone.
    pub(crate) fn write<V>(
        &mut self,
        topic: usize,
        key: &impl Key,
        value: Option<&V>,
        codec: &(impl Encode<V> + ?Sized),
        time: i64,
    ) -> Flow {
        let value = value.filter(|value| !codec.is_null(value));
        let encode = value.map(|value| {
            move |record: &mut EncodeContext<'_>, out: &mut Vec<u8>| {
                codec.encode_record(value, record, out)
            }
        });
        self.write_with(topic, None, key, encode, time)
    }

    pub(crate) fn write_with(
        &mut self,
        topic: usize,
        partition: Option<PartitionIndex>,
        key: &impl Key,
        encode_value: Option<
            impl FnOnce(&mut EncodeContext<'_>, &mut Vec<u8>) -> Result<(), BoxError>,
        >,
        time: i64,
    ) -> Flow {
        let inherited: SmallVec<_, 8> = self.headers().collect();
        let (has_key, has_value) = (!key.is_null(), encode_value.is_some());
        let buffer = &mut self.environment.buffer;
        buffer.clear();
        if has_key && let Err(cause) = key.encode(buffer) {
            return self.reject_result(topic, cause);
        }
        let key_length = buffer.len();
        let mut context = EncodeContext::new(&self.environment.topics[topic], &inherited);
        if let Some(Err(cause)) = encode_value.map(|encode| encode(&mut context, buffer)) {
            return self.reject_result(topic, cause);
        }
        let changed = (context.has_changed_headers()).then(|| Vec::from_iter(context.headers()));
        let (key, value) = buffer.split_at(key_length);
        let record = ProducerRecord {
            topic: &self.environment.topics[topic],
            partition,
            key: has_key.then_some(key),
            value: has_value.then_some(value),
            headers: changed.as_deref().unwrap_or(&inherited),
            timestamp: Some(Timestamp::new(time)),
        };
        let (bytes, limit) = (
            batch_bytes(&record),
            self.environment.settings.max_record_bytes,
        );
        if bytes > limit {
            let cause = format!("it needs {bytes} bytes, and max.request.size is {limit}");
            return self.reject_result(topic, cause.into());
        }
        self.output.send(&record);
        self.environment.has_worked = true;
        Ok(())
    }

    #[cold]
    fn reject_result(&mut self, topic: usize, cause: BoxError) -> Flow {
        if self.environment.topology.topics()[topic].carries_changes {
            self.reject_internal(TaskErrorKind::Encode, cause)
        } else {
            self.reject(TaskErrorKind::Encode, cause)
        }
    }

    /// Writes the input record once, with the headers of KIP-1034, except the stack trace.
    pub(super) fn write_dead_letter(&mut self, topic: &str, error: &TaskError) {
        if let Some(input) = self.environment.position
            && self.environment.last_dead_letter.replace(input) == Some(input)
        {
            return;
        }
        let message = error.summary().chars().take(MAX_MESSAGE_CHARS).collect();
        let mut added = vec![
            ("__streams.errors.exception", format!("{:?}", error.kind())),
            ("__streams.errors.message", message),
        ];
        if let Some(position) = error.position() {
            added.extend([
                ("__streams.errors.topic", position.topic.to_string()),
                ("__streams.errors.partition", position.partition.to_string()),
                ("__streams.errors.offset", position.offset.to_string()),
            ]);
        }
        let mut headers: Vec<_> = self
            .input
            .iter()
            .flat_map(|record| record.headers)
            .collect();
        headers.extend(added.iter().map(|(key, value)| Header {
            key,
            value: Some(value.as_bytes()),
        }));
        let mut record = ProducerRecord {
            topic,
            partition: None,
            key: self.input.and_then(|record| record.key),
            value: self.input.and_then(|record| record.value),
            headers: &headers,
            // The input's own time may be what is wrong with it.
            timestamp: Some(Timestamp::new(self.now)),
        };
        if batch_bytes(&record) > self.environment.settings.max_record_bytes {
            (record.key, record.value) = (None, None);
            record.headers = &headers[headers.len() - added.len()..];
        }
        self.output.send(&record);
        self.environment.has_worked = true;
    }
}

/// At least the size of a batch with only this record. The producer would refuse a large one too,
/// but only at the commit, when nobody knows its operator and input any more.
#[inline]
fn batch_bytes(record: &ProducerRecord<'_>) -> usize {
    const BATCH_OVERHEAD: usize = 128;
    const HEADER_OVERHEAD: usize = 10;
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let header_bytes =
        |header: &Header<'_>| HEADER_OVERHEAD + header.key.len() + length(header.value);
    let headers: usize = record.headers.iter().map(header_bytes).sum();
    BATCH_OVERHEAD + length(record.key) + length(record.value) + headers
}
