//! Finds the large `records` fields of a Produce request that is still arriving.
//!
//! Kafka's protocol puts each partition's index and length directly before its records, so they are
//! found one at a time. The scanner reports no errors: it stops, and decoding finds them later.

use corelog_log::AppendReservation;
use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::{KafkaApi, Reader, RequestHeader};
use corelog_protocol::{PartitionIndex, TopicId};

use super::produce::FIRST_WITH_IDS;

pub(super) struct ProduceScanner {
    version: i16,
    /// Where in the request the next scan starts.
    position: usize,
    topics_left: usize,
    partitions_left: usize,
    /// The topic of the last field found.
    topic: Option<Topic>,
}

enum Topic {
    Name(String),
    Id(TopicId),
}

/// One partition's `records` field.
pub(super) struct RecordsField {
    pub(super) partition: PartitionIndex,
    /// The position of the length prefix in the request.
    pub(super) start: usize,
    /// The position of the first batch.
    pub(super) batches_start: usize,
    pub(super) length: usize,
}

impl ProduceScanner {
    /// `None` unless `request` is the start of a produce in a supported version.
    pub(super) fn new(request: &[u8]) -> Option<Self> {
        let (header, body) = RequestHeader::decode(request).ok()?;
        let (api, version) = (KafkaApi::Produce, header.api_version);
        if header.api_key != api.key() || !api.versions().contains(&version) {
            return None;
        }
        let mut reader = Reader::new(body);
        reader.set_flexible(api.is_flexible(version));
        reader.nullable_text("transactional_id").ok()?;
        reader.int16("acks").ok()?;
        reader.int32("timeout_ms").ok()?;
        let topics_left = read_length(&mut reader)?;
        Some(Self {
            version,
            position: request.len() - body.len() + reader.position(),
            topics_left,
            partitions_left: 0,
            topic: None,
        })
    }

    /// The next partition's field, if its length suits an append reservation. Before calling again,
    /// replace the field in `request` with [`Self::empty_field`]. `None` ends the scan.
    pub(super) fn next_large_field(&mut self, request: &[u8]) -> Option<RecordsField> {
        let mut reader = Reader::new(request.get(self.position..)?);
        reader.set_flexible(KafkaApi::Produce.is_flexible(self.version));
        if self.topic.is_some() {
            // The end of the previous partition, and perhaps of its topic.
            reader.skip_tagged_fields().ok()?;
            if self.partitions_left == 0 {
                reader.skip_tagged_fields().ok()?;
            }
        }
        if self.partitions_left == 0 {
            self.topics_left = self.topics_left.checked_sub(1)?;
            self.topic = Some(match self.version {
                FIRST_WITH_IDS.. => Topic::Id(reader.uuid("topic_id").ok()?),
                _ => Topic::Name(reader.string("name").ok()?),
            });
            self.partitions_left = read_length(&mut reader)?;
        }
        self.partitions_left = self.partitions_left.checked_sub(1)?;
        let partition = reader.non_negative32("index").ok()?;
        let start = self.position + reader.position();
        let length =
            read_length(&mut reader).filter(|it| AppendReservation::LENGTHS.contains(it))?;
        let batches_start = self.position + reader.position();
        self.position = start + self.empty_field().len();
        Some(RecordsField {
            partition,
            start,
            batches_start,
            length,
        })
    }

    /// The topic of the last field found; `None` if its name is unknown.
    pub(super) fn topic_id(&self, image: &MetadataImage) -> Option<TopicId> {
        match self.topic.as_ref()? {
            Topic::Name(name) => image.topic(name.as_str()).map(|topic| topic.id),
            Topic::Id(id) => Some(*id),
        }
    }

    /// The encoding of a `records` field without batches.
    pub(super) fn empty_field(&self) -> &'static [u8] {
        match KafkaApi::Produce.is_flexible(self.version) {
            true => &[1],
            false => &[0; 4],
        }
    }
}

/// The length prefix of an array or of bytes; `None` if it is null or malformed.
fn read_length(reader: &mut Reader<'_>) -> Option<usize> {
    match reader.is_flexible() {
        true => (reader.unsigned_varint("length").ok()? as usize).checked_sub(1),
        false => reader.non_negative32("length").ok(),
    }
}
