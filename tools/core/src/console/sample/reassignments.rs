//! The progress of reassignments from sample to sample.

use std::collections::BTreeMap;

use corelog_client::{Replicas, TopicPartition};
use serde::Serialize;

use crate::replicas::{Partition, ids, partitions};

pub type Reassignments = BTreeMap<TopicPartition, Reassignment>;

#[derive(Default, Serialize)]
pub struct Reassignment {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    adding: Vec<i32>,
    total_bytes: u64,
    left_bytes: u64,
    /// At the mean speed since `first_seen`.
    left_ms: Option<u64>,
    /// When `left_bytes` last fell.
    pub progressed_at: i64,
    /// The time, and `left_bytes` then.
    #[serde(skip)]
    first_seen: (i64, u64),
}

pub(super) fn of(replicas: &Replicas, previous: Option<&Reassignments>, at: i64) -> Reassignments {
    let moving = partitions(replicas).filter(|it| it.is_moving());
    Reassignments::from_iter(moving.map(|partition| {
        let name = TopicPartition::new(partition.topic, partition.state.index);
        let mut reassignment = Reassignment::new(partition, at);
        if let Some(before) = previous.and_then(|it| it.get(&name))
            && before.to == reassignment.to
        {
            reassignment.compare(before, at);
        }
        (name, reassignment)
    }))
}

impl Reassignment {
    fn new(partition: Partition<'_>, at: i64) -> Self {
        let (adding, left_bytes) = (&partition.state.adding, partition.bytes_left());
        Self {
            topic: partition.topic.to_owned(),
            partition: partition.state.index.get(),
            from: ids(&partition.origin()),
            to: ids(&partition.target()),
            adding: ids(adding),
            total_bytes: partition.size_bytes() * adding.len() as u64,
            left_bytes,
            left_ms: None,
            progressed_at: at,
            first_seen: (at, left_bytes),
        }
    }

    fn compare(&mut self, before: &Self, at: i64) {
        self.first_seen = before.first_seen;
        if self.left_bytes >= before.left_bytes {
            self.progressed_at = before.progressed_at;
        }
        self.left_ms = super::trend::ms_to_zero(self.first_seen, (at, self.left_bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fewer_bytes_left_are_progress() {
        let seen = |at, left_bytes| Reassignment {
            left_bytes,
            progressed_at: at,
            first_seen: (at, left_bytes),
            ..Reassignment::default()
        };
        let (mut second, mut third) = (seen(10, 75), seen(20, 100));
        second.compare(&seen(0, 100), 10);
        assert_eq!((second.progressed_at, second.left_ms), (10, Some(30)));
        third.compare(&second, 20);
        assert_eq!((third.progressed_at, third.left_ms), (10, None));
    }
}
