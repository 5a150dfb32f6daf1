//! The offsets that a member commits. Callbacks and workers use them too, so all of it goes through
//! the shared state.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::commits::Outcome;
use super::member_assignment::OwnedPartition;
use super::offsets::CommittedOffset;
use super::shared::Shared;
use super::transactional::GroupOffsets;
use super::unfinished::Unfinished;
use crate::error::GroupError;
use crate::record::TopicPartition;

pub(super) type Offsets = Vec<(OwnedPartition, CommittedOffset)>;

impl Shared {
    /// For each partition that has a position, the offset below which all records are processed.
    fn processed(&self, unfinished: &Unfinished) -> Vec<(TopicPartition, CommittedOffset)> {
        let processed = self.positions.progress().into_iter().map(|progress| {
            let position = CommittedOffset {
                leader_epoch: progress.epoch,
                ..CommittedOffset::from(progress.position)
            };
            let first = unfinished.first(&progress.partition);
            let first = first.filter(|it| it.offset < position.offset);
            (progress.partition, first.unwrap_or(position))
        });
        processed.collect()
    }

    /// Queues a commit of the processed records of the owned partitions, as far as `select` keeps
    /// them.
    pub(super) fn commit_processed(&self, select: impl FnOnce(&mut Offsets)) -> Outcome {
        // Held until the commit is queued, so that no worker's earlier offsets overtake it.
        let unfinished = self.unfinished();
        let mut owned = self.owned_by_name();
        let processed = self.processed(&unfinished).into_iter();
        let offsets = processed.filter_map(|(name, offset)| Some((owned.remove(&name)?, offset)));
        let mut offsets = offsets.collect();
        select(&mut offsets);
        self.commits.push(self, offsets)
    }

    /// Keeps the offsets that the coordinator does not have yet.
    pub(super) fn retain_uncommitted(&self, offsets: &mut Offsets) {
        let member_assignment = &self.membership().member_assignment;
        offsets.retain(|(owned, at)| !member_assignment.is_committed(owned.id, at.offset));
    }

    /// Queues a commit of these offsets. Fails if a partition is not owned.
    pub(super) fn commit_offsets(
        &self,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<Outcome, GroupError> {
        let owned = self.owned_by_name();
        let offsets = offsets.iter().map(|(name, offset)| match owned.get(name) {
            Some(owned) => Ok((owned.clone(), offset.clone())),
            None => Err(GroupError::NotOwned {
                group: self.settings.group_id.clone(),
                partition: name.clone(),
                reason: self
                    .membership()
                    .member_assignment
                    .why_not_owned()
                    .to_owned(),
            }),
        });
        Ok(self.commits.push(self, offsets.collect::<Result<_, _>>()?))
    }

    /// The offsets for a transaction: of every partition that was polled from, whether or not it is
    /// still owned. `instead` overrides some of them.
    pub(super) fn offsets(
        self: &Arc<Self>,
        instead: BTreeMap<TopicPartition, CommittedOffset>,
    ) -> GroupOffsets {
        let processed = self.processed(&self.unfinished());
        GroupOffsets::of_member(self, processed.into_iter().chain(instead))
    }

    pub(super) fn owned_by_name(&self) -> HashMap<TopicPartition, OwnedPartition> {
        let owned = self.membership().member_assignment.owned();
        owned.into_iter().map(|it| (it.name.clone(), it)).collect()
    }
}
