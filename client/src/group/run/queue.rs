//! The polled records that wait for a handler. Of the records that may start, the one that was
//! polled first comes first, so that the committed offsets keep advancing.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use corelog_protocol::Offset;

use super::concurrency::Order;
use crate::record::{ConsumerRecord, TopicPartition};

/// A hash of what records that are handled in order have in common. A collision only makes records
/// wait without need.
type OrderKey = u64;

pub(super) struct Queue {
    order: Order,
    hasher: RandomState,
    next_number: u64,
    /// The records that may start, by number.
    ready: BTreeMap<u64, Waiting>,
    /// For each key with a record that is ready or being handled, the records behind that one.
    blocked: HashMap<OrderKey, VecDeque<Waiting>>,
    /// For each partition, the highest number that has started.
    started: HashMap<TopicPartition, u64>,
}

struct Waiting {
    number: u64,
    key: Option<OrderKey>,
    record: ConsumerRecord,
}

/// A record that a handler has.
pub(super) struct Started {
    pub(super) partition: TopicPartition,
    pub(super) offset: Offset,
    key: Option<OrderKey>,
}

impl Queue {
    pub(super) fn new(order: Order) -> Self {
        Self {
            order,
            hasher: RandomState::new(),
            next_number: 0,
            ready: BTreeMap::new(),
            blocked: HashMap::new(),
            started: HashMap::new(),
        }
    }

    pub(super) fn push(&mut self, record: ConsumerRecord) {
        let partition = (&record.topic, record.partition);
        let key = match self.order {
            Order::Key => (record.key.as_ref()).map(|key| self.hasher.hash_one((partition, key))),
            Order::Partition => Some(self.hasher.hash_one(partition)),
        };
        let number = self.next_number;
        self.next_number += 1;
        let waiting = Waiting {
            number,
            key,
            record,
        };
        match key.map(|key| self.blocked.entry(key)) {
            Some(Entry::Occupied(mut blocked)) => return blocked.get_mut().push_back(waiting),
            Some(Entry::Vacant(blocked)) => drop(blocked.insert(VecDeque::new())),
            None => {}
        }
        self.ready.insert(number, waiting);
    }

    pub(super) fn pop(&mut self) -> Option<(Started, ConsumerRecord)> {
        let (
            _,
            Waiting {
                number,
                key,
                record,
            },
        ) = self.ready.pop_first()?;
        let partition = partition_of(&record);
        let highest = self.started.entry(partition.clone()).or_insert(number);
        *highest = number.max(*highest);
        let offset = record.offset;
        Some((
            Started {
                partition,
                offset,
                key,
            },
            record,
        ))
    }

    /// Lets the next record of the same key start.
    pub(super) fn finish(&mut self, started: &Started) {
        if let Some(Entry::Occupied(mut blocked)) = started.key.map(|key| self.blocked.entry(key)) {
            match blocked.get_mut().pop_front() {
                Some(next) => drop(self.ready.insert(next.number, next)),
                None => drop(blocked.remove()),
            }
        }
    }

    /// Keeps only the records that a later one of their partition has overtaken. Once those are
    /// finished, the finished records of each partition have no gap.
    pub(super) fn retain_overtaken(&mut self) {
        let started = &self.started;
        let is_overtaken = |it: &Waiting| started.get(&partition_of(&it.record)) > Some(&it.number);
        self.ready.retain(|_, it| is_overtaken(it));
        for blocked in self.blocked.values_mut() {
            blocked.retain(is_overtaken);
        }
    }

    /// Drops the waiting records. No more may be pushed while a handler runs.
    pub(super) fn clear(&mut self) {
        *self = Self::new(self.order);
    }
}

pub(super) fn partition_of(record: &ConsumerRecord) -> TopicPartition {
    TopicPartition::new(Arc::clone(&record.topic), record.partition)
}
