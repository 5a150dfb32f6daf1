//! Reading several partitions at once, for a fetch of either dialect.
//!
//! A fetch of one partition waits inside the partition. A fetch of several reads what each has,
//! in the request's order and within its bytes; if that is less than `min_bytes`, it waits until
//! any of them has more and reads again. It is answered at the deadline at the latest, and at
//! once when a partition refuses, which is how the client learns of it, or holds more than fits.
//!
//! While it waits it holds no records. When readers hold all the memory they may, a fetch waits in
//! line for its first partition that has records, and brings of the others what there is room for.

use std::time::Duration;

use corelog_log::Room;
use corelog_protocol::FetchPartition;
use corelog_protocol::IsolationLevel;
use corelog_replica::partition::{self, FetchCommand, FetchOutcome, Fetched};
use corelog_runtime::Instant;
use corelog_shard::{Reader, Router};
use corelog_types::TopicPartition;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::options::ListenerOptions;

/// A longer wait is cut to this.
const MAX_WAIT: Duration = Duration::from_secs(5 * 60);

/// A reply brings at most this part of what readers may hold, so that a few large fetches leave room
/// for others; a single larger batch comes alone.
const LENDING_SHARE: usize = 4;

pub(super) struct PartitionReads {
    router: Router,
    reader: Option<Reader>,
    partitions: Vec<FetchPartition>,
    isolation: IsolationLevel,
    min_bytes: usize,
    max_bytes: usize,
    only_first_exceeds: bool,
    deadline: Instant,
}

/// How much a fetch wants, and for how long it waits for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Appetite {
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) max_wait: Duration,
    /// Only the first partition with records may bring a batch that is larger than it should be. Otherwise
    /// each may.
    pub(super) only_first_exceeds: bool,
}

impl PartitionReads {
    pub(super) fn new(
        router: Router,
        reader: Option<Reader>,
        partitions: Vec<FetchPartition>,
        isolation: IsolationLevel,
        appetite: Appetite,
        options: &ListenerOptions,
    ) -> Self {
        let max_bytes = appetite
            .max_bytes
            .min(options.max_fetch_bytes)
            .min(router.lending().limit() / LENDING_SHARE);
        Self {
            router,
            reader,
            partitions,
            isolation,
            min_bytes: appetite.min_bytes.min(max_bytes),
            max_bytes,
            only_first_exceeds: appetite.only_first_exceeds,
            deadline: corelog_runtime::now() + appetite.max_wait.min(MAX_WAIT),
        }
    }

    /// What the answer may hold.
    pub(super) fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    pub(super) fn partitions(&self) -> &[FetchPartition] {
        &self.partitions
    }

    /// One outcome for each partition, in order.
    pub(super) async fn outcomes(&self) -> Vec<FetchOutcome> {
        let (max_bytes, min_bytes) = (self.max_bytes, self.min_bytes);
        match &self.partitions[..] {
            [only] => {
                let command = FetchCommand {
                    min_bytes,
                    deadline: self.deadline,
                    ..self.command(only, max_bytes)
                };
                let outcomes = vec![self.fetch(command).await];
                self.count_sent(&outcomes);
                outcomes
            }
            _ => self.read_all().await,
        }
    }

    fn fetch(&self, command: FetchCommand) -> impl Future<Output = FetchOutcome> {
        self.router.fetch_for(self.reader.as_ref(), command)
    }

    /// Whether waiting cannot improve the answer.
    fn is_final(&self, outcome: &FetchOutcome) -> bool {
        let parts = |fetched: &Fetched| fetched.diverging_epoch.is_some();
        outcome.result.as_ref().map_or(true, parts) || self.router.nearer_replica(outcome).is_some()
    }

    /// Reads what a partition has within `room` and its own limit.
    fn command(&self, partition: &FetchPartition, room: usize) -> FetchCommand {
        FetchCommand {
            topic_partition: topic_partition(partition),
            leader_epoch: partition.leader_epoch,
            last_fetched_epoch: partition.last_fetched_epoch,
            fetch_offset: partition.fetch_offset,
            max_bytes: room.min(partition.max_bytes as usize),
            may_exceed: true,
            min_bytes: 0,
            deadline: corelog_runtime::now(),
            isolation: self.isolation,
            room: Room::Awaited,
        }
    }

