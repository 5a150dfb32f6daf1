//! Outgoing Raft RPCs: openraft's network traits, implemented on `peer`.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_peer::{Call, Endpoint, Peers};
use corelog_protocol::BrokerId;
use corelog_runtime::{now, timeout};
use futures_util::future::{Either, select};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{RaftNetworkFactory, RaftNetworkV2};

use super::calls::{
    Answer, AppendEntries, AppendResult, CHUNK_BYTES, Envelope, RequestVote, SnapshotChunk,
    TransferLeader,
};
use super::disk::Disk;
use super::liveness::LEASE;
use super::log::Log;
use super::restart::RestartGuard;
use super::types::{RaftSnapshot, RaftVote, Types};
use crate::store::{EntryId, RaftNodeId, State, Vote};

/// On fast disks. Requests with entries or snapshot chunks must be able to finish on a slow link.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The bounds of the leader's exponential backoff after a failed request.
const RETRY_FIRST: Duration = Duration::from_millis(10);
const RETRY_LONGEST: Duration = Duration::from_millis(320);
/// The delay before reporting the same conflict again, because openraft retries immediately.
const CONFLICT_BACKOFF: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(super) struct Links {
    pub(super) peers: Rc<Peers>,
    pub(super) cluster_id: String,
    pub(super) node: RaftNodeId,
    pub(super) restart: Rc<RestartGuard>,
    pub(super) log: Log,
    pub(super) disk: Rc<Disk>,
}

/// The RPC client for one member.
pub(super) struct Link {
    peers: Rc<Peers>,
    broker: BrokerId,
    envelope: Envelope,
    restart: Rc<RestartGuard>,
    log: Log,
    disk: Rc<Disk>,
    /// The last call was sent, and got no response.
    is_lost: Cell<bool>,
    /// The entry that the member lacked in the last call.
    conflict: Option<EntryId>,
}

impl RaftNetworkFactory<Types> for Links {
    type Network = Link;

    async fn new_client(&mut self, to: RaftNodeId, broker: &BrokerId) -> Link {
        self.to(to, *broker)
    }
}

impl Links {
    pub(super) fn to(&self, to: RaftNodeId, broker: BrokerId) -> Link {
        Link {
            peers: Rc::clone(&self.peers),
            broker,
            envelope: Envelope {
                cluster_id: self.cluster_id.clone(),
                from: self.node,
                to,
            },
            restart: Rc::clone(&self.restart),
            log: self.log.clone(),
            disk: Rc::clone(&self.disk),
            is_lost: Cell::new(false),
            conflict: None,
        }
    }
}

