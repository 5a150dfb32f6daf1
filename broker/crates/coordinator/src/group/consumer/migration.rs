//! Online migration (KIP-848). A classic group is upgraded when the first consumer protocol member
//! joins, and downgraded when the last one leaves.

use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_protocol::kafka::{ConsumerAssignment, ConsumerSubscription};
use corelog_runtime::Instant;
use corelog_types::MemberId;

use super::classic_members::{in_millis, names, partitions, subscription};
use super::deadlines::millis;
use super::group::Records;
use super::request::bytes_of;
use super::state::Member;
use super::{
    Change, ClassicMember, ConsumerGroup, ConsumerGroupConfig, CurrentAssignment, GroupMetadata,
    MemberMetadata, MemberState, Partitions, Record, TargetAssignmentMetadata, Topics,
};
use crate::group::classic::{
    ClassicConfig, ClassicGroup, MigratingMember, MigratingMembers, metadata_bytes,
};

impl ConsumerGroup {
    /// Upgrades a classic group, keeping its assignments, and returns the records. `None` if the
    /// members cannot be converted, for example if they are not consumers, their assignments
    /// overlap, or their records would not fit in one batch.
    pub(crate) fn migrated(
        classic: &ClassicGroup,
        limits: &ClassicConfig,
        config: Arc<ConsumerGroupConfig>,
        now: Instant,
        topics: &Topics,
    ) -> Option<(Self, Vec<Record>)> {
        let members = classic.migrating_members()?;
        if members.iter().map(upgraded_bytes).sum::<usize>() > limits.max_record.as_usize() {
            return None;
        }
        let epoch = classic.generation();
        let mut group = Self::new(classic.id().clone(), config);
        let mut records = Records::new();
        let mut everything = Partitions::new();
        let mut taken = Vec::with_capacity(members.len());
        for member in members {
            let subscription = subscription(&member.protocols)?;
            let assigned = assigned(&member, topics)?;
            if !assigned.is_disjoint(&everything) {
                return None;
            }
            everything.extend(&assigned);
            taken.push((member, subscription, assigned));
        }
        for (member, subscription, assigned) in taken {
            let member_id = member.member_id.clone();
            // The member may not have learned of a revocation yet.
            let owned = partitions(&subscription.owned_partitions, topics);
            let pending_revocation = &owned - &everything;
            let current = CurrentAssignment {
                member_epoch: epoch,
                previous_member_epoch: epoch,
                state: match pending_revocation.is_empty() {
                    true => MemberState::Stable,
                    false => MemberState::UnrevokedPartitions,
                },
                assigned: assigned.clone(),
                pending_revocation,
            };
            let metadata = metadata(member, subscription);
            if bytes_of(&metadata) > group.config.member_metadata_bytes_max {
                return None;
            }
            let id = || member_id.clone();
            let changes = [
                Change::Member {
                    member_id: id(),
                    value: Some(metadata),
                },
                Change::TargetOfMember {
                    member_id: id(),
                    value: Some(assigned),
                },
                Change::CurrentOfMember {
                    member_id: id(),
                    value: Some(current),
                },
            ];
            for change in changes {
                group.decide(&mut records, change);
            }
            group.await_heartbeat(&member_id, now);
            group.await_revocation(&member_id, now);
        }
        // The zero hash makes the first heartbeat compute a new target. Partitions that a classic
        // rebalance was about to assign have no owner until then.
        let taken = GroupMetadata {
            epoch,
            metadata_hash: 0,
        };
        let target = TargetAssignmentMetadata {
            assignment_epoch: epoch,
        };
        group.decide(&mut records, Change::Group(Some(taken)));
        group.decide(&mut records, Change::Target(Some(target)));
        Some((group, records))
    }

    /// The members for a downgrade, if all are classic and fit within a classic group's limits.
    pub(crate) fn migrating_members(
        &self,
        config: &ClassicConfig,
        topics: &Topics,
    ) -> Option<MigratingMembers> {
        let mut all = self.state.members.values();
        if self.is_empty()
            || !all.all(|member| member.metadata.classic.is_some())
            || self.state.members.len() > config.max_members
            // The other half is for the assignments.
            || self.classic_bytes(None) > config.max_record.as_usize() / 2
        {
            return None;
        }
        let epochs = self.state.members.values();
        let epochs = epochs.map(|member| member.current.member_epoch);
        let member_epochs = epochs.clone().min()?..=epochs.max()?;
        let members = self.state.members.iter();
        let members: Option<Vec<MigratingMember>> = members
            .map(|(member_id, member)| moving(member_id, member, topics))
            .collect();
        Some(MigratingMembers {
            members: members?,
            member_epochs,
        })
    }

    /// Deletes the group after a downgrade.
    pub(crate) fn end_after_migration(&mut self) -> Vec<Record> {
        let mut records = Records::new();
        let members: Vec<MemberId> = self.state.members.keys().cloned().collect();
        for member_id in members {
            self.remove_member(&mut records, &member_id);
        }
        let ended = self.delete().expect("no member is left");
        records.extend(ended);
        records
    }
}

/// Roughly the size of a member's records: all protocols, the topics of the first, and the assignment
/// as both target and current.
fn upgraded_bytes(member: &MigratingMember) -> usize {
    let texts = [&member.client_id, &member.client_host];
    metadata_bytes(member.instance_id.as_deref(), texts, &member.protocols)
        + member.protocols.first().map_or(0, |it| it.metadata.len())
        + 2 * member.assignment.len()
}

/// Decodes a classic member's assignment. `None` if it is malformed or has user data: such members,
/// as in Kafka Streams, depend on a client-side assignor.
fn assigned(member: &MigratingMember, topics: &Topics) -> Option<Partitions> {
    if member.assignment.is_empty() {
        return Some(Partitions::new());
    }
    let assignment = ConsumerAssignment::decode(&member.assignment).ok()?;
    if assignment.user_data.is_some_and(|it| !it.is_empty()) {
        return None;
    }
    Some(partitions(&assignment.assigned_partitions, topics))
}

fn metadata(member: MigratingMember, subscription: ConsumerSubscription) -> MemberMetadata {
    MemberMetadata {
        instance_id: member.instance_id,
        rack_id: subscription.rack_id.filter(|rack| !rack.is_empty()),
        client_id: member.client_id,
        client_host: member.client_host,
        subscribed_topic_names: subscription.topics.into_iter().insert_all(),
        subscribed_topic_regex: None,
        rebalance_timeout_ms: in_millis(member.rebalance_timeout),
        server_assignor: None,
        classic: Some(ClassicMember {
            session_timeout_ms: in_millis(member.session_timeout),
            protocols: member.protocols,
        }),
    }
}

/// `None` for a member of the consumer protocol.
fn moving(member_id: &MemberId, member: &Member, topics: &Topics) -> Option<MigratingMember> {
    let metadata = &member.metadata;
    let classic = metadata.classic.as_ref()?;
    let assignment = ConsumerAssignment {
        assigned_partitions: names(&member.current.assigned, topics),
        user_data: None,
    };
    Some(MigratingMember {
        member_id: member_id.clone(),
        instance_id: metadata.instance_id.clone(),
        client_id: metadata.client_id.clone(),
        client_host: metadata.client_host.clone(),
        session_timeout: millis(classic.session_timeout_ms),
        rebalance_timeout: millis(metadata.rebalance_timeout_ms),
        protocols: classic.protocols.clone(),
        assignment: assignment.encode(0).expect("topics' names are short"),
    })
}
