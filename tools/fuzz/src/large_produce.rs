//! The scanner of a Kafka produce that is still arriving must find the records that the decoder finds.

#[path = "../../../broker/crates/listener/src/kafka/produce_scanner.rs"]
mod produce_scanner;

use std::ops::RangeInclusive;

use corelog_protocol::TopicId;
use corelog_protocol::kafka::messages::ProduceRequest;
use corelog_protocol::kafka::{KafkaMessage, RequestHeader};
use produce_scanner::ProduceScanner;

pub fn check(input: &[u8]) {
    let Some(mut scanner) = ProduceScanner::new(input) else {
        return;
    };
    let (mut rest, mut scanned) = (input.to_vec(), Vec::new());
    while let Some(field) = scanner.next_large_field(&rest) {
        let end = field.batches_start + field.length;
        let Some(records) = rest.get(field.batches_start..end) else {
            return assert_eq!(decode(input), None);
        };
        let topic_id = scanner.topic_id(&MetadataImage).unwrap_or_default();
        scanned.push((topic_id, field.partition.get(), records.to_vec()));
        rest = [&rest[..field.start], scanner.empty_field(), &rest[end..]].concat();
    }
    if let Some(mut partitions) = decode(&rest) {
        partitions.splice(..scanned.len(), scanned);
        assert_eq!(decode(input), Some(partitions));
    }
}

fn decode(request: &[u8]) -> Option<Vec<(TopicId, i32, Vec<u8>)>> {
    let (header, body) = RequestHeader::decode(request).ok()?;
    let mut partitions = Vec::new();
    for topic in ProduceRequest::decode(body, header.api_version)
        .ok()?
        .topic_data
    {
        for it in topic.partition_data {
            partitions.push((
                topic.topic_id,
                it.index,
                it.records.unwrap_or_default().to_vec(),
            ));
        }
    }
    Some(partitions)
}

// The scanner's imports. Here even a few bytes count as large, and no topic exists.

mod produce {
    pub const FIRST_WITH_IDS: i16 = 13;
}

pub struct AppendReservation;

impl AppendReservation {
    const LENGTHS: RangeInclusive<usize> = 2..=1 << 20;
}

pub struct MetadataImage;

struct Topic {
    id: TopicId,
}

impl MetadataImage {
    fn topic(&self, _: &str) -> Option<Topic> {
        None
    }
}
