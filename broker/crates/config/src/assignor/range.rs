//! The range assignor.
//!
//! Each topic is assigned independently by the same rule. Topics with the same subscribers,
//! partition count and previous target are therefore co-partitioned, which joins rely on.

use std::collections::BTreeMap;

use corelog_protocol::TopicId;

use super::fair_share::{Distribution, share};
use super::{Partitions, Subscriber, partitions_of, within};

pub(super) fn assign(
    subscribers: &[Subscriber],
    partitions: &BTreeMap<TopicId, i32>,
) -> Vec<Partitions> {
    let mut assigned = vec![Partitions::new(); subscribers.len()];
    for (&topic_id, &count) in partitions {
        let (members, held): (Vec<usize>, Vec<Partitions>) = subscribers
            .iter()
            .enumerate()
            .filter(|(_, subscriber)| subscriber.topics.contains(&topic_id))
            .map(|(member, subscriber)| (member, within(&subscriber.target, topic_id).collect()))
            .unzip();
        let shares = share(
            partitions_of(topic_id, count).collect(),
            &held,
            Distribution::InRanges,
        );
        for (member, share) in members.into_iter().zip(shares) {
            assigned[member].extend(share);
        }
    }
    assigned
}
