//! Request handlers of the active controller, for other nodes and for its own broker.

use std::time::Duration;

use corelog_metadata::DirectoryId;
use corelog_metadata::cluster::{ControllerError, VoterChange};
use corelog_metadata::command::{Command, Outcome};
use corelog_peer::{Call, Reply, Request};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_runtime::{now, timeout};

use super::bootstrap::{VOTERS, voter_count};
use super::calls::{
    ChangeVoters, Execute, ExecuteResponse, Heartbeat, Join, LeaseHeartbeat, ProbeLink, Register,
    ReportLoad, ViewAutomation, ViewCluster,
};
use super::decide::brokers::{check_directory, check_level};
use super::decide::unregister::reject_running;
use super::event_loop::ControllerEvent;
use super::handle::Controller;
use super::node::{id_in_use, identify};
use super::quorum::{MembersError, Quorum, Role};
use super::store::{Member, RaftNodeId};

/// How long a response waits for the other brokers to apply the change, because the client may
/// contact any of them next. Raised to a sixth of the session timeout where that is longer, as on
/// slow machines.
const PROPAGATION_TIMEOUT: Duration = Duration::from_millis(500);
/// New partitions wait up to two more session timeouts, capped at this total. The forwarding
/// broker's `RESPONSE_TIMEOUT` is twice as long.
const CREATION_TIMEOUT_MAX: Duration = Duration::from_secs(10);

impl Controller {
    pub(super) async fn respond(&self, request: Request) -> Reply {
        match request.kind {
            kind if Quorum::handles(kind) => self.quorum.respond(request).await,
            Heartbeat::KIND => {
                let heard = async |heartbeat| self.handle_heartbeat(heartbeat);
                request.answer::<Heartbeat>(heard).await
            }
            LeaseHeartbeat::KIND => {
                let confirmation = async |call: LeaseHeartbeat| {
                    let sender = call.heartbeat.broker;
                    let mut confirmation = self.confirmation(self.handle_heartbeat(call.heartbeat));
                    confirmation.disk_waits = self.exchange_disk_waits(sender, call.disk_wait_ms);
                    confirmation
                };
                request.answer::<LeaseHeartbeat>(confirmation).await
            }
            ProbeLink::KIND => request.answer::<ProbeLink>(async |_| ()).await,
            ReportLoad::KIND => {
                let report = async |call| self.report_load(call).await;
                request.answer::<ReportLoad>(report).await
            }
            Execute::KIND => {
                let decided = async |call: Execute| self.decide(call.command).await;
                request.answer::<Execute>(decided).await
            }
            Join::KIND => {
                request
                    .answer::<Join>(async |it| self.admit(it).await)
                    .await
            }
            Register::KIND => {
                request
                    .answer::<Register>(async |it| self.handle_register(it).await)
                    .await
            }
            ChangeVoters::KIND => {
                let changed = async |ChangeVoters(change)| self.set_vote(change).await;
                request.answer::<ChangeVoters>(changed).await
            }
            ViewAutomation::KIND => {
                let view = async |call: ViewAutomation| self.own_automation_view(call.0).await;
                request.answer::<ViewAutomation>(view).await
            }
            ViewCluster::KIND => {
                request
                    .answer::<ViewCluster>(async |_| self.local_view())
                    .await
            }
            _ => request.unknown(),
        }
    }

    pub(super) async fn decide(
        &self,
        command: Command,
    ) -> Result<ExecuteResponse, ControllerError> {
        let concerns_others = command.concerns_other_brokers();
        let creates_partitions = command.creates_user_partitions();
        let (removed, abandons) = match command {
            Command::UnregisterBroker {
                id,
                abandon_partitions,
            } => (self.member(id), abandon_partitions),
            _ => (None, false),
        };
        if let Some(member) = removed
            && self.is_running(member).await
        {
            self.check_active()?;
            return Ok(ExecuteResponse {
                outcome: reject_running(member.broker),
                offset: self.image().offset,
            });
        }
        if let Command::CreateTopics {
            topics,
            validate_only: false,
        } = &command
        {
            self.wait_for_starting_brokers(topics).await?;
        }
        if let Command::RestoreTopic {
            topic,
            validate_only: false,
        } = &command
        {
            self.wait_for_starting_brokers(std::slice::from_ref(&topic.topic))
                .await?;
        }
        if let Command::CreateMirrors {
            mirrors,
            validate_only: false,
        } = &command
        {
            let topics = Vec::from_iter(mirrors.iter().map(|it| it.topic.clone()));
            self.wait_for_starting_brokers(&topics).await?;
        }
        // A replacement disk that has joined under this id stays in the quorum: its registration is
        // rejected until the old disk is abandoned.
        let is_new_disk = |it: &Member| abandons && !it.is_in(self.registered_directory(*it));
        let removed = removed.filter(|member| !is_new_disk(member));
        let before = matches!(command, Command::AlterSettings { .. }).then(|| self.image());
        let done = self.submit(self.event_for(command).await).await?;
        if let Some(before) = before.filter(|_| done.has_changed) {
            self.record_change_of_pause(&before);
        }
        let (mut outcome, offset) = (done.outcome.expect("a command has an outcome"), done.offset);
        if let Some(member) = removed {
            outcome = self.remove_member(member, outcome).await?;
        }
        if done.has_changed && concerns_others && self.image().brokers.len() > 1 {
            let session = self.local_node.config.broker_session_timeout;
            let live: Vec<BrokerId> = self.image().live_brokers().map(|it| it.id).collect();
            let time_limit = PROPAGATION_TIMEOUT.max(session / 6);
            let _ = timeout(
                time_limit + self.usual_broker_disk_wait() * 2,
                self.wait_for_propagation(offset),
            )
            .await;
            if creates_partitions {
                let more = (session * 2).min(CREATION_TIMEOUT_MAX.saturating_sub(time_limit));
                let _ = timeout(more, self.wait_for_new_partitions(offset, &live)).await;
            }
        }
        Ok(ExecuteResponse { outcome, offset })
    }

