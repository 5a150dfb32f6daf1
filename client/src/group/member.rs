//! The part of a group member that `poll` drives: the inner consumer, commits, and adding and
//! revoking partitions.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_protocol::Offset;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tracing::warn;

use super::commits::Outcome;
use super::member_assignment::{OwnedPartition, TopicIdPartition};
use super::offsets::{self, CommittedOffset, UnknownTopic};
use super::shared::Shared;
use super::transactional::GroupOffsets;
use crate::consumer::{Beginning, Consumer, SeekTo};
use crate::error::GroupError;
use crate::record::TopicPartition;

pub(super) struct Member {
    pub(super) shared: Arc<Shared>,
    pub(super) reader: Consumer,
    pub(super) changes: watch::Receiver<u64>,
    /// The membership has changed since the last reconciliation.
    pub(super) is_behind: bool,
    pub(super) revocation: Option<Revocation>,
    /// Assigned partitions that the listener has not been notified of.
    pub(super) to_announce: Vec<TopicPartition>,
    /// The first partition since the last rewind that was revoked or lost with polled but
    /// uncommitted records.
    pub(super) abandoned: Option<TopicPartition>,
    /// The time of the next auto-commit.
    next_commit: Instant,
    automatic: Option<Outcome>,
    tasks: [AbortHandle; 3],
}

/// Partitions being revoked, and their pending commit.
pub(super) struct Revocation {
    pub(super) partitions: Vec<OwnedPartition>,
    commit: Option<Outcome>,
}

impl Member {
    pub(super) fn new(shared: Arc<Shared>, reader: Consumer, tasks: [AbortHandle; 3]) -> Self {
        Self {
            changes: shared.watch(),
            is_behind: true,
            revocation: None,
            to_announce: Vec::new(),
            abandoned: None,
            next_commit: Instant::now() + shared.settings.auto_commit.unwrap_or_default(),
            automatic: None,
            tasks,
            shared,
            reader,
        }
    }

    /// Whether the membership may have changed since the last reconciliation.
    pub(super) fn is_behind(&mut self) -> bool {
        if self.changes.has_changed().unwrap_or(false) {
            self.changes.borrow_and_update();
            self.is_behind = true;
        }
        self.is_behind
    }

    /// Starts consuming the incoming partitions that are ready, and queues their callback.
    pub(super) fn add_assigned(&mut self) {
        let taken = self
            .shared
            .change(|membership| membership.member_assignment.take());
        let mut beginnings = Vec::with_capacity(taken.len());
        for (partition, start) in taken {
            let committed = start.committed;
            let beginning = Beginning {
                topic_id: partition.id.topic_id,
                at: committed.as_ref().map(|it| SeekTo::Offset(it.offset)),
                epoch: committed.and_then(|it| it.leader_epoch),
            };
            self.to_announce.push(partition.name.clone());
            beginnings.push((partition.name, beginning));
        }
        self.reader.add_assigned(beginnings);
    }

    /// Stops returning records of these partitions, and auto-commits their positions if enabled.
    /// The caller's earlier commits complete first.
    pub(super) fn begin_revocation(&mut self, partitions: Vec<OwnedPartition>) {
        self.reader.withhold(&names(&partitions));
        let mut offsets = match self.shared.settings.auto_commit {
            Some(_) => self.uncommitted(),
            None => Vec::new(),
        };
        let revoked: HashSet<&OwnedPartition> = partitions.iter().collect();
        offsets.retain(|(owned, _)| revoked.contains(owned));
        let has_nothing_to_wait_for = offsets.is_empty() && self.shared.commits.is_idle();
        let commit = match has_nothing_to_wait_for {
            true => None,
            false => self.push(offsets).ok(),
        };
        self.revocation = Some(Revocation { partitions, commit });
    }

    /// Returns the partitions being revoked, once their commit has succeeded or failed.
    pub(super) fn revocable(&mut self) -> Option<Vec<OwnedPartition>> {
        let revocation = self.revocation.as_mut()?;
        if let Some(commit) = &mut revocation.commit {
            match commit.try_recv() {
                Err(TryRecvError::Empty) => return None,
                Ok(Err(error)) => {
                    warn!(%error, "positions were not committed: their records will be read again");
                }
                Ok(Ok(())) | Err(TryRecvError::Closed) => {}
            }
            revocation.commit = None;
        }
        Some(revocation.partitions.clone())
    }

