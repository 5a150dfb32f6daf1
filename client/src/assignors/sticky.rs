//! The sticky assignors: keep owned partitions, assign the rest, then balance.

use std::collections::{BTreeMap, BTreeSet};

use corelog_collections::{DynSort, InsertAll};

use super::{PartitionCounts, Shares, Subscriber, partitions};
use crate::record::TopicPartition;

/// Balances the assignment as far as subscriptions allow, with minimal movement. A member with at
/// least two more partitions than another owns none that the other could take.
pub fn sticky(topics: &PartitionCounts, members: &[Subscriber]) -> Shares {
    StickyAssignment::new(topics, members).compute()
}

/// Like [`sticky`], but withholds any partition that another member still owns. The owner revokes
/// it and rejoins, and the next rebalance assigns it. Members keep consuming partitions that do not
/// move.
pub fn cooperative_sticky(topics: &PartitionCounts, members: &[Subscriber]) -> Shares {
    let mut shares = sticky(topics, members);
    let mut owners: BTreeMap<&TopicPartition, BTreeSet<&str>> = BTreeMap::new();
    for member in members {
        for partition in &member.owned {
            owners
                .entry(partition)
                .or_default()
                .insert(&member.member_id);
        }
    }
    for (member_id, share) in &mut shares {
        share.retain(|partition| {
            let mut others = owners.get(partition).into_iter().flatten();
            others.all(|owner| owner == member_id)
        });
    }
    shares
}

/// An assignment under construction. Members are identified by their index in `members`.
struct StickyAssignment<'a> {
    members: Vec<&'a Subscriber>,
    /// The partition count and subscribers of each subscribed topic.
    topics: BTreeMap<&'a str, (i32, Vec<usize>)>,
    shares: Vec<Vec<TopicPartition>>,
}

impl<'a> StickyAssignment<'a> {
    fn new(topics: &'a PartitionCounts, members: &'a [Subscriber]) -> Self {
        let mut members: Vec<&Subscriber> = members.iter().collect();
        members.dyn_sort_by_key(|member| &member.member_id);
        let mut subscribed: BTreeMap<&str, (i32, Vec<usize>)> = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            let wanted: BTreeSet<&str> = member.topics.iter().map(String::as_str).insert_all();
            for topic in wanted {
                if let Some((topic, &count)) = topics.get_key_value(topic) {
                    let entry = subscribed.entry(topic).or_insert((count, Vec::new()));
                    entry.1.push(index);
                }
            }
        }
        Self {
            shares: vec![Vec::new(); members.len()],
            members,
            topics: subscribed,
        }
    }

    fn compute(mut self) -> Shares {
        let kept = self.keep_owned();
        self.fill(&kept);
        while self.balance() {}
        let ids = self.members.iter().map(|member| member.member_id.clone());
        ids.zip(self.shares).insert_all()
    }

    /// Keeps each member's owned partitions if it still subscribes to them. Of conflicting claims
    /// the later generation wins; claims from the same generation are all discarded.
    fn keep_owned(&mut self) -> BTreeSet<TopicPartition> {
        let mut claims: BTreeMap<&TopicPartition, (Option<i32>, BTreeSet<usize>)> = BTreeMap::new();
        for (index, member) in self.members.iter().enumerate() {
            for partition in member.owned.iter().filter(|owned| self.exists(owned)) {
                let claim = claims.entry(partition).or_default();
                if claim.1.is_empty() || member.generation > claim.0 {
                    *claim = (member.generation, std::iter::once(index).insert_all());
                } else if member.generation == claim.0 {
                    claim.1.insert(index);
                }
            }
        }
        let mut kept = BTreeSet::new();
        for (partition, (_, owners)) in claims {
            let mut owners = owners.into_iter();
            if let (Some(owner), None) = (owners.next(), owners.next())
                && self.members[owner].subscribes(&partition.topic)
            {
                self.shares[owner].push(partition.clone());
                kept.insert(partition.clone());
            }
        }
        kept
    }

    fn exists(&self, partition: &TopicPartition) -> bool {
        let topic = self.topics.get(&*partition.topic);
        topic.is_some_and(|(count, _)| partition.partition.get() < *count)
    }

    /// Assigns each unowned partition to the least loaded subscriber. Topics with the fewest
    /// subscribers go first, since they are the most constrained.
    fn fill(&mut self, kept: &BTreeSet<TopicPartition>) {
        let mut topics: Vec<_> = self.topics.iter().collect();
        topics.dyn_sort_by_key(|(name, (_, subscribers))| (subscribers.len(), **name));
        for (name, (count, subscribers)) in topics {
            for partition in partitions(name, *count) {
                if kept.contains(&partition) {
                    continue;
                }
                let least = subscribers
                    .iter()
                    .min_by_key(|index| self.shares[**index].len());
                if let Some(&least) = least {
                    self.shares[least].push(partition);
                }
            }
        }
    }

    /// Makes one balancing pass, most loaded member first, moving partitions to subscribers that
    /// have at least two fewer. Returns whether any moved. Every move reduces the imbalance, so
    /// repeated passes terminate.
    fn balance(&mut self) -> bool {
        let mut moved = false;
        let mut givers: Vec<usize> = (0..self.members.len()).collect();
        givers.dyn_sort_by_key(|index| std::cmp::Reverse(self.shares[*index].len()));
        for giver in givers {
            while let Some((position, taker)) = self.find_move(giver) {
                let partition = self.shares[giver].remove(position);
                self.shares[taker].push(partition);
                moved = true;
            }
        }
        moved
    }

    /// Returns the index of a partition that `giver` should release, and the least loaded member
    /// that can take it. Prefers later partitions.
    fn find_move(&self, giver: usize) -> Option<(usize, usize)> {
        let share = &self.shares[giver];
        let mut best: Option<(usize, usize)> = None;
        let mut seen = BTreeSet::new();
        for (position, partition) in share.iter().enumerate().rev() {
            if !seen.insert(&*partition.topic) {
                continue;
            }
            let Some((_, subscribers)) = self.topics.get(&*partition.topic) else {
                continue;
            };
            let length = |index: usize| self.shares[index].len();
            let least_loaded = subscribers
                .iter()
                .copied()
                .min_by_key(|index| length(*index));
            if let Some(taker) = least_loaded
                && length(taker) + 2 <= share.len()
                && best.is_none_or(|(_, other)| length(taker) < length(other))
            {
                best = Some((position, taker));
            }
        }
        best
    }
}