    async fn wait_for_propagation(&self, offset: i64) {
        while !self
            .sessions
            .borrow()
            .all_have_applied(&self.image(), offset)
        {
            self.sessions_changed.notified().await;
        }
    }

    /// Like [`Controller::wait_for_propagation`], but also waits for `live` brokers that were
    /// fenced meanwhile (say, for a slow disk) and still send heartbeats, since they still respond
    /// to clients.
    async fn wait_for_new_partitions(&self, offset: i64, live: &[BrokerId]) {
        let is_everywhere = || {
            let sessions = self.sessions.borrow();
            let lags = |broker: &BrokerId| {
                sessions.is_alive(*broker, now())
                    && sessions
                        .last(*broker)
                        .is_some_and(|it| it.heartbeat.applied < offset)
            };
            sessions.all_have_applied(&self.image(), offset) && !live.iter().any(lags)
        };
        while self.check_active().is_ok() && !is_everywhere() {
            self.sessions_changed.notified().await;
        }
    }

    /// Removes an unregistered broker from the quorum. A voter stays until it is made a learner or
    /// a new disk replaces it. Until then it is a member without a registration, like a dedicated
    /// controller.
    async fn remove_member(
        &self,
        member: Member,
        outcome: Outcome,
    ) -> Result<Outcome, ControllerError> {
        let broker = member.broker;
        match &outcome {
            // A new disk runs under the id, or the broker has started meanwhile.
            Outcome::UnregisterBroker(Ok(_)) if self.is_reachable(member).await => Ok(outcome),
            Outcome::UnregisterBroker(Ok(_)) => {
                if let Err(error) = self.quorum.remove_member(member).await {
                    tracing::warn!(
                        "broker {broker} is unregistered, but could not be removed from the quorum: {error}"
                    );
                }
                Ok(outcome)
            }
            Outcome::UnregisterBroker(Err(error))
                if error.code == ErrorCode::BrokerIdNotRegistered =>
            {
                self.quorum.remove_member(member).await?;
                Ok(Outcome::UnregisterBroker(Ok(0)))
            }
            _ => Ok(outcome),
        }
    }

    /// Whether a process runs on the node's data directory. Probes it, because a starting node
    /// sends no heartbeats yet.
    async fn is_running(&self, member: Member) -> bool {
        let broker = member.broker;
        if broker == self.local_node.config.broker_id
            || self.sessions.borrow().is_alive(broker, now())
        {
            return true;
        }
        let directory = self.registered_directory(member);
        self.is_reachable(Member {
            directory,
            ..member
        })
        .await
    }

    /// The directory id registered under the member's broker id, or else the member's own.
    fn registered_directory(&self, member: Member) -> DirectoryId {
        let image = self.image();
        let registered = image.brokers.get(&member.broker).map(|it| it.directory);
        (registered.filter(|it| *it != DirectoryId::UNKNOWN)).unwrap_or(member.directory)
    }

    async fn is_reachable(&self, member: Member) -> bool {
        let Some(address) = self.address_of(member.broker) else {
            return false;
        };
        let there = identify(&self.peers, &address).await;
        there.is_ok_and(|it| it.broker == member.broker && member.is_in(it.directory))
    }

    /// Handles `Join`. Rejects a node that could not register, since it would displace the data
    /// directory that can.
    async fn admit(&self, join: Join) -> Result<RaftNodeId, ControllerError> {
        let broker = join.member.broker;
        self.check_active()?;
        if let Some(address) = self.address_of(broker)
            && let Ok(there) = identify(&self.peers, &address).await
            && there.broker == broker
            && there.directory != join.folder
        {
            return Err(id_in_use(broker, &address));
        }
        let image = self.image();
        if *image.cluster_id != *join.cluster_id {
            return Err(ControllerError::NoController);
        }
        check_level(&image, join.features)?;
        check_directory(&image, broker, join.folder)?;
        let voters = voter_count(&self.local_node.config);
        let node = self.quorum.admit(join.member, voters).await?;
        self.peers.learn(broker, join.address);
        tracing::info!("node {broker} has joined the cluster");
        Ok(node)
    }

