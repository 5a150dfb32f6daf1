//! Takes what tasks send and change. Tasks cannot wait, so a record that the producer does not take
//! at once is kept here, and so is every one after it.

use std::collections::BTreeMap;
use std::ops::Range;

use corelog_client::{Header, PartitionIndex, Producer, ProducerRecord, Timestamp};

use crate::error::StreamsError;
use crate::task::Output;

pub(super) struct Outbox {
    pub(super) producer: Producer,
    waiting: Waiting,
    /// What the task that is being flushed has changed, by store.
    pub(super) changes: BTreeMap<usize, Pairs>,
}

#[derive(Default)]
struct Waiting {
    records: Vec<WaitingRecord>,
    topics: String,
    /// The keys and values of `records`.
    pairs: Pairs,
}

struct WaitingRecord {
    topic: Range<usize>,
    partition: Option<PartitionIndex>,
    timestamp: Option<Timestamp>,
    headers: Vec<(String, Option<Vec<u8>>)>,
}

/// Keys and values in one buffer.
#[derive(Default)]
pub(super) struct Pairs {
    bytes: Vec<u8>,
    lengths: Vec<[Option<usize>; 2]>,
}

impl Outbox {
    pub(super) fn new(producer: Producer) -> Self {
        Self {
            producer,
            waiting: Waiting::default(),
            changes: BTreeMap::new(),
        }
    }

    /// Returns when the producer has taken all records. After an error, none is left either.
    pub(super) async fn drain(&mut self) -> Result<(), StreamsError> {
        let Waiting {
            records,
            topics,
            pairs,
        } = std::mem::take(&mut self.waiting);
        for (waiting, [key, value]) in records.into_iter().zip(pairs.iter()) {
            let headers = waiting.headers.iter().map(|(key, value)| Header {
                key,
                value: value.as_deref(),
            });
            let record = ProducerRecord {
                topic: &topics[waiting.topic],
                partition: waiting.partition,
                key,
                value,
                headers: &Vec::from_iter(headers),
                timestamp: waiting.timestamp,
            };
            let sent = self.producer.send(record).await;
            // The commit fails if the delivery does.
            drop(sent.map_err(|cause| StreamsError::not_sent(record.topic, cause))?);
        }
        Ok(())
    }
}

impl Output for Outbox {
    fn send(&mut self, record: &ProducerRecord<'_>) {
        if self.is_full() || self.producer.try_send(record).is_none() {
            self.waiting.push(record);
        }
    }

    fn is_full(&self) -> bool {
        !self.waiting.records.is_empty()
    }

    fn change(&mut self, store: usize, key: &[u8], value: Option<&[u8]>) {
        self.changes
            .entry(store)
            .or_default()
            .push([Some(key), value]);
    }
}

impl Waiting {
    fn push(&mut self, record: &ProducerRecord<'_>) {
        if !self.topics.ends_with(record.topic) {
            self.topics.push_str(record.topic);
        }
        let headers = record
            .headers
            .iter()
            .map(|it| (it.key.to_owned(), it.value.map(<[u8]>::to_vec)));
        self.pairs.push([record.key, record.value]);
        self.records.push(WaitingRecord {
            topic: self.topics.len() - record.topic.len()..self.topics.len(),
            partition: record.partition,
            timestamp: record.timestamp,
            headers: headers.collect(),
        });
    }
}

impl Pairs {
    fn push(&mut self, pair: [Option<&[u8]>; 2]) {
        self.lengths.push(pair.map(|it| it.map(<[u8]>::len)));
        for bytes in pair.into_iter().flatten() {
            self.bytes.extend_from_slice(bytes);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = [Option<&[u8]>; 2]> {
        let mut rest = self.bytes.as_slice();
        self.lengths
            .iter()
            .map(move |pair| pair.map(|length| rest.split_off(..length?)))
    }
}