impl Link {
    async fn call<C, T>(&self, call: C) -> Result<T, Unreachable<Types>>
    where
        C: Call<Answer = Answer<T>>,
    {
        let time_limit = self.disk.allow_for(CALL_TIMEOUT);
        let response = (self.peers).call(self.broker, Endpoint::Metadata, &call, time_limit);
        let response = response.await;
        self.is_lost
            .set(response.as_ref().is_err_and(|it| it.may_have_arrived()));
        let cause = match response {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(rejection)) => rejection.to_string(),
            Err(error) => error.to_string(),
        };
        tracing::debug!(broker = %self.broker, %cause, "a call to a member of the quorum failed");
        Err(Unreachable::from_string(cause))
    }

    /// Renews the lease while openraft, here or on the member, waits for a disk or a response.
    pub(super) async fn keep_alive(self, vote: Vote) {
        let call = AppendEntries {
            envelope: self.envelope.clone(),
            vote,
            after: None,
            entries: Vec::new(),
            committed: None,
            is_keep_alive: true,
            is_relayed: false,
        };
        let _ = timeout(LEASE, self.append(call)).await;
    }

    /// Sends a candidate the entries after its `last`. Under a partial cut, it may be the only
    /// voter that reaches a majority.
    ///
    /// A log is a prefix of the log of its last entry's leader. So this request is one that that
    /// leader could have sent, and is as safe as a delayed one.
    pub(super) async fn relay(self, last: Option<EntryId>) {
        let (Some(own), Some((after, entries))) = (self.log.last(), self.log.entries_above(last))
        else {
            return;
        };
        tracing::debug!(broker = %self.broker, "sending a candidate the entries that it lacks");
        let call = AppendEntries {
            envelope: self.envelope.clone(),
            vote: Vote {
                term: own.term,
                node: own.leader,
                is_committed: true,
            },
            after,
            entries,
            committed: None,
            is_keep_alive: false,
            is_relayed: true,
        };
        // The candidate's next pre-vote repeats it.
        let _ = self.call(call).await;
    }

    async fn append(&self, call: AppendEntries) -> Result<AppendResult, Unreachable<Types>> {
        let (vote, sent) = (call.vote, now());
        let appended = self.call(call).await?;
        if !matches!(appended, AppendResult::HigherVote(_)) {
            self.log
                .followers()
                .record_acknowledgement(vote, self.envelope.to, sent);
        }
        Ok(appended)
    }

    /// Sends each entry in a request of its own, which may pass where large packets are lost.
    async fn append_singly(&self, call: AppendEntries) -> Result<AppendResult, Unreachable<Types>> {
        let mut after = call.after;
        for entry in call.entries {
            let single = AppendEntries {
                envelope: self.envelope.clone(),
                after: after.replace(entry.id),
                entries: vec![entry],
                ..call
            };
            match self.append(single).await? {
                AppendResult::Flushed => {}
                rejection => return Ok(rejection),
            }
        }
        Ok(AppendResult::Flushed)
    }

    fn record_delivery(&self, leader: RaftVote) {
        self.log
            .followers()
            .record_delivery(leader.into(), self.envelope.to, self.is_lost.get());
    }

    async fn ask_vote(
        &self,
        request: VoteRequest<Types>,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let call = RequestVote {
            envelope: self.envelope.clone(),
            vote: request.vote.into(),
            last: request.last_log_id.map(Into::into),
            is_pre_vote,
            is_leader_transfer: request.leadership_transfer_from.is_some(),
        };
        if !self.restart.may_elect(call.last) {
            return Err(Unreachable::from_string(
                "this node may lack committed entries of the metadata log, so it does not ask for \
                 votes",
            )
            .into());
        }
        let asked = now();
        let voted = self.call(call).await?;
        let is_void = is_pre_vote
            && (asked.elapsed() > LEASE || !self.log.timer().may_campaign(asked, now()));
        Ok(VoteResponse {
            vote: voted.vote.into(),
            vote_granted: voted.is_granted && !is_void,
            last_log_id: voted.last.map(Into::into),
        })
    }

    async fn send_chunks(
        &self,
        vote: RaftVote,
        state: &State,
    ) -> Result<RaftVote, Unreachable<Types>> {
        let mut rest = Bytes::from(state.encode());
        let length = rest.len() as u64;
        let checksum = crc32c::crc32c(&rest);
        loop {
            let chunk = SnapshotChunk {
                envelope: self.envelope.clone(),
                vote: vote.into(),
                checksum,
                length,
                position: length - rest.len() as u64,
                bytes: rest.split_to(rest.len().min(CHUNK_BYTES)),
            };
            match self.call(chunk).await? {
                Some(vote) => return Ok(vote.into()),
                None if rest.is_empty() => {
                    return Err(Unreachable::from_string(
                        "the quorum member expects more chunks of the metadata snapshot",
                    ));
                }
                None => {}
            }
        }
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Rc<State>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<openraft::raft::AppendResult<Types>, RPCError<Types>> {
        let call = AppendEntries {
            envelope: self.envelope.clone(),
            vote: request.vote.into(),
            after: request.prev_log_id.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            committed: request.leader_commit.map(Into::into),
            is_keep_alive: false,
            is_relayed: false,
        };
        let after = call.after;
        // A replication stream whose entries are purged would send empty requests until one fails.
        if call.entries.is_empty() && self.log.take_missed_read(after) {
            return Err(Unreachable::from_string(
                "the entries that the quorum member needs next were purged from the metadata log",
            )
            .into());
        }
        if self.log.followers().is_silent(now()) {
            return Err(Unreachable::from_string(
                "this controller has lost contact with a majority of the voters",
            )
            .into());
        }
        let newest = call.entries.last().map(|it| it.id);
        let appended = if newest.is_some() {
            let loses_entries = self.log.followers().loses_entries(self.envelope.to);
            let appended = match loses_entries {
                true => self.append_singly(call).await,
                false => self.append(call).await,
            };
            self.record_delivery(request.vote);
            appended?
        } else {
            // openraft sends no further heartbeat until this one has ended.
            let appended = timeout(self.disk.allow_for(option.hard_ttl()), self.append(call)).await;
            appended.map_err(|_| Unreachable::from_string("a heartbeat got no response"))??
        };
        let conflict = after.filter(|_| appended == AppendResult::Conflict);
        if std::mem::replace(&mut self.conflict, conflict) == conflict && conflict.is_some() {
            corelog_runtime::sleep(CONFLICT_BACKOFF).await;
        }
        match (appended, request.prev_log_id) {
            (AppendResult::Flushed, _) => Ok(Ok(newest.or(after).map(Into::into))),
            (AppendResult::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote.into()))),
            (AppendResult::Conflict, Some(log_id)) => {
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            (AppendResult::Conflict, None) => Err(Unreachable::from_string(
                "the quorum member reports a log conflict, but the request named no previous \
                 entry",
            )
            .into()),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(request, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(request, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = Box::pin(self.send_chunks(vote, &snapshot.snapshot));
        match select(Box::pin(cancel), sending).await {
            Either::Left((closed, _)) => Err(closed.into()),
            Either::Right((response, _)) => {
                self.record_delivery(vote);
                Ok(SnapshotResponse::new(response?))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let call = TransferLeader {
            envelope: self.envelope.clone(),
            vote: (*request.from_leader()).into(),
            successor: *request.to_node_id(),
            last: request.last_log_id().copied().map(Into::into),
        };
        Ok(Ok(self.call(call).await?))
    }

    fn backoff(&self) -> Option<Backoff> {
        let longer = |wait: &Duration| Some(RETRY_LONGEST.min(*wait * 2));
        let waits = std::iter::successors(Some(RETRY_FIRST), longer);
        Some(Backoff::new(waits))
    }
}
