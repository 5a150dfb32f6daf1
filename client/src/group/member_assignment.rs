//! A group member's target, owned and lost partitions.
//!
//! The coordinator sends the *target* assignment. `poll` reconciles the *owned* partitions with it:
//! it revokes those outside the target, and adds new ones once their start offsets are known.
//! Partitions owned when the member is fenced are *lost*, until the listener has been notified.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_protocol::native::TopicPartitions;
use corelog_protocol::{Offset, PartitionIndex, TopicId};

use super::CommittedOffset;
use crate::record::TopicPartition;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct TopicIdPartition {
    pub(super) topic_id: TopicId,
    pub(super) partition: PartitionIndex,
}

/// A partition that this member has or had, with its topic's name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct OwnedPartition {
    pub(super) id: TopicIdPartition,
    pub(super) name: TopicPartition,
    /// Distinguishes successive assignments of the same partition.
    pub(super) round: u64,
}

#[derive(Clone, Debug)]
struct Ownership {
    topic: Arc<str>,
    round: u64,
}

/// The topic name and committed offset of a newly assigned partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StartOffset {
    pub(super) topic: Arc<str>,
    pub(super) committed: Option<CommittedOffset>,
}

/// A partition of the target that is not owned yet.
#[derive(Debug)]
struct Incoming {
    /// Distinguishes this assignment from an earlier, revoked one.
    round: u64,
    start: Option<StartOffset>,
}

/// The reconciliation step that `poll` must perform before it returns records.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Pending {
    /// Report these partitions as lost.
    Lost(Vec<OwnedPartition>),
    /// Revoke these partitions.
    Revoke(Vec<OwnedPartition>),
    /// Add the partitions whose start offsets are known.
    Take,
    Nothing,
}

#[derive(Default)]
pub(super) struct MemberAssignment {
    target: BTreeSet<TopicIdPartition>,
    owned: BTreeMap<TopicIdPartition, Ownership>,
    incoming: BTreeMap<TopicIdPartition, Incoming>,
    lost: BTreeMap<TopicIdPartition, Ownership>,
    /// The last known committed offsets of owned partitions.
    committed: BTreeMap<TopicIdPartition, Offset>,
    /// The same for lost partitions.
    committed_of_lost: BTreeMap<TopicIdPartition, Offset>,
    /// Why partitions were last revoked or lost, for commit errors. Empty if none were.
    loss: String,
    next_round: u64,
    /// The first partition since the last rewind that was revoked or lost with polled but
    /// uncommitted records.
    pub(super) abandoned: Option<TopicPartition>,
}

impl MemberAssignment {
    /// Sets the target assignment. Incoming partitions that it omits are released immediately.
    pub(super) fn set_target(&mut self, assignment: &[TopicPartitions]) {
        self.target = assignment
            .iter()
            .flat_map(|topic| {
                topic.partitions.iter().map(|partition| TopicIdPartition {
                    topic_id: topic.topic_id,
                    partition: *partition,
                })
            })
            .insert_all();
        let target = &self.target;
        self.incoming.retain(|id, _| target.contains(id));
        for id in self.target.clone() {
            if !self.owned.contains_key(&id) && !self.incoming.contains_key(&id) {
                self.await_start(id);
            }
        }
    }

    fn await_start(&mut self, id: TopicIdPartition) {
        self.next_round += 1;
        let incoming = Incoming {
            round: self.next_round,
            start: None,
        };
        self.incoming.insert(id, incoming);
    }

    /// Marks all owned partitions as lost.
    pub(super) fn lose(&mut self, why: String) {
        self.loss = why;
        self.committed_of_lost.append(&mut self.committed);
        self.forget_target();
        self.lost.append(&mut self.owned);
    }

    /// Clears all state after the partitions have been revoked.
    pub(super) fn forget(&mut self, why: &str) {
        why.clone_into(&mut self.loss);
        self.forget_target();
        self.owned.clear();
        self.clear_lost();
    }

    fn forget_target(&mut self) {
        self.target.clear();
        self.incoming.clear();
        self.committed.clear();
    }

    /// Discards fetched start offsets. While a response was lost, the partitions may have moved to
    /// another member and back.
    pub(super) fn forget_starts(&mut self) {
        let incoming: Vec<TopicIdPartition> = self.incoming.keys().copied().collect();
        for id in incoming {
            self.await_start(id);
        }
    }

    pub(super) fn has_unreported_loss(&self) -> bool {
        !self.lost.is_empty()
    }

    /// The next reconciliation step.
    pub(super) fn pending(&self) -> Pending {
        if !self.lost.is_empty() {
            return Pending::Lost(named(&self.lost));
        }
        let leaving: Vec<OwnedPartition> = self
            .owned
            .iter()
            .filter(|(id, _)| !self.target.contains(id))
            .map(named_one)
            .collect();
        if !leaving.is_empty() {
            return Pending::Revoke(leaving);
        }
        if self.incoming.values().any(|it| it.start.is_some()) {
            return Pending::Take;
        }
        Pending::Nothing
    }