    /// Removes partitions from the inner consumer.
    pub(super) fn give_up(&mut self, partitions: &[TopicPartition]) {
        if self.abandoned.is_none() {
            let committed = self.shared.membership().member_assignment.last_committed();
            let is_ahead = |name: &&TopicPartition| {
                let start = committed.get(*name).copied();
                self.reader.returned_until(name) > start.or(self.reader.first_position(name))
            };
            self.abandoned = partitions.iter().find(is_ahead).cloned();
        }
        self.reader.give_up(partitions);
        let removed: HashSet<&TopicPartition> = partitions.iter().collect();
        self.to_announce.retain(|name| !removed.contains(name));
    }

    /// Auto-commits the positions of earlier polls, if the interval has elapsed.
    pub(super) fn commit_when_due(&mut self) {
        let Some(interval) = self.shared.settings.auto_commit else {
            return;
        };
        let now = Instant::now();
        if now < self.next_commit {
            return;
        }
        self.next_commit = now + interval;
        if let Some(automatic) = &mut self.automatic {
            match automatic.try_recv() {
                // The previous auto-commit is still pending. Skip this interval.
                Err(TryRecvError::Empty) => return,
                Ok(Err(error)) => warn!(%error, "positions were not committed"),
                Ok(Ok(())) | Err(TryRecvError::Closed) => {}
            }
        }
        let offsets = self.uncommitted();
        self.automatic = if offsets.is_empty() {
            None
        } else {
            self.push(offsets).ok()
        };
    }

    /// When `poll` should wake up to commit.
    pub(super) fn next_commit(&self) -> Option<Instant> {
        self.shared.settings.auto_commit.map(|_| self.next_commit)
    }

    /// The position of every partition that is owned and has one.
    pub(super) fn positions(&self) -> Vec<(OwnedPartition, CommittedOffset)> {
        let owned = self.owned_by_name();
        let progress = self.reader.progress().into_iter();
        progress
            .filter_map(|progress| {
                let owned = owned.get(&progress.partition)?;
                let committed = CommittedOffset {
                    leader_epoch: progress.epoch,
                    ..CommittedOffset::from(progress.position)
                };
                Some((owned.clone(), committed))
            })
            .collect()
    }

    /// The position of every partition that was polled from, whether or not it is still owned.
    pub(super) fn offsets(&self) -> GroupOffsets {
        self.offsets_with_overrides(BTreeMap::new())
    }

    pub(super) fn offsets_with_overrides(
        &self,
        instead: BTreeMap<TopicPartition, CommittedOffset>,
    ) -> GroupOffsets {
        let positions = self.reader.progress().into_iter().map(|progress| {
            let committed = CommittedOffset {
                leader_epoch: progress.epoch,
                ..CommittedOffset::from(progress.position)
            };
            (progress.partition, committed)
        });
        let mut offsets: BTreeMap<_, _> = positions.insert_all();
        offsets.extend(instead);
        GroupOffsets::of_member(self, offsets)
    }

    /// Fetches the offsets from the coordinator, since a commit whose response was lost may have
    /// changed them.
    pub(super) async fn rewind(&mut self) -> Result<(), GroupError> {
        let owned = self.shared.membership().member_assignment.owned();
        let names = owned.iter().map(|it| (it.id, it.name.clone())).collect();
        let mut committed = offsets::fetch(&self.shared, &names, UnknownTopic::HasNoOffset).await?;
        // Fall back to the cached offsets: a newly started coordinator may not know an existing
        // topic yet.
        let known = self.shared.membership().member_assignment.last_committed();
        for partition in owned {
            let committed = committed.remove(&partition.name).flatten();
            if let Some(committed) = &committed {
                let member_assignment = &mut self.shared.membership().member_assignment;
                member_assignment.record_committed(&partition, committed.offset);
            }
            let first = self.reader.first_position(&partition.name);
            let known = known.get(&partition.name).copied();
            if let Some(offset) = committed.map(|it| it.offset).or(known).or(first) {
                self.seek(&partition.name, SeekTo::Offset(offset)).await?;
            }
        }
        self.reader.forget_returned();
        self.abandoned = None;
        Ok(())
    }

