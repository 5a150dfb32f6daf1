use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use corelog_collections::InsertAll;
use corelog_runtime::Instant;
use corelog_types::MemberId;

use super::canary::{Canary, is_planted};
use super::error::ClassicError;
use super::migration::MigratingMember;
use super::record::MemberMetadata;
use super::reply::{Joined, Outcome, Reply, Synced};
use super::request::{JoinRequest, Protocol, Token};

/// Fixed overhead charged per member and per protocol, so that empty ones count too.
const FIXED_BYTES: usize = 64;

/// A member of a classic group, with its parked requests.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) instance_id: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
    /// In order of preference. A loaded member has only the selected protocol.
    pub(super) protocols: Vec<Protocol>,
    pub(super) assignment: Bytes,
    /// The member awaits its first JoinGroup response. It cannot heartbeat yet, and its parked
    /// request does not keep it alive.
    pub(super) is_new: bool,
    /// The member has joined this generation but not sent SyncGroup yet.
    pub(super) is_pending_sync: bool,
    /// When the session expires. `None` while a request is parked; the response restarts the
    /// session.
    pub(super) session_deadline: Option<Instant>,
    join: Option<Token>,
    sync: Option<Token>,
}

impl Member {
    pub(super) fn new(request: JoinRequest, session_deadline: Instant) -> Self {
        Self {
            instance_id: request.instance_id,
            client_id: request.client_id,
            client_host: request.client_host,
            session_timeout: request.session_timeout,
            rebalance_timeout: request.rebalance_timeout,
            protocols: copied(request.protocols),
            assignment: Bytes::new(),
            is_new: true,
            is_pending_sync: false,
            session_deadline: Some(session_deadline),
            join: None,
            sync: None,
        }
    }

    /// Creates a member from its record. Its session starts once the group is loaded.
    pub(super) fn recorded(metadata: &MemberMetadata, protocol: &str) -> Self {
        Self {
            instance_id: metadata.instance_id.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            session_timeout: metadata.session_timeout,
            rebalance_timeout: metadata.rebalance_timeout,
            protocols: vec![Protocol {
                name: protocol.to_owned(),
                metadata: metadata.subscription.clone(),
            }],
            assignment: metadata.assignment.clone(),
            is_new: false,
            is_pending_sync: false,
            session_deadline: None,
            join: None,
            sync: None,
        }
    }

    /// Creates a member of a downgraded consumer group. Its session starts when the group does.
    pub(super) fn moved(member: MigratingMember) -> Self {
        Self {
            instance_id: member.instance_id,
            client_id: member.client_id,
            client_host: member.client_host,
            session_timeout: member.session_timeout,
            rebalance_timeout: member.rebalance_timeout,
            protocols: member.protocols,
            assignment: member.assignment,
            is_new: false,
            is_pending_sync: false,
            session_deadline: None,
            join: None,
            sync: None,
        }
    }

    /// Applies a record to an existing member, keeping the state that records do not hold. For a
    /// live member only the assignment changes.
    pub(super) fn take_record(&mut self, metadata: &MemberMetadata, protocol: &str) {
        self.assignment = metadata.assignment.clone();
        if self.metadata(Some(protocol)) != metadata.subscription {
            self.protocols = vec![Protocol {
                name: protocol.to_owned(),
                metadata: metadata.subscription.clone(),
            }];
        }
        self.instance_id.clone_from(&metadata.instance_id);
        self.client_id.clone_from(&metadata.client_id);
        self.client_host.clone_from(&metadata.client_host);
        self.session_timeout = metadata.session_timeout;
        self.rebalance_timeout = metadata.rebalance_timeout;
    }

    pub(super) fn to_record(&self, member_id: MemberId, protocol: Option<&str>) -> MemberMetadata {
        MemberMetadata {
            member_id,
            instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout: self.rebalance_timeout,
            session_timeout: self.session_timeout,
            subscription: self.metadata(protocol),
            assignment: self.assignment.clone(),
        }
    }

    /// Updates the timeouts and protocols of a rejoining member.
    pub(super) fn update(&mut self, request: JoinRequest) {
        self.session_timeout = request.session_timeout;
        self.rebalance_timeout = request.rebalance_timeout;
        self.protocols = copied(request.protocols);
    }

    /// The member's metadata for `protocol`; empty if it does not support it.
    pub(super) fn metadata(&self, protocol: Option<&str>) -> Bytes {
        let chosen = |known: &&Protocol| Some(known.name.as_str()) == protocol;
        let found = self.protocols.iter().find(chosen);
        found.map_or_else(Bytes::new, |known| known.metadata.clone())
    }

    pub(super) fn is_static(&self) -> bool {
        self.instance_id.is_some()
    }

    pub(super) fn waits_for_join(&self) -> bool {
        self.join.is_some()
    }

    pub(super) fn waits(&self) -> bool {
        self.join.is_some() || self.sync.is_some()
    }

