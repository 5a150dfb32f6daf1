//! Validates incoming Raft RPCs and passes them to openraft.
//!
//! Invariant: openraft sees only well-formed requests that a member of this cluster addressed to
//! this node number. It treats anything else as an internal bug, and panics.

use std::cell::Cell;
use std::cmp::Ordering;
use std::rc::Rc;

use corelog_metadata::BrokerDefaults;
use corelog_peer::{Call, Reply, Request};
use corelog_runtime::{now, spawn, timeout};
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest};
use openraft::rt::Mutex;

use super::calls::{
    Answer, AppendEntries, AppendResult, Envelope, RequestVote, RpcError, SnapshotChunk,
    TransferLeader, VoteResult,
};
use super::engine::Lock;
use super::liveness::LEASE;
use super::members;
use super::node::Node;
use super::types::{self, Types};
use crate::store::{EntryId, EntryKind, State, Vote};

const SNAPSHOT_BYTES_MAX: u64 = 1 << 30;

/// The bound on received terms and indexes: above any real value, and safe from overflow.
const COUNT_MAX: u64 = u64::MAX / 2;

/// The quorum has lost committed entries, which this node has applied.
#[derive(Debug, thiserror::Error)]
#[error(
    "this node has committed metadata that the controller lacks: another voter's disk was rolled \
     back to an older state while this node was away. To give up those changes, stop this node, \
     run `corelog cluster recover --join` on its data directory, which keeps its partitions, and \
     start it again. The records of topics that only this node knew then go to quarantine"
)]
struct Diverged;

pub(super) struct Inbox {
    defaults: BrokerDefaults,
    /// Also serializes the leader's requests. While a snapshot waits behind an earlier request's
    /// writes, openraft would try to apply the entries that it replaces.
    arriving: Lock<Option<PartialSnapshot>>,
    /// Vote requests that openraft has yet to decide.
    open_votes: Cell<usize>,
}

/// The snapshot chunks received so far.
struct PartialSnapshot {
    checksum: u32,
    bytes: Vec<u8>,
}

impl Inbox {
    pub(super) fn new(defaults: BrokerDefaults) -> Self {
        let arriving = Lock::new(None);
        Self {
            defaults,
            arriving,
            open_votes: Cell::new(0),
        }
    }
}

impl Node {
    pub(super) async fn respond(&self, request: Request) -> Reply {
        match request.kind {
            AppendEntries::KIND => {
                request
                    .answer::<AppendEntries>(async |it| self.append(it).await)
                    .await
            }
            RequestVote::KIND => {
                request
                    .answer::<RequestVote>(async |it| self.vote(it).await)
                    .await
            }
            SnapshotChunk::KIND => {
                let take = async |it| self.receive_chunk(it).await;
                request.answer::<SnapshotChunk>(take).await
            }
            TransferLeader::KIND => {
                request
                    .answer::<TransferLeader>(async |it| self.handle_transfer(it).await)
                    .await
            }
            _ => request.unknown(),
        }
    }

    async fn append(&self, call: AppendEntries) -> Answer<AppendResult> {
        let mut sender = call.vote;
        if call.is_relayed && sender.node != self.number {
            sender.node = call.envelope.from;
        }
        self.check_leader(&call.envelope, sender)?;
        let mut last = call.after;
        check_id(last, call.vote)?;
        for entry in &call.entries {
            check_id(Some(entry.id), call.vote)?;
            let follows = entry.id.index == last.map_or(0, |id| id.index + 1);
            require(follows && Some(entry.id) > last, "entries out of order")?;
            if let EntryKind::Members(members) = &entry.kind {
                require(members::are_valid(members), "voters that are no members")?;
            }
            last = Some(entry.id);
        }
        self.check_may_follow().await?;
        let is_current =
            call.vote.term >= self.log.newest_vote().term && self.disk.failure().is_none();
        if is_current && !call.is_relayed {
            self.log.timer().record_contact(call.vote, now());
        }
        if call.is_keep_alive {
            let follows = is_current && self.inbox.open_votes.get() == 0 && !self.disk.is_stalled();
            return follows
                .then_some(AppendResult::Flushed)
                .ok_or(RpcError::Stopped);
        }
        let mut arriving = self.inbox.arriving.lock().await;
        let ids = call.entries.iter().map(|it| it.id);
        self.check_history(call.vote, ids.chain(call.after))?;
        let has_entries = !call.entries.is_empty();
        let request = AppendEntriesRequest {
            vote: call.vote.into(),
            prev_log_id: call.after.map(Into::into),
            entries: call.entries.into_iter().map(Into::into).collect(),
            leader_commit: call.committed.map(Into::into),
        };
        let appended = match self.raft.append_entries(request).await {
            Ok(Ok(_)) => AppendResult::Flushed,
            Ok(Err(AppendError::Conflict { .. })) => AppendResult::Conflict,
            Ok(Err(AppendError::HigherVote(vote))) => {
                return Ok(AppendResult::HigherVote(vote.into()));
            }
            Err(_) => return Err(RpcError::Stopped),
        };
        if has_entries && appended == AppendResult::Flushed {
            // Drop any partial snapshot from a previous leader.
            *arriving = None;
        }
        Ok(appended)
    }