    pub(super) async fn handle_register(&self, call: Register) -> Result<(), ControllerError> {
        let (node, registration) = (call.node, &call.registration);
        let broker = registration.id;
        self.check_active()?;
        if !self.is_member(node, broker) {
            let message = not_a_member_message(broker);
            return Err(ControllerError::refused(
                ErrorCode::InvalidRegistration,
                message,
            ));
        }
        self.check_formed()?;
        let image = self.image();
        if image.brokers.is_empty() {
            self.bootstrapped_at.set(Some(now()));
        }
        let nodes = &self.local_node.config.cluster_nodes;
        let before = image.brokers.get(&broker);
        if let Some(before) = before.filter(|it| it.incarnation != registration.incarnation)
            && !before.fenced
            && broker != self.local_node.config.broker_id
            && let address = nodes.reachable(broker, &before.peer_address())
            && let Ok(there) = identify(&self.peers, &address).await
            && there.incarnation == before.incarnation
        {
            return Err(id_in_use(broker, &address));
        }
        let registered = self.submit(ControllerEvent::Register(call)).await;
        // The registration may wait for probes.
        self.sessions_changed.notify_waiters();
        registered.map(drop)
    }

    /// Rejects a new cluster's first registration until the metadata is as well replicated as
    /// `cluster.nodes` promises.
    fn check_formed(&self) -> Result<(), ControllerError> {
        if !self.image().brokers.is_empty() {
            return Ok(());
        }
        let members = self.quorum.members();
        let mut listed = self.local_node.config.cluster_nodes.iter();
        let wanting = members.nodes.values().filter(|it| it.wants_vote).count();
        let message = match listed.find(|(broker, _)| self.member(*broker).is_none()) {
            Some((broker, address)) => format!(
                "waiting for node {broker} at {address} to join the new cluster: shorten the list of node {} to \
                 begin without it",
                self.local_node.config.broker_id
            ),
            None if wanting < self.local_node.config.controllers_to_discover().len() => {
                "waiting for all of `controller.quorum.bootstrap.servers` to join the new cluster"
                    .to_owned()
            }
            None if wanting >= VOTERS && members.sole_voter().is_some() => {
                "waiting for the voters of the new cluster to catch up".to_owned()
            }
            None => return Ok(()),
        };
        Err(ControllerError::refused(ErrorCode::NotController, message))
    }

    pub(super) async fn set_vote(&self, change: VoterChange) -> Result<(), ControllerError> {
        let VoterChange {
            broker,
            directory,
            votes,
        } = change;
        self.check_active()?;
        let member = self.member(broker);
        if let Some((member, named)) = member.zip(directory)
            && member.directory != named
        {
            let message = format!(
                "node {broker} has the directory id {}, not {named}",
                member.directory
            );
            return Err(ControllerError::refused(ErrorCode::VoterNotFound, message));
        }
        Ok(self.quorum.set_wants_vote(broker, votes).await?)
    }

    pub(super) fn check_active(&self) -> Result<(), ControllerError> {
        match self.quorum.role() {
            Role::Leader { .. } => Ok(()),
            Role::Follower(_) => Err(ControllerError::NoController),
        }
    }

    /// The broker's quorum member; during a disk replacement, the newer one.
    fn member(&self, broker: BrokerId) -> Option<Member> {
        let members = self.quorum.members();
        let newest = members.nodes.values().rfind(|it| it.broker == broker);
        newest.copied()
    }

    pub(super) fn is_member(&self, node: RaftNodeId, broker: BrokerId) -> bool {
        let members = self.quorum.members();
        members
            .nodes
            .get(&node)
            .is_some_and(|it| it.broker == broker)
    }
}

pub(super) fn not_a_member_message(broker: BrokerId) -> String {
    format!(
        "the cluster does not know this data directory as node {broker} any more: the node was removed, another directory \
         has taken its place, or the cluster was recovered without it. Start it with an empty directory, or with its \
         partitions after `corelog cluster recover --join`. Keep this directory, which may have the last copy of some \
         records"
    )
}

impl From<MembersError> for ControllerError {
    fn from(error: MembersError) -> Self {
        match error {
            MembersError::Propose(error) => error.into(),
            MembersError::NoMember(_) => Self::refused(ErrorCode::VoterNotFound, error.to_string()),
            MembersError::Refused(message) => Self::refused(ErrorCode::InvalidRequest, message),
        }
    }
}