    /// Restarts the session timeout, after a request or a response that the member must act on.
    pub(super) fn renew_session(&mut self, now: Instant) {
        self.session_deadline = Some(now + self.session_timeout);
    }

    /// Parks a JoinGroup. An earlier one came from an abandoned connection, and fails with
    /// REBALANCE_IN_PROGRESS.
    pub(super) fn wait_for_join(&mut self, token: Token, outcome: &mut Outcome) {
        if let Some(superseded) = self.join.replace(token) {
            let error = Err(ClassicError::RebalanceInProgress);
            outcome.reply(superseded, Reply::Join(error));
        }
    }

    /// Like [`Member::wait_for_join`], for SyncGroup.
    pub(super) fn wait_for_sync(&mut self, token: Token, outcome: &mut Outcome) {
        self.is_pending_sync = false;
        if let Some(superseded) = self.sync.replace(token) {
            let error = Err(ClassicError::RebalanceInProgress);
            outcome.reply(superseded, Reply::Sync(error));
        }
    }

    /// Completes the parked JoinGroup, if any.
    pub(super) fn respond_to_join(
        &mut self,
        response: impl FnOnce() -> Result<Joined, ClassicError>,
        outcome: &mut Outcome,
    ) {
        let waiting = match is_planted(Canary::RespondedTwice) {
            true => self.join,
            false => self.join.take(),
        };
        if let Some(token) = waiting {
            outcome.reply(token, Reply::Join(response()));
        }
    }

    /// Completes the parked SyncGroup. Returns whether there was one.
    pub(super) fn respond_to_sync(
        &mut self,
        response: impl FnOnce() -> Result<Synced, ClassicError>,
        outcome: &mut Outcome,
    ) -> bool {
        let Some(token) = self.sync.take() else {
            return false;
        };
        outcome.reply(token, Reply::Sync(response()));
        true
    }

    pub(super) fn fail_parked_requests(&mut self, error: &ClassicError, outcome: &mut Outcome) {
        self.respond_to_join(|| Err(error.clone()), outcome);
        self.respond_to_sync(|| Err(error.clone()), outcome);
    }

    /// The size charged against `max_metadata`.
    pub(super) fn metadata_bytes(&self) -> usize {
        let instance_id = self.instance_id.as_deref();
        let texts = [&self.client_id, &self.client_host];
        metadata_bytes(instance_id, texts, &self.protocols)
    }

    /// The size charged against `max_record`, apart from the assignment.
    pub(super) fn record_bytes(&self) -> usize {
        self.metadata_bytes() - unrecorded_bytes(&self.protocols)
    }
}

impl JoinRequest {
    /// The [`Member::record_bytes`] of the member that this request would create.
    pub(super) fn record_bytes(&self) -> usize {
        self.metadata_bytes() - unrecorded_bytes(&self.protocols)
    }

    /// The [`Member::metadata_bytes`] of the member that this request would create.
    pub(in crate::group) fn metadata_bytes(&self) -> usize {
        let instance_id = self.instance_id.as_deref();
        let texts = [&self.client_id, &self.client_host];
        metadata_bytes(instance_id, texts, &self.protocols)
    }
}

/// The names of `offered` that are in each of `others`.
pub(in crate::group) fn shared_names<'a>(
    offered: &'a [Protocol],
    others: impl Iterator<Item = &'a [Protocol]>,
) -> BTreeSet<&'a str> {
    let names = |protocols: &'a [Protocol]| protocols.iter().map(|protocol| &*protocol.name);
    others.fold(names(offered).insert_all(), |shared, other| {
        let other = names(other).filter(|name| shared.contains(name));
        other.insert_all()
    })
}

/// Copies the metadata, so that the request's memory is released while the member lives on.
pub(in crate::group) fn copied(mut protocols: Vec<Protocol>) -> Vec<Protocol> {
    for protocol in &mut protocols {
        protocol.metadata = Bytes::copy_from_slice(&protocol.metadata);
    }
    protocols
}

/// The size charged against `max_metadata` for a member with these fields.
pub(in crate::group) fn metadata_bytes(
    instance_id: Option<&str>,
    texts: [&String; 2],
    protocols: &[Protocol],
) -> usize {
    let bytes = |protocol: &Protocol| FIXED_BYTES + protocol.name.len() + protocol.metadata.len();
    FIXED_BYTES
        + instance_id.map_or(0, str::len)
        + texts.map(String::len).iter().sum::<usize>()
        + protocols.iter().map(bytes).sum::<usize>()
}

/// The metadata of all protocols but the largest: a record holds only the selected one.
fn unrecorded_bytes(protocols: &[Protocol]) -> usize {
    let sizes = protocols.iter().map(|it| it.metadata.len());
    sizes.clone().sum::<usize>() - sizes.max().unwrap_or(0)
}
