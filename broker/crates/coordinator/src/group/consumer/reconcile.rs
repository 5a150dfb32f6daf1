//! Reconciles one member's current assignment with its target.
//!
//! The member first revokes partitions outside its target. It then moves to the target's epoch and
//! receives the unowned partitions. The rest follow as their owners release them.

use super::canary::{Canary, is_planted};
use super::state::Member;
use super::{CurrentAssignment, MemberState, Partitions, TopicPartition};

/// The group state that reconciliation depends on.
pub(super) struct Reconciler<'a, F> {
    pub(super) target_epoch: i32,
    /// The owned partitions in the heartbeat, if present.
    pub(super) owned: Option<&'a Partitions>,
    /// True while a member other than this one may read the partition.
    pub(super) held_by_other: F,
}

impl<F: Fn(TopicPartition) -> bool> Reconciler<'_, F> {
    /// The member's next assignment; `None` if it has reached its target or must wait.
    pub(super) fn next(&self, member: &Member) -> Option<CurrentAssignment> {
        let current = &member.current;
        match current.state {
            MemberState::Stable if current.member_epoch == self.target_epoch => None,
            MemberState::UnrevokedPartitions if self.may_own(&current.pending_revocation) => None,
            _ => Some(self.step(member)).filter(|next| next != current),
        }
    }

    fn step(&self, member: &Member) -> CurrentAssignment {
        let current = &member.current;
        let kept: Partitions = &current.assigned & &member.target;
        let leaving: Partitions = &current.assigned - &member.target;
        if self.may_own(&leaving) {
            return CurrentAssignment {
                state: MemberState::UnrevokedPartitions,
                assigned: kept,
                pending_revocation: leaving,
                ..current.clone()
            };
        }
        let (unreleased, free): (Partitions, Partitions) = (&member.target - &kept)
            .into_iter()
            .partition(|partition| (self.held_by_other)(*partition));
        let mut assigned = kept;
        assigned.extend(free);
        if is_planted(Canary::TwoOwners) {
            assigned.extend(&unreleased);
        }
        CurrentAssignment {
            member_epoch: self.target_epoch,
            previous_member_epoch: match current.member_epoch {
                epoch if epoch == self.target_epoch => current.previous_member_epoch,
                // A rejoining static member sends epoch 0.
                epoch => epoch.max(0),
            },
            state: match unreleased.is_empty() {
                true => MemberState::Stable,
                false => MemberState::UnreleasedPartitions,
            },
            assigned,
            pending_revocation: Partitions::new(),
        }
    }

    /// Whether the member may still own any of `partitions`. Assumes so if it reported nothing.
    fn may_own(&self, partitions: &Partitions) -> bool {
        match self.owned {
            Some(owned) => !owned.is_disjoint(partitions),
            None => !partitions.is_empty(),
        }
    }
}
