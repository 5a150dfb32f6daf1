//! The classic group's side of online migration to and from the consumer protocol (KIP-848).

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use corelog_types::{GroupId, MemberId};

use super::commits::CONSUMER;
use super::config::ClassicConfig;
use super::error::ClassicError;
use super::group::ClassicGroup;
use super::member::Member;
use super::reply::Outcome;
use super::request::{Protocol, RequestContext};

/// A member carried over when its group is upgraded or downgraded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MigratingMember {
    pub member_id: MemberId,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    /// In order of preference.
    pub protocols: Vec<Protocol>,
    pub assignment: Bytes,
}

/// The members of a consumer group that is being downgraded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MigratingMembers {
    pub members: Vec<MigratingMember>,
    pub member_epochs: RangeInclusive<i32>,
}

impl ClassicGroup {
    /// The members, if they are consumers.
    pub(crate) fn migrating_members(&self) -> Option<Vec<MigratingMember>> {
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return None;
        }
        // Skip new members: they may not know their id yet, and will rejoin.
        let members = self.members.iter().filter(|(_, member)| !member.is_new);
        let members = members.map(|(id, member)| MigratingMember {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            session_timeout: member.session_timeout,
            rebalance_timeout: member.rebalance_timeout,
            protocols: member.protocols.clone(),
            assignment: member.assignment.clone(),
        });
        Some(members.collect())
    }

    /// Deletes the group after an upgrade. Parked requests fail with REBALANCE_IN_PROGRESS.
    pub(crate) fn end_after_migration(&mut self) -> Outcome {
        let mut outcome = Outcome::default();
        for member in self.members.values_mut() {
            member.fail_parked_requests(&ClassicError::RebalanceInProgress, &mut outcome);
        }
        self.write(None, &mut outcome);
        outcome
    }

    /// Creates the classic group for a downgrade, and starts a rebalance.
    pub(crate) fn migrated(
        id: GroupId,
        config: ClassicConfig,
        moving: MigratingMembers,
        at: RequestContext,
    ) -> (Self, Outcome) {
        let mut group = Self::new(id, config);
        group.generation = *moving.member_epochs.end();
        group.protocol_type = Some(CONSUMER.to_owned());
        for member in moving.members {
            let member_id = member.member_id.clone();
            if let Some(instance_id) = &member.instance_id {
                let instance_id = instance_id.clone();
                group.instances.insert(instance_id, member_id.clone());
            }
            group.members.insert(member_id, Member::moved(member));
        }
        group.protocol = group.choose_protocol();
        let mut outcome = Outcome::default();
        // A record without a leader forces a rebalance, even after a restart.
        group.record(at, &mut outcome);
        group.start(at.now);
        // Members may commit before they rejoin. ILLEGAL_GENERATION would make them lose their
        // partitions.
        group.migrated_epochs = Some(moving.member_epochs);
        tracing::info!(
            group = %group.id, generation = group.generation,
            "the group is rebalancing: its last member of the consumer protocol has gone"
        );
        (group, outcome)
    }
}
