//! What the copier knows of its mirrors. No I/O.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use corelog_client::{BrokerId, Mirror, Offset, PartitionIndex, TopicId, TopicPartition};
use tokio::time::Instant;

use super::partition::Partition;
use super::progress::Progress;
use crate::mirror::Millis;
use crate::mirror::problem::{Failure, Problem};
use crate::mirror::state::{Report, State};

#[derive(Default)]
pub(super) struct Topics {
    pub(super) by_name: BTreeMap<Arc<str>, Box<Topic>>,
}

#[derive(Default)]
pub(super) struct Topic {
    pub(super) mirror: Mirror,
    pub(super) partitions: Vec<Partition>,
    /// When the settings were last made equal. Nothing is copied before the first time.
    pub(super) compared_at: Option<Instant>,
    pub(super) delete_retention: Option<Millis>,
    pub(super) notes: Vec<String>,
    /// Of copying the settings or adding partitions.
    pub(super) failure: Option<Failure>,
    /// Why the source does not have this topic. It ends if the topic returns, because a broker's
    /// metadata may have been outdated.
    pub(super) absence: Option<Problem>,
    /// A fault in the records, and whether it outlasts this process.
    pub(super) stop: Option<(Problem, bool)>,
    /// A partition has resumed without the source's epoch of its last batch.
    pub(super) is_unverified: bool,
    pub(super) promoted_ends: Option<Vec<Offset>>,
    /// Of a promoted topic: when it was last compared, and how many offsets only the source had.
    pub(super) left_behind: Option<(Millis, u64)>,
    pub(super) groups_left_behind: Vec<String>,
    /// The source has become a mirror of this promoted topic.
    pub(super) has_successor: bool,
    pub(super) moved_groups: Vec<String>,
    pub(super) progress: Progress,
    pub(super) copied_bytes: u64,
    pub(super) skipped_offsets: u64,
}

impl Topics {
    /// The topic of `partition`, if it is still the mirror `id` and is not promoted.
    pub(super) fn get(&mut self, partition: &TopicPartition, id: TopicId) -> Option<&mut Topic> {
        let topic = &mut **self.by_name.get_mut(&partition.topic)?;
        let has_partition = (partition.partition.get() as usize) < topic.partitions.len();
        (topic.mirror.id == id && !topic.is_promoted() && has_partition).then_some(topic)
    }

    pub(super) fn copying(
        &mut self,
        partition: &TopicPartition,
        id: TopicId,
    ) -> Option<&mut Topic> {
        self.get(partition, id).filter(|it| it.is_copying())
    }

    /// The partitions of all topics that are being copied.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (TopicPartition, &Topic, &Partition)> {
        let copying = self.by_name.iter().filter(|it| it.1.is_copying());
        copying.flat_map(|(name, topic)| {
            (0..).zip(&topic.partitions).map(move |(index, it)| {
                (
                    TopicPartition::new(Arc::clone(name), PartitionIndex::new(index)),
                    &**topic,
                    it,
                )
            })
        })
    }

    pub(super) fn leaders(&self) -> impl Iterator<Item = BrokerId> {
        self.partitions().filter_map(|it| Some(it.2.leader?.0))
    }

    /// Omits stopped topics, whose offsets may mean other records at the source.
    pub(super) fn copied_ends(&self) -> HashMap<Arc<str>, (Mirror, Vec<Option<Offset>>)> {
        let following = self
            .by_name
            .iter()
            .filter(|it| it.1.problem().is_none() && !it.1.has_successor);
        let ends = following.map(|(name, topic)| {
            let copying = topic
                .partitions
                .iter()
                .map(|it| it.is_located.then_some(it.mirror.end));
            let promoted = topic.promoted_ends.iter().flatten().copied().map(Some);
            (
                Arc::clone(name),
                (topic.mirror.clone(), copying.chain(promoted).collect()),
            )
        });
        ends.collect()
    }
}

