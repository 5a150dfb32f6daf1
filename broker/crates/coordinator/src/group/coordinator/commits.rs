//! OffsetCommit and TxnOffsetCommit, and validation for OffsetFetch.

use corelog_runtime::Instant;
use corelog_types::{GroupId, MemberId};

use super::CoordinatorError;
use super::command::{Commit, MemberIdentity, Response};
use super::group::{Group, GroupContext, Members, unknown_member};
use crate::group::classic::{self, CommitIdentity};
use crate::group::consumer::{GroupError, Topics};

/// The epoch that non-members send.
const NO_EPOCH: i32 = -1;

impl Group {
    pub(super) fn commit(
        &mut self,
        by: &MemberIdentity,
        commits: Vec<Commit>,
        scope: &mut GroupContext<'_>,
    ) -> Result<Response, CoordinatorError> {
        let (group_id, context) = (scope.group_id, scope.context);
        match by.is_anonymous() && self.has_members() {
            true => self.check_copies(group_id, &commits)?,
            false => self.check_commit(group_id, by, false, context.now)?,
        }
        check_topics(&commits, context.topics)?;
        for commit in commits {
            let offsets = &mut self.offsets;
            offsets.commit(group_id, commit, context.unix_millis, scope.records);
        }
        Ok(Response::OffsetsCommitted)
    }

    /// Builds the records of a transactional commit. The caller applies them.
    pub(super) fn commit_in_transaction(
        &mut self,
        by: &MemberIdentity,
        commits: Vec<Commit>,
        scope: &mut GroupContext<'_>,
    ) -> Result<Response, CoordinatorError> {
        let (group_id, context) = (scope.group_id, scope.context);
        // Producers older than KIP-447 send no member id.
        if !by.is_anonymous() {
            self.check_commit(group_id, by, true, context.now)?;
        }
        check_topics(&commits, context.topics)?;
        for commit in commits {
            let offsets = &mut self.offsets;
            let record = offsets.prepare(group_id, commit, context.unix_millis, scope.records);
            scope.in_transaction.push(record);
        }
        Ok(Response::OffsetsCommitted)
    }

    /// From outside, a group with members takes only the copied offsets of mirrors that they do not
    /// read yet.
    fn check_copies(&self, group_id: &GroupId, commits: &[Commit]) -> Result<(), CoordinatorError> {
        let are_copies = commits.first().is_some_and(|it| it.copy.is_some());
        match are_copies.then(|| self.subscribed_topics()).flatten() {
            Some(read) if !commits.iter().any(|it| read.contains(&it.topic)) => Ok(()),
            _ => Err(CoordinatorError::HasMembers(group_id.clone())),
        }
    }

    fn check_commit(
        &mut self,
        group_id: &GroupId,
        by: &MemberIdentity,
        is_transactional: bool,
        now: Instant,
    ) -> Result<(), CoordinatorError> {
        match &mut self.members {
            Members::Share(_) => unreachable!("a share group refuses commits earlier"),
            Members::None => match (&by.epoch, &by.member_id) {
                (None, _) => Ok(()),
                (Some(_), Some(member_id)) => Err(unknown_member(group_id, member_id)),
                (Some(_), None) => Err(GroupError::InvalidRequest {
                    what: "a commit names an epoch and no member".to_owned(),
                }
                .into()),
            },
            Members::Consumer(group) => {
                let nobody = MemberId::new("");
                let member_id = by.member_id.as_ref().unwrap_or(&nobody);
                Ok(group.check_commit(member_id, by.epoch.unwrap_or(NO_EPOCH))?)
            }
            Members::Classic(group) => {
                let claim = CommitIdentity {
                    member_id: by.member_id.clone(),
                    instance_id: by.instance_id.clone(),
                    generation: by.epoch,
                    is_transactional,
                };
                Ok(group.check_commit(now, &claim)?)
            }
        }
    }

    fn has_members(&self) -> bool {
        match &self.members {
            Members::None | Members::Share(_) => false,
            Members::Consumer(group) => !group.is_empty(),
            Members::Classic(group) => !matches!(
                group.state(),
                classic::GroupState::Empty | classic::GroupState::Dead
            ),
        }
    }

    pub(super) fn check_fetch(&self, by: &MemberIdentity) -> Result<(), CoordinatorError> {
        match &self.members {
            Members::Consumer(group) => {
                let epoch = by.epoch.unwrap_or(NO_EPOCH);
                Ok(group.check_fetch(by.member_id.as_ref(), epoch)?)
            }
            Members::None | Members::Classic(_) | Members::Share(_) => Ok(()),
        }
    }
}

/// Rejects commits for unknown topics: the listener resolved them against a different metadata
/// image.
fn check_topics(commits: &[Commit], topics: &Topics) -> Result<(), CoordinatorError> {
    let is_there = |commit: &Commit| {
        let topic = topics.get(&commit.topic);
        topic.is_some_and(|topic| topic.id == commit.topic_id)
    };
    match commits.iter().find(|commit| !is_there(commit)) {
        Some(commit) => Err(CoordinatorError::TopicChanged {
            topic: commit.topic.clone(),
        }),
        None => Ok(()),
    }
}
