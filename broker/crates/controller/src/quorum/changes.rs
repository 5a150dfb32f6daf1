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

const FULL_DISK_RESIGN_INTERVAL: Duration = Duration::from_secs(60);

/// The exclusive right to propose: no other entry is in flight while this is held.
pub(super) struct ProposalPermit {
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
        let change_lock = self.acquire_permit(term).await?;
        let before = Arc::clone(&self.machine.published().image);
        if before.offset != after {
            return Err(ProposeError::NotLeader);
        }
        if records.is_empty() {
            return Ok(before);
        }
        let image = Arc::new(before.apply(records).map_err(MetadataError::from)?);
        let kind = EntryKind::records(after + 1, records)?;
        let space = self.while_leading(term, self.disk.check_space(records));
        if let Err(error) = space.await.ok_or_else(|| self.rejection())? {
            drop(change_lock);
            return Err(
                match error.is_full() && self.resign_for_full_disk(term).await {
                    true => ProposeError::NotLeader,
                    false => error.into(),
                },
            );
        }
        // If leadership was lost during the await, other entries may have been applied.
        self.check_leads(term)?;
        self.machine
            .cache_proposal(kind.clone(), Arc::clone(&image));
        self.commit(change_lock, kind).await?;
        Ok(image)
    }

    /// Transfers leadership, so that one full disk does not block the whole cluster. Rate-limited:
    /// if all disks are full, each node tries once and then returns the error.
    async fn resign_for_full_disk(&self, term: u64) -> bool {
        let has_tried = (self.resigned_for_full_disk_at.get())
            .is_some_and(|at| at.elapsed() < FULL_DISK_RESIGN_INTERVAL);
        if has_tried || !self.transfer_leadership(term).await {
            return false;
        }
        self.resigned_for_full_disk_at
            .set(Some(corelog_runtime::now()));
        true
    }

    pub(super) async fn confirm(&self, term: u64) -> Result<(), ProposeError> {
        self.check_leads(term)?;
        let asked = self.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        match self.while_leading(term, asked).await {
            Some(Ok(_)) => self.check_leads(term),
            Some(Err(_)) | None => Err(self.rejection()),
        }
    }

    /// Commits the membership that `decide` returns, and completes any joint consensus that it
    /// starts.
    pub(super) async fn change_members<T>(
        &self,
        decide: impl FnOnce(&Members, &MemberProgress) -> Result<(T, Option<Members>), MembersError>,
    ) -> Result<T, MembersError> {
        let Role::Leader { term } = self.role() else {
            return Err(self.rejection().into());
        };
        let change_lock = self.acquire_non_joint_permit(term).await;
        let change_lock = change_lock.map_err(|_| self.rejection())?;
        let (outcome, next) = decide(&self.machine.published().members, &self.progress())?;
        if let Some(next) = next {
            let is_joint = next.voters.len() > 1;
            self.commit(change_lock, EntryKind::Members(next)).await?;
            if is_joint {
                let settled = self.acquire_non_joint_permit(term).await;
                // The maintenance task may have completed the change, and transferred leadership
                // because this node is no longer a voter.
                if settled.is_err() && self.machine.published().members.voters.len() > 1 {
                    return Err(ProposeError::Unknown.into());
                }
            }
        }
        Ok(outcome)
    }

    /// Acquires the permit, after completing any joint consensus in progress.
    async fn acquire_non_joint_permit(&self, term: u64) -> Result<ProposalPermit, ProposeError> {
        loop {
            let change_lock = self.acquire_permit(term).await?;
            let state = self.machine.published();
            let is_joint = state.members.voters.len() > 1;
            match members::next_step(&state.members, &self.progress()).filter(|_| is_joint) {
                Some(next) => self.commit(change_lock, EntryKind::Members(next)).await?,
                None => return Ok(change_lock),
            }
        }
    }

    pub(super) async fn acquire_permit(&self, term: u64) -> Result<ProposalPermit, ProposeError> {
        let permit = self.while_leading(term, self.change_lock.acquire(1)).await;
        self.check_leads(term)?;
        let permit = permit.ok_or(ProposeError::NotLeader)?;
        Ok(ProposalPermit { term, permit })
    }

    async fn commit(
        &self,
        change_lock: ProposalPermit,
        kind: EntryKind,
    ) -> Result<(), ProposeError> {
        let ProposalPermit { term, permit } = change_lock;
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
            false => Err(self.rejection()),
        }
    }

    fn rejection(&self) -> ProposeError {
        let write_error = self.disk.write_error();
        write_error.map_or(ProposeError::NotLeader, Into::into)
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