    /// The positions that the coordinator does not have yet.
    fn uncommitted(&self) -> Vec<(OwnedPartition, CommittedOffset)> {
        let mut positions = self.positions();
        let membership = self.shared.membership();
        positions.retain(|(owned, at)| {
            !membership
                .member_assignment
                .is_committed(owned.id, at.offset)
        });
        positions
    }

    pub(super) fn owned_by_name(&self) -> HashMap<TopicPartition, OwnedPartition> {
        let owned = self.shared.membership().member_assignment.owned();
        owned
            .into_iter()
            .map(|owned| (owned.name.clone(), owned))
            .collect()
    }

    pub(super) fn push(
        &self,
        offsets: Vec<(OwnedPartition, CommittedOffset)>,
    ) -> Result<Outcome, GroupError> {
        self.shared.commits.push(&self.shared, offsets)
    }

    /// Resolves topic names to owned partitions. Fails if one is not owned.
    pub(super) fn named_offsets(
        &self,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<Vec<(OwnedPartition, CommittedOffset)>, GroupError> {
        let owned = self.owned_by_name();
        offsets
            .iter()
            .map(|(name, offset)| match owned.get(name) {
                Some(owned) => Ok((owned.clone(), offset.clone())),
                None => Err(GroupError::NotOwned {
                    group: self.shared.settings.group_id.clone(),
                    partition: name.clone(),
                    reason: self
                        .shared
                        .membership()
                        .member_assignment
                        .why_not_owned()
                        .to_owned(),
                }),
            })
            .collect()
    }

    pub(super) async fn commit(&self) -> Result<(), GroupError> {
        wait_for(self.push(self.positions())?).await
    }

    pub(super) async fn commit_offsets(
        &self,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<(), GroupError> {
        wait_for(self.push(self.named_offsets(offsets)?)?).await
    }

    /// Makes the final auto-commit, if enabled, and waits for all earlier commits.
    pub(super) async fn finish_commits(&self) -> Result<(), GroupError> {
        let last = match self.shared.settings.auto_commit {
            Some(_) => self.uncommitted(),
            None => Vec::new(),
        };
        wait_for(self.push(last)?).await
    }

    pub(super) fn position(
        &self,
        partition: &TopicPartition,
    ) -> Result<Option<Offset>, GroupError> {
        Ok(self.reader.position(partition)?)
    }

    pub(super) async fn seek(
        &mut self,
        partition: &TopicPartition,
        to: SeekTo,
    ) -> Result<(), GroupError> {
        Ok(self.reader.seek(partition, to).await?)
    }

    pub(super) async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<HashMap<TopicPartition, Option<CommittedOffset>>, GroupError> {
        self.reader.check_exist(partitions).await?;
        let image = self.shared.cluster.image();
        let ids = partitions.iter().filter_map(|partition| {
            let topic = image.topics.get(&partition.topic)?;
            let id = TopicIdPartition {
                topic_id: topic.id,
                partition: partition.partition,
            };
            Some((id, partition.clone()))
        });
        offsets::fetch(&self.shared, &ids.collect(), UnknownTopic::AskAgain).await
    }

    pub(super) async fn lag(&self, partition: &TopicPartition) -> Result<Option<u64>, GroupError> {
        let Some(position) = self.position(partition)? else {
            return Ok(None);
        };
        let ends = self
            .reader
            .end_offsets(std::slice::from_ref(partition))
            .await?;
        Ok(ends.get(partition).map(|end| {
            // The position may briefly exceed the end offset after a truncation.
            u64::try_from(end.distance_from(position)).unwrap_or(0)
        }))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

pub(super) fn names(partitions: &[OwnedPartition]) -> Vec<TopicPartition> {
    partitions
        .iter()
        .map(|partition| partition.name.clone())
        .collect()
}

/// The commit task only drops the sender when the consumer is closed.
pub(super) async fn wait_for(outcome: Outcome) -> Result<(), GroupError> {
    outcome.await.unwrap_or(Err(GroupError::Closed))
}