    async fn vote(&self, call: RequestVote) -> Answer<VoteResult> {
        self.check_sender(&call.envelope, call.vote)?;
        require(!call.vote.is_committed, "a leader that asks for votes")?;
        if self.disk.failure().is_some() {
            return Err(RpcError::Stopped);
        }
        let has_leader = self.log.timer().has_lease(now()) || self.has_majority();
        let may_grant =
            self.restart.may_elect(call.last) && (call.is_leader_transfer || !has_leader);
        if call.is_pre_vote || !may_grant {
            return Ok(VoteResult {
                vote: self.log.vote(),
                is_granted: may_grant && self.grant_pre_vote(&call),
                last: self.last(),
            });
        }
        let request = self.vote_request(call.vote, call.last);
        self.inbox.open_votes.update(|it| it + 1);
        let voted = self.raft.vote(request).await;
        self.inbox.open_votes.update(|it| it - 1);
        let voted = voted.map_err(|_| RpcError::Stopped)?;
        Ok(VoteResult {
            vote: voted.vote.into(),
            is_granted: voted.vote_granted,
            last: voted.last_log_id.map(Into::into),
        })
    }

    /// A request that overrides openraft's lease, as a transfer from the current leader does.
    pub(super) fn vote_request(&self, vote: Vote, last: Option<EntryId>) -> VoteRequest<Types> {
        VoteRequest {
            vote: vote.into(),
            last_log_id: last.map(Into::into),
            leadership_transfer_from: Some(self.log.newest_vote().into()),
        }
    }

    /// Decided without openraft, which would respond only after its writes.
    fn grant_pre_vote(&self, call: &RequestVote) -> bool {
        let own = self.log.newest_vote();
        let is_possible = (call.vote.term > own.term || call.vote == own) && self.can_vote_now();
        let is_granted = is_possible && call.last >= self.last();
        if is_possible
            && !is_granted
            && self.log.timer().record_short_log(own.term, now())
            && let Some(candidate) = self.newest_members().nodes.get(&call.vote.node)
        {
            spawn(
                self.links
                    .to(call.vote.node, candidate.broker)
                    .relay(call.last),
            )
            .detach();
        }
        if is_granted && call.vote.node < self.number {
            self.log.timer().record_yield(now());
        }
        is_granted
    }

