//! A simulated client: one JoinGroup or SyncGroup in flight at a time, plus background heartbeats.

use std::collections::BTreeSet;
use std::time::Duration;

use corelog_client::TopicPartition;
use corelog_client::assignors::{PartitionCounts, Subscriber};
use corelog_protocol::ErrorCode;
use corelog_types::MemberId;
use rand::RngExt;
use rand::rngs::StdRng;

use super::subscription::{assignor, decode, decode_partitions, encode, encode_partitions};
use crate::group::classic::*;

/// A request without its token.
#[derive(Clone, Debug)]
pub(super) enum Request {
    Join(JoinRequest),
    Sync(SyncRequest),
    Heartbeat(HeartbeatRequest),
    Leave(LeaveRequest),
}

/// The result of a request: a reply, or a disconnect.
#[derive(Clone, Debug)]
pub(super) enum Response {
    Reply(Reply),
    Disconnected,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum ClientState {
    /// About to join, when it wakes.
    Idle,
    Joining,
    /// About to sync with these assignments, when it wakes.
    Computing(Vec<Assignment>),
    Syncing,
    /// Reading what it owns.
    Running,
    /// Must rejoin, but is not polling. It still sends heartbeats.
    Busy,
    Stopped,
}

/// What the simulation should schedule for the client.
#[derive(Debug, PartialEq)]
pub(super) enum NextAction {
    Nothing,
    /// Wake it after this time.
    Wake(Duration),
}

#[derive(Debug)]
pub(super) struct Process {
    pub(super) name: String,
    pub(super) instance_id: Option<String>,
    pub(super) doing: ClientState,
    pub(super) member_id: Option<MemberId>,
    /// From the last JoinGroup response.
    pub(super) generation: Option<i32>,
    pub(super) owned: BTreeSet<TopicPartition>,
    /// The previous assignment, for the sticky assignors.
    previous: Vec<TopicPartition>,
    previous_generation: Option<i32>,
    protocol: Option<String>,
    protocols: Vec<&'static str>,
    pub(super) topics: Vec<String>,
    session_timeout: Duration,
    rebalance_timeout: Duration,
    supports_skip_assignment: bool,
    requires_known_member_id: bool,
    /// The client sometimes stalls beyond its timeouts.
    pub(super) is_slow: bool,
    /// The JoinGroup or SyncGroup in flight.
    pub(super) pending: Option<Token>,
    pub(super) pending_heartbeat: Option<Token>,
}

pub(super) const MAX_REBALANCE_TIMEOUT: Duration = Duration::from_secs(20);
pub(super) const MAX_SESSION_TIMEOUT: Duration = Duration::from_secs(12);

impl Process {
    pub(super) fn new(
        name: String,
        instance_id: Option<String>,
        cooperative: bool,
        topics: Vec<String>,
        random: &mut StdRng,
    ) -> Self {
        let protocols: &[&str] = match (cooperative, random.random_range(0..3)) {
            (true, _) => &["cooperative-sticky"],
            (false, 0) => &["sticky", "range"],
            (false, 1) => &["range", "roundrobin"],
            (false, _) => &["range", "sticky", "roundrobin"],
        };
        Self {
            name,
            instance_id,
            doing: ClientState::Idle,
            member_id: None,
            generation: None,
            owned: BTreeSet::new(),
            previous: Vec::new(),
            previous_generation: None,
            protocol: None,
            protocols: protocols.to_vec(),
            topics,
            session_timeout: Duration::from_secs(random.random_range(6..=12)),
            rebalance_timeout: Duration::from_secs(random.random_range(5..=20)),
            supports_skip_assignment: random.random(),
            requires_known_member_id: random.random_range(0..10) > 0,
            is_slow: true,
            pending: None,
            pending_heartbeat: None,
        }
    }

    /// For the report of a fault.
    pub(super) fn summary(&self) -> String {
        let owned: Vec<String> = self.owned.iter().map(TopicPartition::to_string).collect();
        format!(
            "{} ({:?}) {:?} in generation {:?} with {}",
            self.name,
            self.instance_id,
            self.doing,
            self.generation,
            owned.join(" ")
        )
    }

    pub(super) fn heartbeat_interval(&self) -> Duration {
        self.session_timeout / 3
    }

