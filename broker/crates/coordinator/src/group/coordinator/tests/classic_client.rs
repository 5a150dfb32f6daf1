//! A simulated classic consumer, eager or cooperative.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::{ConsumerAssignment, ConsumerSubscription, TopicPartitionNames};
use corelog_types::MemberId;
use uuid::Uuid;

use super::fixture::partition;
use crate::group::classic::*;
use crate::group::coordinator::{Command, CoordinatorError, MemberIdentity, Response};

/// Partitions of the one topic.
pub(super) type Owned = BTreeSet<i32>;

pub(super) struct ClassicClient {
    name: String,
    pub(super) instance_id: Option<String>,
    /// The coordinator has moved since it last joined: it may know less than the client does.
    has_moved: bool,
    topic: &'static str,
    cooperative: bool,
    member_id: Option<MemberId>,
    generation: i32,
    pub(super) owned: Owned,
    stage: Stage,
}

enum Stage {
    Joins,
    Syncs(Vec<Assignment>),
    Reads,
    Waits,
}

impl ClassicClient {
    pub(super) fn new(
        name: &str,
        instance_id: Option<String>,
        topic: &'static str,
        cooperative: bool,
    ) -> Self {
        Self {
            name: name.to_owned(),
            instance_id,
            has_moved: false,
            topic,
            cooperative,
            member_id: None,
            generation: -1,
            owned: Owned::new(),
            stage: Stage::Joins,
        }
    }

    /// The identity for offset commits.
    pub(super) fn claim(&self) -> MemberIdentity {
        MemberIdentity {
            member_id: self.member_id.clone(),
            instance_id: None,
            epoch: Some(self.generation),
        }
    }

    /// Its next request; none while it waits.
    pub(super) fn next(&mut self, uuid: u128) -> Option<Command> {
        let member_id = self.member_id.clone();
        let command = match std::mem::replace(&mut self.stage, Stage::Waits) {
            Stage::Waits => return None,
            Stage::Joins => {
                if !self.cooperative {
                    self.owned.clear();
                }
                Command::Join(self.join(), Uuid::from_u128(uuid))
            }
            Stage::Syncs(assignments) => Command::Sync(SyncRequest {
                member_id: member_id.unwrap(),
                instance_id: self.instance_id.clone(),
                generation: self.generation,
                protocol_type: Some("consumer".to_owned()),
                protocol: Some("the one".to_owned()),
                assignments,
            }),
            Stage::Reads => Command::ClassicHeartbeat(HeartbeatRequest {
                member_id: member_id.unwrap(),
                instance_id: self.instance_id.clone(),
                generation: self.generation,
            }),
        };
        Some(command)
    }

    fn join(&self) -> JoinRequest {
        let subscription = ConsumerSubscription {
            topics: vec![self.topic.to_owned()],
            owned_partitions: self.names(&self.owned),
            ..ConsumerSubscription::default()
        };
        JoinRequest {
            member_id: self.member_id.clone(),
            instance_id: self.instance_id.clone(),
            client_id: self.name.clone(),
            client_host: "127.0.0.1".to_owned(),
            session_timeout: Duration::from_secs(45),
            rebalance_timeout: Duration::from_secs(60),
            protocol_type: "consumer".to_owned(),
            protocols: vec![Protocol {
                name: "the one".to_owned(),
                metadata: subscription.encode(1).unwrap(),
            }],
            requires_known_member_id: true,
            supports_skip_assignment: true,
            reason: None,
        }
    }

    pub(super) fn leave(&self) -> Option<Command> {
        let leaving = LeavingMember {
            member_id: Some(self.member_id.clone()?),
            instance_id: None,
            reason: None,
        };
        let members = vec![leaving];
        Some(Command::Leave(LeaveRequest { members }))
    }

    /// After coordinator failover, a waiting client rejoins.
    pub(super) fn coordinator_moved(&mut self) {
        self.has_moved = true;
        if matches!(self.stage, Stage::Waits) {
            self.stage = Stage::Joins;
        }
    }

    pub(super) fn take(&mut self, response: Result<Response, CoordinatorError>) {
        self.stage = match response {
            Ok(Response::MemberIdRequired(member_id)) => {
                self.member_id = Some(member_id);
                Stage::Joins
            }
            Ok(Response::Joined(joined)) => {
                self.generation = joined.generation;
                self.member_id = Some(joined.member_id.clone());
                self.has_moved = false;
                let leads =
                    joined.leader.as_ref() == Some(&joined.member_id) && !joined.skip_assignment;
                Stage::Syncs(if leads {
                    self.assign(&joined)
                } else {
                    Vec::new()
                })
            }
            Ok(Response::Synced(synced)) => self.read(&synced.assignment),
            Ok(Response::ClassicHeartbeatAccepted) => Stage::Reads,
            Ok(other) => panic!("{} asked for none of that: {other:?}", self.name),
            Err(error) => {
                match error.code() {
                    ErrorCode::RebalanceInProgress => {}
                    ErrorCode::IllegalGeneration if self.has_moved => self.owned.clear(),
                    ErrorCode::UnknownMemberId => {
                        self.owned.clear();
                        self.member_id = None;
                    }
                    _ => panic!("{} is refused: {error}", self.name),
                }
                Stage::Joins
            }
        };
    }

    /// Applies an assignment. After revoking partitions the client rejoins, so that they can be
    /// reassigned.
    fn read(&mut self, assignment: &Bytes) -> Stage {
        let mut assigned = Owned::new();
        if !assignment.is_empty() {
            let decoded = ConsumerAssignment::decode(assignment).unwrap();
            for topic in decoded.assigned_partitions {
                assigned.extend(topic.partitions.iter().map(|it| it.get()));
            }
        }
        let gives_up = !self.owned.is_subset(&assigned);
        self.owned = assigned;
        match gives_up {
            true => Stage::Joins,
            false => Stage::Reads,
        }
    }

    /// Assigns the three partitions. In cooperative mode, withholds those that another member still
    /// owns.
    fn assign(&self, joined: &Joined) -> Vec<Assignment> {
        let mut owners = BTreeMap::new();
        for member in &joined.members {
            let subscription = ConsumerSubscription::decode(&member.metadata).unwrap();
            for topic in subscription.owned_partitions {
                owners.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|it| (it.get(), &member.member_id)),
                );
            }
        }
        let members = joined.members.iter().enumerate();
        let assignments = members.map(|(position, member)| {
            let mine = (0..3).filter(|index| {
                let is_mine = *index as usize % joined.members.len() == position;
                is_mine
                    && owners
                        .get(index)
                        .is_none_or(|owner| **owner == member.member_id)
            });
            let assignment = ConsumerAssignment {
                assigned_partitions: self.names(&mine.collect()),
                user_data: None,
            };
            Assignment {
                member_id: member.member_id.clone(),
                assignment: assignment.encode(1).unwrap(),
            }
        });
        assignments.collect()
    }

    fn names(&self, owned: &Owned) -> Vec<TopicPartitionNames> {
        vec![TopicPartitionNames {
            topic: self.topic.to_owned(),
            partitions: owned.iter().map(|index| partition(*index)).collect(),
        }]
    }
}