    async fn receive_chunk(&self, chunk: SnapshotChunk) -> Answer<Option<Vote>> {
        self.check_leader(&chunk.envelope, chunk.vote)?;
        require(chunk.length <= SNAPSHOT_BYTES_MAX, "a snapshot above 1 GiB")?;
        self.check_may_follow().await?;
        let mut arriving = self.inbox.arriving.lock().await;
        let own = Vote::from(self.report().vote);
        if own.term > chunk.vote.term {
            return Ok(Some(own));
        }
        let checksum = chunk.checksum;
        if chunk.position == 0 {
            let bytes = Vec::new();
            *arriving = Some(PartialSnapshot { checksum, bytes });
        }
        let goes_on = |it: &mut PartialSnapshot| {
            (it.checksum, it.bytes.len() as u64) == (checksum, chunk.position)
        };
        let Some(PartialSnapshot { mut bytes, .. }) = arriving.take_if(goes_on) else {
            return Err(RpcError::Malformed(
                "a metadata snapshot chunk arrived out of order".to_owned(),
            ));
        };
        bytes.extend_from_slice(&chunk.bytes);
        if (bytes.len() as u64) < chunk.length {
            *arriving = Some(PartialSnapshot { checksum, bytes });
            return Ok(None);
        }
        let state = State::decode(&bytes, self.inbox.defaults.clone())
            .map_err(|error| RpcError::Malformed(error.to_string()))?;
        drop(bytes);
        check_id(state.id, chunk.vote)?;
        require(
            members::are_valid(&state.members),
            "voters that are no members",
        )?;
        require(
            *state.image.cluster_id == *self.cluster_id,
            "another cluster's snapshot",
        )?;
        self.check_history(chunk.vote, state.id.into_iter())?;
        let snapshot = types::snapshot(Rc::new(state));
        let installed = self.raft.install_full_snapshot(chunk.vote.into(), snapshot);
        let installed = installed.await.map_err(|_| RpcError::Stopped)?;
        Ok(Some(installed.vote.into()))
    }

    async fn handle_transfer(&self, call: TransferLeader) -> Answer<()> {
        self.check_leader(&call.envelope, call.vote)?;
        let last = call.last.map(Into::into);
        let request = TransferLeaderRequest::new(call.vote.into(), call.successor, last);
        // If the transfer fails, the voters elect a leader after the election timeout.
        self.log.timer().end_lease(call.vote);
        let taken = self.raft.handle_transfer_leader(request);
        let Ok(taken) = timeout(self.disk.allow_for(LEASE / 2), taken).await else {
            return Ok(());
        };
        taken.map(drop).map_err(|_| RpcError::Stopped)
    }

    /// Stops this node's quorum if the leader's `ids` conflict with entries committed here.
    /// openraft does not check those, and would apply later entries to an image that differs from
    /// the leader's.
    fn check_history(&self, leader: Vote, mut ids: impl Iterator<Item = EntryId>) -> Answer<()> {
        // A deposed leader may have any entries.
        let committed = self
            .machine
            .published()
            .id
            .filter(|it| it.term < leader.term);
        if let Some(committed) = committed
            && leader.term >= self.log.vote().term
            && ids.any(|id| match id.index.cmp(&committed.index) {
                Ordering::Less => id > committed,
                Ordering::Equal => id != committed,
                Ordering::Greater => false,
            })
        {
            self.disk.fail(&Diverged);
            return Err(RpcError::Stopped);
        }
        self.disk
            .failure()
            .map_or(Ok(()), |_| Err(RpcError::Stopped))
    }

    async fn check_may_follow(&self) -> Answer<()> {
        self.may_follow()
            .await
            .then_some(())
            .ok_or(RpcError::Stopped)
    }

    /// Accepts an unknown node number, since this node's membership may be stale.
    fn check_sender(&self, envelope: &Envelope, vote: Vote) -> Answer<()> {
        if envelope.cluster_id != self.cluster_id {
            return Err(RpcError::OtherCluster(self.cluster_id.clone()));
        }
        if envelope.to != self.number {
            return Err(RpcError::OtherNode(self.number));
        }
        if members::is_removed(&self.machine.published().members, envelope.from) {
            return Err(RpcError::Removed);
        }
        let is_own = vote.node == envelope.from && vote.node != self.number;
        require(
            is_own && vote.term < COUNT_MAX,
            "a vote that is not the caller's",
        )
    }

    fn check_leader(&self, envelope: &Envelope, vote: Vote) -> Answer<()> {
        self.check_sender(envelope, vote)?;
        require(vote.is_committed, "a candidate that acts as leader")
    }
}

fn check_id(id: Option<EntryId>, vote: Vote) -> Answer<()> {
    let fits = |id: EntryId| (id.term, id.leader) <= (vote.term, vote.node) && id.index < COUNT_MAX;
    require(id.is_none_or(fits), "an entry of a later leader")
}

fn require(holds: bool, otherwise: &str) -> Answer<()> {
    match holds {
        true => Ok(()),
        false => Err(RpcError::Malformed(otherwise.to_owned())),
    }
}