impl Topic {
    /// Takes the target's description, and what any copier has stored.
    pub(super) fn update(&mut self, mut mirror: Mirror, state: &State) {
        if (mirror.id, mirror.first_epoch) != (self.mirror.id, self.mirror.first_epoch) {
            *self = Self::default();
        }
        // The broker that answered may be behind the one before.
        mirror.promoted_epoch = mirror.promoted_epoch.or(self.mirror.promoted_epoch);
        mirror.partitions = mirror.partitions.max(self.mirror.partitions);
        if mirror.promoted_epoch != self.mirror.promoted_epoch {
            (self.partitions, self.failure) = (Vec::new(), None);
        }
        if mirror.promoted_epoch.is_none() {
            let count = mirror.partitions as usize;
            self.partitions.reserve_exact(count - self.partitions.len());
            self.partitions.resize_with(count, Partition::default);
        }
        if let Some(stop) = state.permanent_stop(mirror.id) {
            self.stop = Some((stop.clone(), true));
        }
        if let Some(stored) = state.promoted_ends(&mirror) {
            self.promoted_ends = Some(stored.clone());
        }
        self.mirror = mirror;
    }

    pub(super) fn is_promoted(&self) -> bool {
        self.mirror.promoted_epoch.is_some()
    }

    pub(super) fn is_copying(&self) -> bool {
        self.compared_at.is_some() && !self.is_promoted() && self.problem().is_none()
    }

    pub(super) fn problem(&self) -> Option<&Problem> {
        self.absence.as_ref().or(self.stop.as_ref().map(|it| &it.0))
    }

    pub(super) fn partition(&mut self, partition: &TopicPartition) -> &mut Partition {
        &mut self.partitions[partition.partition.get() as usize]
    }

    pub(super) fn lag(&self) -> Option<u64> {
        if self.is_promoted() {
            return self.left_behind.map(|it| it.1);
        }
        self.partitions
            .iter()
            .try_fold(0, |sum, it| Some(it.lag()?.saturating_add(sum)))
    }

    /// `stored` stands in for what this process does not know yet. `shared` is a failure of all topics.
    pub(super) fn report(
        &self,
        stored: Option<&Report>,
        shared: Option<&Failure>,
        now: Millis,
    ) -> Report {
        let partitions = self.partitions.iter();
        let reached_at = partitions
            .clone()
            .map(|it| it.reached_at)
            .min()
            .flatten()
            .or(self.left_behind.map(|it| it.0));
        let complete_at = match self.left_behind {
            Some((at, lag)) => (lag == 0 && self.absence.is_none()).then_some(at),
            None => partitions.clone().map(|it| it.complete_at).min().flatten(),
        };
        let caught_up_at = partitions
            .clone()
            .filter(|it| !it.is_empty())
            .map(|it| it.caught_up_at)
            .min();
        let source_end = partitions
            .clone()
            .map(|it| it.source_end().get().unsigned_abs())
            .fold(0, u64::saturating_add);
        let failures = partitions
            .filter_map(|it| it.failure.as_ref())
            .chain(&self.failure)
            .chain(shared);
        let (source_end, lag, promoted_ends) = match (self.lag(), stored) {
            (Some(lag), _) => (Some(source_end), Some(lag), self.promoted_ends.clone()),
            (None, Some(it)) => (it.source_end, it.lag, it.promoted_ends.clone()),
            (None, None) => (None, None, None),
        };
        Report {
            at: now,
            reached_at: reached_at.or(stored.and_then(|it| it.reached_at)),
            caught_up_at: caught_up_at
                .or(reached_at)
                .max(stored.map(|it| it.caught_up_at))
                .unwrap_or(0),
            source_end,
            lag,
            bytes_per_second: self.progress.bytes_per_second,
            seconds_left: self.progress.seconds_left(),
            promoted_ends,
            stop: self.problem().filter(|_| !self.is_promoted()).cloned(),
            failure: failures
                .min_by_key(|it| it.since)
                .filter(|_| self.problem().is_none())
                .cloned(),
            unverified: self.is_unverified || stored.is_some_and(|it| it.unverified),
            moved_groups: self.moved_groups.clone(),
            complete_at: complete_at.max(stored.and_then(|it| it.complete_at)),
            groups_left_behind: self.groups_left_behind.clone(),
        }
    }
}