    pub(super) fn is_cooperative(&self) -> bool {
        self.protocols == ["cooperative-sticky"]
    }

    /// A member whose heartbeat thread runs.
    pub(super) fn sends_heartbeats(&self) -> bool {
        let in_group = !matches!(
            self.doing,
            ClientState::Idle | ClientState::Joining | ClientState::Stopped
        );
        in_group && self.member_id.is_some() && self.pending_heartbeat.is_none()
    }

    pub(super) fn heartbeat(&self) -> Option<Request> {
        Some(Request::Heartbeat(HeartbeatRequest {
            member_id: self.member_id.clone()?,
            instance_id: self.instance_id.clone(),
            generation: self.generation?,
        }))
    }

    pub(super) fn leave(&mut self) -> Option<Request> {
        self.stop();
        Some(Request::Leave(LeaveRequest {
            members: vec![LeavingMember {
                member_id: Some(self.member_id.clone()?),
                instance_id: self.instance_id.clone(),
                reason: None,
            }],
        }))
    }

    pub(super) fn stop(&mut self) {
        self.doing = ClientState::Stopped;
        self.owned.clear();
        self.pending = None;
    }

    /// Returns the client's next request.
    pub(super) fn wake(&mut self) -> Option<Request> {
        match std::mem::replace(&mut self.doing, ClientState::Syncing) {
            ClientState::Idle | ClientState::Busy => Some(self.join()),
            ClientState::Computing(assignments) => Some(Request::Sync(SyncRequest {
                member_id: self.member_id.clone()?,
                instance_id: self.instance_id.clone(),
                generation: self.generation?,
                protocol_type: Some("consumer".to_owned()),
                protocol: self.protocol.clone(),
                assignments,
            })),
            other => {
                self.doing = other;
                None
            }
        }
    }

    /// Joins, or joins again. An eager member gives everything up before.
    pub(super) fn join(&mut self) -> Request {
        if !self.is_cooperative() {
            self.owned.clear();
        }
        self.doing = ClientState::Joining;
        let protocols = self.protocols.iter().map(|name| Protocol {
            name: (*name).to_owned(),
            metadata: encode(&self.subscriber(name)),
        });
        Request::Join(JoinRequest {
            member_id: self.member_id.clone(),
            instance_id: self.instance_id.clone(),
            client_id: self.name.clone(),
            client_host: "/127.0.0.1".to_owned(),
            session_timeout: self.session_timeout,
            rebalance_timeout: self.rebalance_timeout,
            protocol_type: "consumer".to_owned(),
            protocols: protocols.collect(),
            requires_known_member_id: self.requires_known_member_id,
            supports_skip_assignment: self.supports_skip_assignment,
            reason: None,
        })
    }

    fn subscriber(&self, protocol: &str) -> Subscriber {
        let (owned, generation) = match protocol {
            "sticky" => (self.previous.clone(), self.previous_generation),
            "cooperative-sticky" => {
                let owned = self.owned.iter().cloned().collect();
                (owned, self.previous_generation)
            }
            _ => (Vec::new(), None),
        };
        Subscriber {
            owned,
            generation,
            ..Subscriber::new("", self.topics.clone())
        }
    }

    /// Resets a client that was removed from the group and lost its partitions.
    fn reset(&mut self, forgets_id: bool) {
        if forgets_id {
            self.member_id = None;
        }
        self.generation = None;
        self.previous_generation = None;
        self.owned.clear();
    }

    /// Handles a JoinGroup or SyncGroup response.
    pub(super) fn take(
        &mut self,
        response: Response,
        topics: &PartitionCounts,
        random: &mut StdRng,
    ) -> NextAction {
        self.pending = None;
        match response {
            Response::Reply(Reply::Join(Ok(joined))) => self.take_joined(joined, topics, random),
            Response::Reply(Reply::Sync(Ok(synced))) => self.take_assignment(&synced),
            Response::Reply(Reply::Join(Err(error)) | Reply::Sync(Err(error))) => {
                self.take_error(&error, random)
            }
            // The outcome is unknown, so start over.
            Response::Disconnected => self.retry(random),
            Response::Reply(Reply::Heartbeat(_) | Reply::Leave(_)) => NextAction::Nothing,
        }
    }

