//! Encodes dead letters as one record batch, with the headers of KIP-1191.

use std::sync::Arc;

use bytes::Bytes;
use corelog_coordinator::share::{DeadLetterCause, DeadLetters};
use corelog_protocol::record::{BatchBuilder, Header, Record, split_batches};
use corelog_protocol::{Compression, ErrorCode, Offset, Timestamp};
use corelog_replica::partition::FetchedData;
use corelog_runtime::unix_millis;
use corelog_types::ApiError;

use crate::coordination::coordinator_log::contiguous;
use crate::share::leader::SharePartitionLeader;
use crate::share::metrics::Warning;

/// Only a batch of a single dead letter is larger.
pub(super) const FULL_BYTES: usize = 256 << 10;

pub(super) struct DeadLetterBatch<'a> {
    source: &'a SharePartitionLeader,
    topic: Arc<str>,
    builder: BatchBuilder,
    max_bytes: usize,
    /// Those that end after `end`. Empty once the batch is full.
    letters: &'a [DeadLetters],
    /// The dead letters below this offset are in the batch.
    end: Offset,
}

impl<'a> DeadLetterBatch<'a> {
    /// Takes at least one of `letters`, and returns the offset after the last that it took. A dead
    /// letter has a key and a value if `originals` has its record.
    pub(super) fn build(
        source: &'a SharePartitionLeader,
        letters: &'a [DeadLetters],
        originals: FetchedData,
        max_bytes: usize,
    ) -> (Bytes, Offset) {
        let image = source.router.image();
        let topic = image.topic_by_id(source.id.topic_id);
        let mut batch = Self {
            source,
            topic: topic.map(|it| Arc::clone(&it.name)).unwrap_or_default(),
            builder: BatchBuilder::new(Compression::None, 0),
            max_bytes,
            letters,
            end: Offset::ZERO,
        };
        batch.add_copies(&contiguous(&originals));
        while let Some(offset) = batch.next_offset() {
            batch.add(offset, None);
        }
        (batch.builder.finish(None), batch.end)
    }

    fn next_offset(&self) -> Option<Offset> {
        Some(self.letters.first()?.offsets.start.max(self.end))
    }

    fn add_copies(&mut self, originals: &[u8]) {
        // A shard has one such buffer at a time, within the memory account's part `decoders`.
        let max_decompressed = self.source.groups().memory.limit();
        let mut decompressed = Vec::new();
        for batch in split_batches(originals).map_while(Result::ok) {
            if self.next_offset().is_none_or(|it| batch.last_offset() < it) {
                continue;
            }
            let records = match batch.records(&mut decompressed, max_decompressed) {
                Ok(records) => records,
                Err(error) => {
                    self.warn(format!("its batch cannot be decompressed: {error}"));
                    continue;
                }
            };
            for record in records.map_while(Result::ok) {
                while let Some(offset) = self.next_offset().filter(|it| *it <= record.offset) {
                    self.add(offset, (offset == record.offset).then_some(&record));
                }
            }
        }
    }

    fn add(&mut self, offset: Offset, original: Option<&Record<'_>>) {
        let letter = &self.letters[0];
        let partition = self.source.id.partition.to_string();
        let (position, count) = (offset.to_string(), letter.delivery_count.to_string());
        let message = match letter.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let headers = [
            ("__dlq.errors.topic", &*self.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &position),
            ("__dlq.errors.group", self.source.group.as_str()),
            ("__dlq.errors.delivery.count", &count),
            ("__dlq.errors.message", message),
        ];
        let headers = headers.map(|(key, value)| Header {
            key,
            value: Some(value.as_bytes()),
        });
        let (key, value) = original.map_or((None, None), |it| (it.key, it.value));
        let limit = match (self.builder.is_empty(), original) {
            (true, None) => usize::MAX,
            (true, Some(_)) => self.max_bytes,
            (false, _) => self.max_bytes.min(FULL_BYTES),
        };
        let time = Timestamp::new(unix_millis());
        match self
            .builder
            .append_if(time, key, value, &headers, |size| size <= limit)
        {
            Ok(Some(_)) => {
                self.end = Offset::new(offset.get() + 1);
                self.letters = &self.letters[usize::from(self.end == letter.offsets.end)..];
            }
            _ if self.builder.is_empty() && original.is_some() => {
                self.warn(format!(
                    "the record at offset {offset} does not fit in {limit} bytes, the lower of the \
                     dead-letter topic's `max.message.bytes` and 1/32 of `shard.memory.bytes`"
                ));
                self.add(offset, None);
            }
            _ => self.letters = &[],
        }
    }

    fn warn(&self, cause: String) {
        let error = ApiError::new(ErrorCode::InvalidRecord, cause);
        self.source.warn(Warning::DeadLetterIncomplete, &error);
    }
}
