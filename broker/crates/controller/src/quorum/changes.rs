//! The leader's proposals: metadata records and membership changes.
//!
//! Invariant: an entry is computed from the state after all earlier entries, and is appended only
//! in the term in which it was computed. So every entry in the log applies cleanly.

use std::sync::Arc;
use std::time::Duration;

use corelog_metadata::{MetadataImage, MetadataRecord};
use corelog_runtime::Permit;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::{Precondition, ReadPolicy};

use super::members::{self, MemberProgress};
use super::node::Node;
use super::types::{self, Leader, Payload, Raft};
use super::{MembersError, ProposeError, Role};
use crate::store::{EntryKind, Members, MetadataError};

const MAKE_WAY_EVERY: Duration = Duration::from_secs(60);

/// The exclusive right to propose: no other entry is in flight while this is held.
pub(super) struct Turn {
    term: u64,
    permit: Permit,
}

impl Node {
    pub(super) async fn propose(
        &self,
        term: u64,
        after: i64,
        records: &[MetadataRecord],
    ) -> Result<Arc<MetadataImage>, ProposeError> {
        let turn = self.take_turn(term).await?;
        let before = Arc::clone(&self.machine.shown().image);
        if before.offset != after {
            return Err(ProposeError::NotLeader);
        }
        if records.is_empty() {
            return Ok(before);
        }
        let image = Arc::new(before.apply(records).map_err(MetadataError::from)?);
        let kind = EntryKind::records(after + 1, records)?;
        let room = self.while_leading(term, self.disk.check_room(records));
        if let Err(error) = room.await.ok_or_else(|| self.refusal())? {
            drop(turn);
            return Err(match error.is_full() && self.make_way(term).await {
                true => ProposeError::NotLeader,
                false => error.into(),
            });
        }
        // If leadership was lost during the await, other entries may have been applied.
        self.check_leads(term)?;
        self.machine.foresee(kind.clone(), Arc::clone(&image));
        self.commit(turn, kind).await?;
        Ok(image)
    }

    /// Transfers leadership, so that one full disk does not block the whole cluster. Rate-limited:
    /// if all disks are full, each node tries once and then returns the error.
    async fn make_way(&self, term: u64) -> bool {
        let has_tried = (self.made_way.get()).is_some_and(|at| at.elapsed() < MAKE_WAY_EVERY);
        if has_tried || !self.hand_over(term).await {
            return false;
        }
        self.made_way.set(Some(corelog_runtime::now()));
        true
    }

    pub(super) async fn confirm(&self, term: u64) -> Result<(), ProposeError> {
        self.check_leads(term)?;
        let asked = self.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        match self.while_leading(term, asked).await {
            Some(Ok(_)) => self.check_leads(term),
            Some(Err(_)) | None => Err(self.refusal()),
        }
    }

    /// Commits the membership that `decide` returns, and completes any joint consensus that it
    /// starts.
    pub(super) async fn change_members<T>(
        &self,
        decide: impl FnOnce(&Members, &MemberProgress) -> Result<(T, Option<Members>), MembersError>,
    ) -> Result<T, MembersError> {
        let Role::Leads { term } = self.role() else {
            return Err(self.refusal().into());
        };
        let turn = self.take_settled_turn(term).await;
        let turn = turn.map_err(|_| self.refusal())?;
        let (outcome, next) = decide(&self.machine.shown().members, &self.sight())?;
        if let Some(next) = next {
            let is_joint = next.voters.len() > 1;
            self.commit(turn, EntryKind::Members(next)).await?;
            if is_joint {
                let settled = self.take_settled_turn(term).await;
                // The maintenance task may have completed the change, and transferred leadership
                // because this node is no longer a voter.
                if settled.is_err() && self.machine.shown().members.voters.len() > 1 {
                    return Err(ProposeError::Unknown.into());
                }
            }
        }
        Ok(outcome)
    }

    /// Acquires the permit, after completing any joint consensus in progress.
    async fn take_settled_turn(&self, term: u64) -> Result<Turn, ProposeError> {
        loop {
            let turn = self.take_turn(term).await?;
            let state = self.machine.shown();
            let is_joint = state.members.voters.len() > 1;
            match members::next_step(&state.members, &self.sight()).filter(|_| is_joint) {
                Some(next) => self.commit(turn, EntryKind::Members(next)).await?,
                None => return Ok(turn),
            }
        }
    }

    pub(super) async fn take_turn(&self, term: u64) -> Result<Turn, ProposeError> {
        let permit = self.while_leading(term, self.turn.acquire(1)).await;
        self.check_leads(term)?;
        let permit = permit.ok_or(ProposeError::NotLeader)?;
        Ok(Turn { term, permit })
    }

    async fn commit(&self, turn: Turn, kind: EntryKind) -> Result<(), ProposeError> {
        let Turn { term, permit } = turn;
        let node = self.number;
        let appending = append(self.raft.clone(), Leader { term, node }, kind);
        let (sender, outcome) = corelog_runtime::oneshot::channel();
        // Hold the permit while the entry is in flight, even if the caller is cancelled.
        corelog_runtime::spawn(async move {
            drop(sender.send(appending.await));
            drop(permit);
        })
        .detach();
        match self.while_leading(term, outcome).await {
            Some(Ok(Ok(()))) => Ok(()),
            Some(Ok(Err(ProposeError::NotLeader))) => Err(ProposeError::NotLeader),
            _ => Err(self
                .disk
                .failure()
                .map_or(ProposeError::Unknown, Into::into)),
        }
    }

    fn check_leads(&self, term: u64) -> Result<(), ProposeError> {
        match self.can_write(term) {
            true => Ok(()),
            false => Err(self.refusal()),
        }
    }

    fn refusal(&self) -> ProposeError {
        let obstacle = self.disk.obstacle();
        obstacle.map_or(ProposeError::NotLeader, Into::into)
    }
}

/// Returns when the entry is applied, rejected or truncated.
async fn append(raft: Raft, leader: Leader, kind: EntryKind) -> Result<(), ProposeError> {
    let written = if let EntryKind::Members(members) = &kind {
        let in_term = Precondition::CommittedLeaderId {
            committed_leader_id: leader,
        };
        let membership = types::membership(members);
        let written = raft.append_membership(membership, Payload(kind), [in_term]);
        written.await.map_err(|error| error.into_api_error())
    } else {
        let (responder, written) = ProgressResponder::complete_only();
        let write = raft.write(Payload(kind)).with_leader(leader);
        let sent = write.responder(responder).await;
        sent.map_err(|_| ProposeError::NotLeader)?;
        written.await.map_or(Err(None), |it| it.map_err(Some))
    };
    match written {
        Ok(_) => Ok(()),
        Err(None | Some(ClientWriteError::LogEntryDiscarded(_))) => Err(ProposeError::Unknown),
        Err(Some(_)) => Err(ProposeError::NotLeader),
    }
}