    /// Called once the listener has been notified of the loss.
    pub(super) fn clear_lost(&mut self) {
        self.lost.clear();
        self.committed_of_lost.clear();
    }

    /// Completes the revocation of these partitions.
    pub(super) fn revoked(&mut self, partitions: &[OwnedPartition]) {
        for partition in partitions {
            self.committed.remove(&partition.id);
            let was_owned = self.owned.remove(&partition.id).is_some();
            if was_owned && self.target.contains(&partition.id) {
                // It was reassigned to this member during the revocation.
                self.await_start(partition.id);
            }
        }
        "it was revoked, for another member".clone_into(&mut self.loss);
    }

    /// Takes ownership of the incoming partitions whose start offsets are known.
    pub(super) fn take(&mut self) -> Vec<(OwnedPartition, StartOffset)> {
        let ready: Vec<TopicIdPartition> = self
            .incoming
            .iter()
            .filter(|(_, incoming)| incoming.start.is_some())
            .map(|(id, _)| *id)
            .collect();
        let mut taken = Vec::with_capacity(ready.len());
        for id in ready {
            if let Some(Incoming {
                round,
                start: Some(start),
            }) = self.incoming.remove(&id)
            {
                let held = Ownership {
                    topic: Arc::clone(&start.topic),
                    round,
                };
                if let Some(committed) = &start.committed {
                    self.committed.insert(id, committed.offset);
                }
                taken.push((named_one((&id, &held)), start));
                self.owned.insert(id, held);
            }
        }
        taken
    }

    /// The incoming partitions that still need a start offset, each with its round.
    pub(super) fn without_start(&self) -> Vec<(TopicIdPartition, u64)> {
        self.incoming
            .iter()
            .filter(|(_, incoming)| incoming.start.is_none())
            .map(|(id, incoming)| (*id, incoming.round))
            .collect()
    }

    /// Sets a start offset, unless `round` is stale.
    pub(super) fn found_start(&mut self, id: TopicIdPartition, round: u64, start: StartOffset) {
        if let Some(incoming) = self.incoming.get_mut(&id)
            && incoming.round == round
        {
            incoming.start = Some(start);
        }
    }

    /// Whether the partition has been owned without interruption.
    pub(super) fn still_owns(&self, partition: &OwnedPartition) -> bool {
        let held = self.owned.get(&partition.id);
        held.is_some_and(|held| held.round == partition.round)
    }

    pub(super) fn record_committed(&mut self, partition: &OwnedPartition, offset: Offset) {
        if self.still_owns(partition) {
            self.committed.insert(partition.id, offset);
        }
    }

    /// True if a commit of this offset would change nothing.
    pub(super) fn is_committed(&self, id: TopicIdPartition, offset: Offset) -> bool {
        self.committed.get(&id) == Some(&offset)
    }

    /// The last known committed offsets of owned and lost partitions.
    pub(super) fn last_committed(&self) -> HashMap<TopicPartition, Offset> {
        let partitions = self.owned.iter().chain(&self.lost).map(named_one);
        let known = partitions.filter_map(|it| {
            let offset = self.committed.get(&it.id);
            Some((it.name, *offset.or(self.committed_of_lost.get(&it.id))?))
        });
        known.collect()
    }

    pub(super) fn owned(&self) -> Vec<OwnedPartition> {
        named(&self.owned)
    }

    pub(super) fn find_owned(&self, name: &TopicPartition) -> Option<OwnedPartition> {
        let mut owned = self.owned.iter();
        let found = owned.find(|(id, it)| id.partition == name.partition && it.topic == name.topic);
        found.map(named_one)
    }

    /// The partitions to report as owned in a heartbeat. Includes incoming ones, because `poll` may
    /// start on them while the heartbeat is in flight.
    pub(super) fn claimed(&self) -> BTreeSet<TopicIdPartition> {
        self.owned
            .keys()
            .chain(self.incoming.keys())
            .copied()
            .insert_all()
    }

    /// Why a partition is not owned.
    pub(super) fn why_not_owned(&self) -> &str {
        match &*self.loss {
            "" => "it was never assigned",
            loss => loss,
        }
    }
}

fn named(partitions: &BTreeMap<TopicIdPartition, Ownership>) -> Vec<OwnedPartition> {
    partitions.iter().map(named_one).collect()
}

fn named_one((id, held): (&TopicIdPartition, &Ownership)) -> OwnedPartition {
    OwnedPartition {
        id: *id,
        name: TopicPartition::new(Arc::clone(&held.topic), id.partition),
        round: held.round,
    }
}

/// Groups partitions by topic, for a request.
pub(super) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
) -> Vec<TopicPartitions> {
    let mut topics: BTreeMap<TopicId, Vec<PartitionIndex>> = BTreeMap::new();
    for id in partitions {
        topics.entry(id.topic_id).or_default().push(id.partition);
    }
    topics
        .into_iter()
        .map(|(topic_id, partitions)| TopicPartitions {
            topic_id,
            partitions,
        })
        .collect()
}
