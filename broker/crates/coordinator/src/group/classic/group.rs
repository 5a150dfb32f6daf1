//! The state of a classic group, and its conversion to and from records.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::RangeInclusive;
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_runtime::Instant;
use corelog_types::{GroupId, MemberId};

use super::canary::{Canary, is_planted};
use super::config::ClassicConfig;
use super::error::ClassicError;
use super::member::{Member, shared_names};
use super::record::{GroupMetadata, GroupRecord};
use super::reply::Outcome;
use super::request::{Protocol, RequestContext};

/// One group of the classic protocol.
#[derive(Debug)]
pub(crate) struct ClassicGroup {
    pub(super) id: GroupId,
    pub(super) config: ClassicConfig,
    pub(super) phase: ClassicState,
    /// Incremented at the end of each join phase.
    pub(super) generation: i32,
    /// After a downgrade from the consumer protocol, the member epochs that are accepted as
    /// generations until the first rebalance.
    pub(super) migrated_epochs: Option<RangeInclusive<i32>>,
    /// Set by the first member; kept when the last one goes.
    pub(super) protocol_type: Option<String>,
    /// The protocol selected for this generation.
    pub(super) protocol: Option<String>,
    pub(super) leader: Option<MemberId>,
    pub(super) members: BTreeMap<MemberId, Member>,
    /// The member id of each static member, by instance id.
    pub(super) instances: BTreeMap<String, MemberId>,
    /// Member ids returned with MEMBER_ID_REQUIRED but not used yet, with their expiration times.
    pub(super) pending_members: BTreeMap<MemberId, Instant>,
    /// The timestamp of the last record.
    pub(super) state_timestamp: Option<i64>,
    /// The log has a record of the group.
    is_recorded: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ClassicState {
    Empty,
    /// JoinGroup requests are parked until all members have joined or the deadline passes.
    PreparingRebalance {
        deadline: Instant,
        /// Set if the group was empty: it waits for further new members.
        initial: Option<InitialDelay>,
    },
    /// SyncGroup requests are parked until the leader's arrives.
    CompletingRebalance {
        sync_deadline: Instant,
    },
    /// The assignments are known. Members that have not sent SyncGroup by the deadline are removed.
    Stable {
        sync_deadline: Option<Instant>,
    },
    /// The group was removed.
    Dead,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct InitialDelay {
    /// How much further the deadline may be extended.
    pub(super) remaining: Duration,
    /// Whether a member has joined since the deadline was set.
    pub(super) member_joined: bool,
}

impl ClassicGroup {
    /// Creates an empty group that has no record yet.
    pub(crate) fn new(id: GroupId, config: ClassicConfig) -> Self {
        Self {
            id,
            config,
            phase: ClassicState::Empty,
            generation: 0,
            migrated_epochs: None,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            instances: BTreeMap::new(),
            pending_members: BTreeMap::new(),
            state_timestamp: None,
            is_recorded: false,
        }
    }

    pub(crate) fn id(&self) -> &GroupId {
        &self.id
    }

    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    /// Whether the group can be dropped: it has no record, members or pending members. This cleans
    /// up after failed joins.
    pub(crate) fn is_forgettable(&self) -> bool {
        !self.is_recorded && self.members.is_empty() && self.pending_members.is_empty()
    }

    /// Applies a new or replayed record. After replaying the last one, call
    /// [`ClassicGroup::start`].
    ///
    /// # Panics
    /// If the record belongs to another group.
    pub(crate) fn apply(&mut self, record: &GroupRecord) {
        assert_eq!(record.group_id, self.id, "the record of another group");
        match &record.metadata {
            Some(metadata) => self.apply_metadata(metadata),
            None => {
                self.phase = ClassicState::Dead;
                self.members.clear();
                self.instances.clear();
                self.pending_members.clear();
                self.is_recorded = false;
            }
        }
    }

    fn apply_metadata(&mut self, metadata: &GroupMetadata) {
        let protocol = metadata.protocol.as_deref().unwrap_or_default();
        let mut live = mem::take(&mut self.members);
        self.instances.clear();
        for recorded in &metadata.members {
            let id = recorded.member_id.clone();
            if let Some(instance_id) = &recorded.instance_id {
                self.instances.insert(instance_id.clone(), id.clone());
            }
            let member = match live.remove(&id) {
                Some(mut member) => {
                    member.take_record(recorded, protocol);
                    member
                }
                None => Member::recorded(recorded, protocol),
            };
            self.members.insert(id, member);
        }
        // Only replay drops members here, and no request is parked during replay.
        assert!(
            live.values().all(|member| !member.waits()),
            "a record left out a member that waits"
        );
        self.generation = metadata.generation;
        self.protocol_type.clone_from(&metadata.protocol_type);
        self.protocol.clone_from(&metadata.protocol);
        self.leader.clone_from(&metadata.leader);
        self.state_timestamp = metadata.state_timestamp;
        self.is_recorded = true;
        self.phase = match self.phase {
            _ if self.members.is_empty() => ClassicState::Empty,
            ClassicState::CompletingRebalance { sync_deadline } => ClassicState::Stable {
                sync_deadline: Some(sync_deadline),
            },
            ClassicState::Stable { sync_deadline } => ClassicState::Stable { sync_deadline },
            _ => ClassicState::Stable {
                sync_deadline: None,
            },
        };
        self.settle_sync_deadline();
    }

    /// Starts serving a loaded group. Each member gets a full session timeout to find this
    /// coordinator.
    pub(crate) fn start(&mut self, now: Instant) {
        for member in self.members.values_mut() {
            member.renew_session(now);
        }
        if self.leader.is_none() && !self.members.is_empty() {
            // No leader computed these assignments, so all members must rejoin, from any
            // generation.
            self.leader = self.members.keys().next().cloned();
            self.migrated_epochs = Some(0..=self.generation);
            self.phase = ClassicState::PreparingRebalance {
                deadline: now + self.rebalance_timeout(),
                initial: None,
            };
        }
    }

    /// Deletes an empty group, for DeleteGroups or because its offsets expired.
    pub(crate) fn remove(&mut self) -> Result<Outcome, ClassicError> {
        match self.phase {
            ClassicState::Dead => return Err(ClassicError::Removed(self.id.clone())),
            ClassicState::Empty => {}
            _ => return Err(ClassicError::NotEmpty(self.id.clone())),
        }
        let mut outcome = Outcome::default();
        self.write(None, &mut outcome);
        Ok(outcome)
    }

    /// Emits a record with the group's current members and assignments.
    pub(super) fn record(&mut self, at: RequestContext, outcome: &mut Outcome) {
        let protocol = self.protocol.as_deref();
        let members = self.members.iter();
        let metadata = GroupMetadata {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            state_timestamp: Some(at.unix_millis),
            members: members
                .map(|(id, member)| member.to_record(id.clone(), protocol))
                .collect(),
        };
        self.write(Some(metadata), outcome);
    }

    pub(super) fn write(&mut self, metadata: Option<GroupMetadata>, outcome: &mut Outcome) {
        let record = GroupRecord {
            group_id: self.id.clone(),
            metadata,
        };
        self.apply(&record);
        outcome.records.push(record);
    }

    /// Checks that the sender is a member and, if static, has not been fenced.
    pub(super) fn check_member(
        &self,
        member_id: &MemberId,
        instance_id: Option<&str>,
    ) -> Result<MemberId, ClassicError> {
        if let Some(instance_id) = instance_id {
            match self.instances.get(instance_id) {
                None => return Err(ClassicError::UnknownMember(instance_id.to_owned())),
                Some(current) if is_planted(Canary::FenceForgotten) => return Ok(current.clone()),
                Some(current) if current != member_id => {
                    tracing::info!(
                        group = %self.id, member = %member_id, instance = instance_id, %current,
                        "a static member that was replaced is still running"
                    );
                    return Err(ClassicError::FencedInstance {
                        instance_id: instance_id.to_owned(),
                    });
                }
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) {
            Ok(member_id.clone())
        } else {
            Err(ClassicError::UnknownMember(member_id.to_string()))
        }
    }

    pub(super) fn check_generation(&self, given: i32) -> Result<(), ClassicError> {
        let migrated_epochs = self.migrated_epochs.as_ref();
        if given == self.generation || migrated_epochs.is_some_and(|it| it.contains(&given)) {
            return Ok(());
        }
        Err(ClassicError::IllegalGeneration {
            given,
            current: self.generation,
        })
    }

    pub(super) fn is_leader(&self, member_id: &MemberId) -> bool {
        self.leader.as_ref() == Some(member_id)
    }

    /// The protocols in `offered` that every member supports; all of them if the group is empty.
    fn shared<'a>(&'a self, offered: &'a [Protocol]) -> BTreeSet<&'a str> {
        let members = self.members.values();
        shared_names(offered, members.map(|member| &*member.protocols))
    }

    /// Whether `offered` is compatible with the group. As in Kafka, a rejoining member is also
    /// compared with its old protocols, so even a sole member cannot replace its only protocol.
    pub(super) fn supports(&self, protocol_type: &str, offered: &[Protocol]) -> bool {
        match self.phase {
            ClassicState::Empty => !protocol_type.is_empty() && !offered.is_empty(),
            _ => {
                self.protocol_type.as_deref() == Some(protocol_type)
                    && !self.shared(offered).is_empty()
            }
        }
    }

    /// Selects the next generation's protocol: each member votes for its favourite among those that
    /// all support. Kafka breaks ties arbitrarily; here the first name in sort order wins.
    pub(super) fn choose_protocol(&self) -> Option<String> {
        let first = self.members.values().next()?;
        let shared = self.shared(&first.protocols).into_iter();
        let mut votes: BTreeMap<&str, usize> = shared.map(|name| (name, 0)).insert_all();
        for member in self.members.values() {
            let mut names = member
                .protocols
                .iter()
                .map(|protocol| protocol.name.as_str());
            let preferred = names.find(|name| votes.contains_key(name));
            if let Some(preferred) = preferred {
                *votes.entry(preferred).or_default() += 1;
            }
        }
        let most = votes.iter().rev().max_by_key(|(_, votes)| **votes);
        most.map(|(name, _)| (*name).to_owned())
    }

    /// The maximum of the members' rebalance timeouts.
    pub(super) fn rebalance_timeout(&self) -> Duration {
        let timeouts = self.members.values().map(|member| member.rebalance_timeout);
        timeouts.max().unwrap_or_default()
    }

    /// Clears the sync deadline once every member has sent SyncGroup.
    pub(super) fn settle_sync_deadline(&mut self) {
        if let ClassicState::Stable { sync_deadline } = &mut self.phase
            && !self.members.values().any(|member| member.is_pending_sync)
        {
            *sync_deadline = None;
        }
    }

    /// Removes a member and fails its parked requests. The caller triggers the rebalance.
    pub(super) fn remove_member(&mut self, member_id: &MemberId, outcome: &mut Outcome) -> bool {
        let Some(mut member) = self.members.remove(member_id) else {
            return false;
        };
        let error = ClassicError::UnknownMember(member_id.to_string());
        member.fail_parked_requests(&error, outcome);
        if let Some(instance_id) = &member.instance_id
            && self.instances.get(instance_id) == Some(member_id)
        {
            self.instances.remove(instance_id);
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        true
    }
}