    fn take_joined(
        &mut self,
        joined: Joined,
        topics: &PartitionCounts,
        random: &mut StdRng,
    ) -> NextAction {
        let leads = joined.leader.as_ref() == Some(&joined.member_id) && !joined.skip_assignment;
        let mut assignments = Vec::new();
        if leads {
            let assign = assignor(joined.protocol.as_deref().unwrap());
            let members: Vec<Subscriber> = joined.members.iter().map(decode).collect();
            let shares = assign(topics, &members);
            assignments = shares
                .into_iter()
                .map(|(id, share)| Assignment {
                    member_id: MemberId::new(id),
                    assignment: encode_partitions(&share),
                })
                .collect();
        }
        self.member_id = Some(joined.member_id);
        self.generation = Some(joined.generation);
        self.protocol = joined.protocol;
        self.doing = ClientState::Computing(assignments);
        NextAction::Wake(match random.random_range(0..20) {
            0 if self.is_slow => Duration::from_millis(random.random_range(0..40_000)),
            1..4 if self.is_slow => Duration::from_millis(random.random_range(0..6_000)),
            _ => Duration::from_millis(random.random_range(0..50)),
        })
    }

    fn take_assignment(&mut self, synced: &Synced) -> NextAction {
        let assigned: BTreeSet<TopicPartition> =
            decode_partitions(&synced.assignment).into_iter().collect();
        let gives_up = self.owned.difference(&assigned).next().is_some();
        self.previous = assigned.iter().cloned().collect();
        self.previous_generation = self.generation;
        self.owned = assigned;
        if gives_up {
            // A cooperative member rejoins after revoking, so that the partitions can be
            // reassigned.
            self.doing = ClientState::Idle;
            return NextAction::Wake(Duration::ZERO);
        }
        self.doing = ClientState::Running;
        NextAction::Nothing
    }

    fn take_error(&mut self, error: &ClassicError, random: &mut StdRng) -> NextAction {
        match (error.code(), error) {
            (_, ClassicError::MemberIdRequired { member_id }) => {
                self.member_id = Some(member_id.clone());
                self.doing = ClientState::Idle;
                NextAction::Wake(Duration::ZERO)
            }
            (ErrorCode::UnknownMemberId, _) => {
                self.reset(true);
                self.retry(random)
            }
            (ErrorCode::IllegalGeneration, _) => {
                self.reset(false);
                self.retry(random)
            }
            (
                ErrorCode::RebalanceInProgress
                | ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable,
                _,
            ) => self.retry(random),
            (
                ErrorCode::FencedInstanceId
                | ErrorCode::GroupMaxSizeReached
                | ErrorCode::InconsistentGroupProtocol,
                _,
            ) => {
                self.stop();
                NextAction::Nothing
            }
            (code, _) => panic!("no client expects {code}: {error}"),
        }
    }

    fn retry(&mut self, random: &mut StdRng) -> NextAction {
        self.doing = ClientState::Idle;
        NextAction::Wake(Duration::from_millis(random.random_range(0..200)))
    }

    /// Handles a Heartbeat response.
    pub(super) fn take_heartbeat(
        &mut self,
        response: &Response,
        random: &mut StdRng,
    ) -> NextAction {
        self.pending_heartbeat = None;
        let Response::Reply(Reply::Heartbeat(Err(error))) = response else {
            return NextAction::Nothing;
        };
        let is_running = self.doing == ClientState::Running;
        match error.code() {
            ErrorCode::FencedInstanceId => {
                self.stop();
                NextAction::Nothing
            }
            ErrorCode::UnknownMemberId if is_running => {
                self.reset(true);
                self.retry(random)
            }
            ErrorCode::IllegalGeneration if is_running => {
                self.reset(false);
                self.retry(random)
            }
            ErrorCode::RebalanceInProgress if is_running => match random.random_range(0..10) {
                0 if self.is_slow => {
                    self.doing = ClientState::Busy;
                    NextAction::Wake(Duration::from_millis(random.random_range(0..120_000)))
                }
                _ => self.retry(random),
            },
            // A syncing client gets the same error from SyncGroup, and a busy one does not poll.
            _ => NextAction::Nothing,
        }
    }
}
