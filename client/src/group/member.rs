//! The part of a group member that `poll` drives: the inner consumer, commits, and adding and
//! revoking partitions.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tracing::warn;
use tracing::{Instrument, debug_span};

use super::callbacks::Callback;
use super::commits::{self, Outcome, wait_for};
use super::member_assignment::{OwnedPartition, TopicIdPartition};
use super::offsets::{self, CommittedOffset, UnknownTopic};
use super::shared::Shared;
use super::{heartbeats, start_offsets};
use crate::consumer::{Beginning, Consumer, ConsumerBatch, ConsumerRecords, SeekTo};
use crate::error::{ConsumeError, GroupError};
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
    pub(super) auto_commit: bool,
    /// A record counts as processed once it is marked, and not when it is polled.
    pub(super) awaits_marks: bool,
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
    pub(super) fn start(shared: Arc<Shared>, reader: Consumer) -> Self {
        let background = &shared.background;
        let span = debug_span!(parent: None, "group_member", group = shared.settings.group_id);
        let tasks = [
            background.spawn(heartbeats::run(Arc::clone(&shared)).instrument(span.clone())),
            background.spawn(start_offsets::run(Arc::clone(&shared)).instrument(span.clone())),
            background.spawn(commits::run(Arc::clone(&shared)).instrument(span)),
        ];
        Self {
            changes: shared.watch(),
            is_behind: true,
            revocation: None,
            to_announce: Vec::new(),
            auto_commit: shared.settings.auto_commit,
            awaits_marks: false,
            next_commit: Instant::now() + shared.settings.auto_commit_interval,
            automatic: None,
            tasks: tasks.map(|it| it.abort_handle()),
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

    /// Takes up to `limit` buffered records without waiting, and returns whether there were any.
    pub(super) fn take_records(
        &mut self,
        limit: usize,
        records: &mut ConsumerRecords,
    ) -> Result<bool, ConsumeError> {
        // Locked first, or a worker's commit could see the new positions without their records.
        let unfinished = self.awaits_marks.then(|| self.shared.unfinished());
        self.reader.take_records(limit, records)?;
        if let Some(mut unfinished) = unfinished {
            unfinished.add_records(records);
        }
        Ok(!records.is_empty())
    }

    /// Like [`take_records`](Self::take_records), with whole batches.
    pub(super) fn take_batches(
        &mut self,
        limit: usize,
        batches: &mut Vec<ConsumerBatch>,
    ) -> Result<bool, ConsumeError> {
        let unfinished = self.awaits_marks.then(|| self.shared.unfinished());
        self.reader.take_batches(limit, batches)?;
        if let Some(mut unfinished) = unfinished {
            batches.iter().for_each(|it| unfinished.add_batch(it));
        }
        Ok(!batches.is_empty())
    }

    /// Completes the change that the listener has been told of.
    pub(super) fn after(&mut self, callback: Callback) {
        match callback {
            Callback::Assigned(_) => self.to_announce.clear(),
            Callback::Revoked(leaving) => {
                self.give_up(&names(&leaving));
                self.revocation = None;
                self.shared
                    .change(|it| it.member_assignment.revoked(&leaving));
            }
            Callback::Lost(_) => self.shared.change(|it| it.member_assignment.clear_lost()),
        }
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
        let revoked: HashSet<&OwnedPartition> = partitions.iter().collect();
        let commit = Some(self.commit_automatically(|it| revoked.contains(it)));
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
        let committed = self.shared.membership().member_assignment.last_committed();
        let is_ahead = |name: &&TopicPartition| {
            let start = committed.get(*name).copied();
            self.reader.returned_until(name) > start.or(self.reader.first_position(name))
        };
        if let Some(ahead) = partitions.iter().find(is_ahead) {
            let abandoned = &mut self.shared.membership().member_assignment.abandoned;
            abandoned.get_or_insert_with(|| ahead.clone());
        }
        self.reader.give_up(partitions);
        for partition in partitions {
            self.shared.unfinished().forget(partition);
        }
        let removed: HashSet<&TopicPartition> = partitions.iter().collect();
        self.to_announce.retain(|name| !removed.contains(name));
    }

    /// Auto-commits the positions of earlier polls, if the interval has elapsed.
    pub(super) fn commit_when_due(&mut self, now: Instant) {
        if !self.auto_commit || now < self.next_commit {
            return;
        }
        self.next_commit = now + self.shared.settings.auto_commit_interval;
        if let Some(automatic) = &mut self.automatic {
            match automatic.try_recv() {
                // The previous auto-commit is still pending. Skip this interval.
                Err(TryRecvError::Empty) => return,
                Ok(Err(error)) => warn!(%error, "positions were not committed"),
                Ok(Ok(())) | Err(TryRecvError::Closed) => {}
            }
        }
        self.automatic = Some(self.commit_automatically(|_| true));
    }

    /// With auto-commit, commits what is new of these partitions. The outcome waits for all earlier
    /// commits in either case.
    fn commit_automatically(&self, includes: impl Fn(&OwnedPartition) -> bool) -> Outcome {
        self.shared.commit_processed(|offsets| {
            offsets.retain(|(owned, _)| self.auto_commit && includes(owned));
            self.shared.retain_uncommitted(offsets);
        })
    }

    /// When `poll` should wake up to commit.
    pub(super) fn next_commit(&self) -> Option<Instant> {
        self.auto_commit.then_some(self.next_commit)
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
                self.reader
                    .seek(&partition.name, SeekTo::Offset(offset))
                    .await?;
                self.shared.unfinished().forget(&partition.name);
            }
        }
        self.reader.forget_returned();
        self.shared.membership().member_assignment.abandoned = None;
        Ok(())
    }

    /// Makes the final auto-commit, if enabled, and waits for all earlier commits.
    pub(super) fn finish_commits(&self) -> impl Future<Output = Result<(), GroupError>> + use<> {
        wait_for(self.commit_automatically(|_| true))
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
        let Some(position) = self.reader.position(partition)? else {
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
    /// Completes the commits that were asked for, and leaves the group.
    fn drop(&mut self) {
        let (shared, tasks) = (Arc::clone(&self.shared), self.tasks.clone());
        let stop = move |shared: &Shared| {
            shared.commits.close();
            tasks.iter().for_each(AbortHandle::abort);
        };
        // A late request to leave would remove the member that has restarted under this id.
        if shared.settings.member_id.is_some() {
            return stop(&shared);
        }
        self.shared.background.spawn(async move {
            let leave = async {
                drop(wait_for(shared.commits.push(&shared, Vec::new())).await);
                shared.change(|it| it.leave(Instant::now()));
                shared.until(|it| !it.is_leaving()).await;
            };
            drop(tokio::time::timeout(shared.settings.consumer.api_timeout, leave).await);
            stop(&shared);
        });
    }
}

pub(super) fn names(partitions: &[OwnedPartition]) -> Vec<TopicPartition> {
    partitions
        .iter()
        .map(|partition| partition.name.clone())
        .collect()
}