    async fn read_all(&self) -> Vec<FetchOutcome> {
        let mut has_more = true;
        loop {
            let outcomes = self.read_present().await;
            let lengths: Vec<usize> = outcomes.iter().map(data_length).collect();
            if lengths.iter().sum::<usize>() >= self.min_bytes
                || outcomes.iter().any(|it| self.is_final(it))
                || self.has_more(&outcomes)
                || corelog_runtime::now() >= self.deadline
                || !has_more
            {
                self.count_sent(&outcomes);
                return outcomes;
            }
            drop(outcomes);
            has_more = self.wait_for_more(&lengths).await;
        }
    }

    /// What was looked at and not enough is not sent.
    fn count_sent(&self, outcomes: &[FetchOutcome]) {
        for (partition, outcome) in self.partitions.iter().zip(outcomes) {
            if let Ok(fetched) = &outcome.result {
                let id = topic_partition(partition);
                let from = partition.fetch_offset;
                self.router.count_sent(id, from, &fetched.data);
            }
        }
    }

    /// A partition holds records that did not fit: they would be there after any wait.
    fn has_more(&self, outcomes: &[FetchOutcome]) -> bool {
        let has_any = outcomes.iter().any(|outcome| data_length(outcome) > 0);
        let mut partitions = self.partitions.iter().zip(outcomes);
        has_any
            && partitions.any(|(partition, outcome)| {
                let (Ok(fetched), Some(marks)) = (&outcome.result, &outcome.marks) else {
                    return false;
                };
                let until = match self.isolation {
                    IsolationLevel::ReadUncommitted => marks.high_watermark,
                    IsolationLevel::ReadCommitted => marks.last_stable_offset,
                };
                match fetched.data.is_empty() {
                    true => partition.fetch_offset < until,
                    false => partition::has_more(&fetched.data, until),
                }
            })
    }

    /// What every partition has now. Once the bytes are spent, the rest answer with their marks.
    async fn read_present(&self) -> Vec<FetchOutcome> {
        let mut outcomes = Vec::with_capacity(self.partitions.len());
        let mut room = self.max_bytes;
        let mut is_first = true;
        for partition in &self.partitions {
            let brought = self.max_bytes - room;
            let command = FetchCommand {
                min_bytes: self.min_bytes.saturating_sub(brought),
                may_exceed: is_first || !self.only_first_exceeds,
                room: match is_first {
                    true => Room::Awaited,
                    false => Room::IfFree,
                },
                ..self.command(partition, room)
            };
            let outcome = self.fetch(command).await;
            room = room.saturating_sub(data_length(&outcome));
            is_first &= data_length(&outcome) == 0;
            outcomes.push(outcome);
        }
        outcomes
    }

    /// Waits until a partition has more than the `lengths` that were there; false if nothing came.
    async fn wait_for_more(&self, lengths: &[usize]) -> bool {
        let mut waits: FuturesUnordered<_> = self
            .partitions
            .iter()
            .zip(lengths.iter().copied())
            // One that gave all it may has nothing to add.
            .filter(|&(partition, had)| had < self.max_bytes.min(partition.max_bytes as usize))
            .map(|(partition, had)| async move {
                let command = FetchCommand {
                    min_bytes: had + 1,
                    deadline: self.deadline,
                    ..self.command(partition, self.max_bytes)
                };
                let outcome = self.fetch(command).await;
                self.is_final(&outcome) || data_length(&outcome) > had
            })
            .collect();
        while let Some(has_more) = waits.next().await {
            if has_more {
                return true;
            }
        }
        false
    }
}

fn data_length(outcome: &FetchOutcome) -> usize {
    outcome
        .result
        .as_ref()
        .map_or(0, |fetched| fetched.data.len())
}

pub(super) fn topic_partition(partition: &FetchPartition) -> TopicPartition {
    TopicPartition {
        topic_id: partition.topic_id,
        partition: partition.partition,
    }
}
