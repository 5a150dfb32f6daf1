//! Server-side assignors, which compute the target assignment.
//!
//! They are pure functions of the subscriptions and the previous target. Using the previous target
//! instead of the current assignment keeps it stable while members are still reconciling.

mod fair_share;
mod mixed;
mod partitions;
mod range;
mod uniform;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use corelog_protocol::{PartitionIndex, TopicId};

use super::Assignor;
pub use partitions::{Partitions, TopicPartition};

/// What an assignor knows about a member.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Subscriber {
    /// The subscribed topics that exist.
    pub topics: BTreeSet<TopicId>,
    /// The member's previous target assignment.
    pub target: Partitions,
}

impl Assignor {
    /// Assigns every partition of each subscribed topic to one of its subscribers. `partitions`
    /// holds each topic's partition count. The result is in the order of `subscribers`.
    pub fn assign(
        self,
        subscribers: &[Subscriber],
        partitions: &BTreeMap<TopicId, i32>,
    ) -> Vec<Partitions> {
        match self {
            Self::Uniform => uniform::assign(subscribers, partitions),
            Self::Range => range::assign(subscribers, partitions),
        }
    }
}

fn partitions_of(topic_id: TopicId, count: i32) -> impl Iterator<Item = TopicPartition> {
    (0..count).map(move |index| TopicPartition {
        topic_id,
        partition: PartitionIndex::new(index),
    })
}

/// The part of `partitions` that belongs to one topic.
fn within(partitions: &Partitions, topic_id: TopicId) -> impl Iterator<Item = TopicPartition> {
    let at = |partition| TopicPartition {
        topic_id,
        partition,
    };
    partitions
        .range(at(PartitionIndex::ZERO)..=at(PartitionIndex::MAX))
        .copied()
}
