//! Multi-partition reads and long-polling for Fetch, in both protocols.
//!
//! A single-partition fetch waits inside the partition. Otherwise partitions are read in request
//! order, up to `max_bytes`. If that yields less than `min_bytes`, the fetch waits until any
//! partition grows and reads again. It completes by the deadline, and immediately if a partition
//! returns an error or has more than fits. A partition of this shard that has nothing new is
//! checked and waited for without a read.
//!
//! A waiting fetch holds no records. If fetch memory is exhausted, it queues for memory for its
//! first non-empty partition, and reads the others only as far as memory is free.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use corelog_log::MemoryWait;
use corelog_protocol::FetchPartition;
use corelog_protocol::IsolationLevel;
use corelog_replica::partition::{self, FetchCommand, FetchOutcome, Fetched, Partition};
use corelog_runtime::Instant;
use corelog_shard::{Reader, Router};
use corelog_types::TopicPartition;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::options::ListenerOptions;

/// The cap on `max_wait`.
const MAX_WAIT: Duration = Duration::from_secs(5 * 60);

/// A response may use the shard's fetch memory divided by this, so that a few large fetches cannot
/// starve the rest. A single larger batch is returned alone.
const FETCH_MEMORY_SHARE: usize = 4;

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

/// A fetch's size limits and maximum wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchParams {
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) max_wait: Duration,
    /// Whether only the first non-empty partition may return an oversized batch, or each may.
    pub(super) only_first_exceeds: bool,
}

/// Why a fetch stopped waiting.
enum WaitEnd {
    /// A partition may have more, or the deadline has passed.
    Changed,
    /// The partition at this index returned more records.
    Read(usize, FetchOutcome),
    NothingToWaitFor,
}

impl PartitionReads {
    pub(super) fn new(
        router: Router,
        reader: Option<Reader>,
        partitions: Vec<FetchPartition>,
        isolation: IsolationLevel,
        fetch_params: FetchParams,
        options: &ListenerOptions,
    ) -> Self {
        let max_bytes = fetch_params
            .max_bytes
            .min(options.max_fetch_bytes)
            .min(router.fetch_memory().limit() / FETCH_MEMORY_SHARE);
        Self {
            router,
            reader,
            partitions,
            isolation,
            min_bytes: fetch_params.min_bytes.min(max_bytes),
            max_bytes,
            only_first_exceeds: fetch_params.only_first_exceeds,
            deadline: corelog_runtime::now() + fetch_params.max_wait.min(MAX_WAIT),
        }
    }

    /// The response's size limit.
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
                    ..self.command(only, max_bytes)
                };
                let outcomes = vec![self.fetch(command).await];
                self.count_sent(&outcomes);
                outcomes
            }
            // Boxed, so that this path does not enlarge every fetch's future.
            _ => Box::pin(self.read_all()).await,
        }
    }

    /// Like [`PartitionReads::outcomes`], for a session with idle partitions. A wait also ends with
    /// `poll_idle`, which must be ready by the deadline that it is given. `add_changed` runs after
    /// each wait.
    pub(super) async fn outcomes_with_idle(
        &mut self,
        poll_idle: impl Fn(&mut Context<'_>, Instant) -> Poll<()>,
        mut add_changed: impl FnMut(&mut Self),
    ) -> Vec<FetchOutcome> {
        let mut wait_end = WaitEnd::Changed;
        loop {
            let outcomes = self.read_present(wait_end).await;
            if self.is_complete(&outcomes) {
                if outcomes.is_empty() {
                    // Partitions count their reads, and this request read none.
                    self.router.metrics().fetch_requests.add(1);
                }
                self.count_sent(&outcomes);
                return outcomes;
            }
            let lengths: Vec<usize> = outcomes.iter().map(data_length).collect();
            drop(outcomes);
            wait_end = {
                // Fused, so that it stays pending once there is nothing to wait for.
                let mut active = pin!(self.wait_for_more(&lengths).fuse());
                poll_fn(|context| match active.poll_unpin(context) {
                    Poll::Pending | Poll::Ready(WaitEnd::NothingToWaitFor) => {
                        poll_idle(context, self.deadline).map(|()| WaitEnd::Changed)
                    }
                    ended => ended,
                })
                .await
            };
            add_changed(self);
        }
    }

    /// Appends partitions to read. An error among them ends the fetch at its next read.
    pub(super) fn add_partitions<E>(&mut self, resolved: &[Result<FetchPartition, E>]) {
        self.partitions.extend(resolved.iter().flatten().copied());
        if resolved.iter().any(Result::is_err) {
            self.deadline = corelog_runtime::now();
        }
    }

    pub(super) fn reader(&self) -> Option<&Reader> {
        self.reader.as_ref()
    }

    /// See [`Router::replica_if_idle`].
    pub(super) fn replica_if_idle(
        &self,
        partition: &FetchPartition,
        now: Instant,
    ) -> Option<Rc<Partition>> {
        let command = self.command(partition, self.max_bytes);
        self.router.replica_if_idle(self.reader(), &command, now)
    }

    fn fetch(&self, command: FetchCommand) -> impl Future<Output = FetchOutcome> {
        self.router.fetch_for(self.reader.as_ref(), command)
    }

    /// Whether the outcome must be returned at once: an error, divergence or a preferred read
    /// replica.
    fn is_final(&self, outcome: &FetchOutcome) -> bool {
        let parts = |fetched: &Fetched| fetched.diverging_epoch.is_some();
        outcome.result.as_ref().map_or(true, parts)
            || self.router.preferred_read_replica(outcome).is_some()
    }

    /// Builds a read limited by the given size and the partition's `max_bytes`.
    fn command(&self, partition: &FetchPartition, remaining: usize) -> FetchCommand {
        FetchCommand {
            topic_partition: topic_partition(partition),
            leader_epoch: partition.leader_epoch,
            last_fetched_epoch: partition.last_fetched_epoch,
            fetch_offset: partition.fetch_offset,
            max_bytes: remaining.min(partition.max_bytes as usize),
            may_exceed: true,
            min_bytes: 0,
            deadline: self.deadline,
            isolation: self.isolation,
            room: MemoryWait::Awaited,
        }
    }

    async fn read_all(&self) -> Vec<FetchOutcome> {
        let mut wait_end = WaitEnd::Changed;
        loop {
            let is_last = matches!(wait_end, WaitEnd::NothingToWaitFor);
            let outcomes = self.read_present(wait_end).await;
            if is_last || self.is_complete(&outcomes) {
                self.count_sent(&outcomes);
                return outcomes;
            }
            let lengths: Vec<usize> = outcomes.iter().map(data_length).collect();
            drop(outcomes);
            wait_end = self.wait_for_more(&lengths).await;
        }
    }

    fn is_complete(&self, outcomes: &[FetchOutcome]) -> bool {
        outcomes.iter().map(data_length).sum::<usize>() >= self.min_bytes
            || outcomes.iter().any(|it| self.is_final(it))
            || self.has_more(outcomes)
            || corelog_runtime::now() >= self.deadline
    }

    /// Counts the records of the final read only; reads below `min_bytes` are discarded.
    fn count_sent(&self, outcomes: &[FetchOutcome]) {
        debug_assert_eq!(
            outcomes.len(),
            self.partitions.len(),
            "one outcome per partition"
        );
        for (partition, outcome) in self.partitions.iter().zip(outcomes) {
            if let Ok(fetched) = &outcome.result {
                let id = topic_partition(partition);
                let from = partition.fetch_offset;
                self.router.count_sent(id, from, &fetched.data);
            }
        }
    }

    /// Whether a partition has records that did not fit, which makes waiting pointless.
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

    /// Reads each partition without long-polling. Once `max_bytes` is reached, the rest return only
    /// their offsets. Records that ended the wait are used if they fit.
    async fn read_present(&self, wait_end: WaitEnd) -> Vec<FetchOutcome> {
        let mut held = match wait_end {
            WaitEnd::Read(index, outcome) => Some((index, outcome)),
            WaitEnd::Changed | WaitEnd::NothingToWaitFor => None,
        };
        let mut outcomes = Vec::with_capacity(self.partitions.len());
        let mut remaining = self.max_bytes;
        let mut is_first = true;
        let mut now = corelog_runtime::now();
        let give_up_at = now + corelog_log::MIN_MEMORY_WAIT;
        for (index, partition) in self.partitions.iter().enumerate() {
            let command = self.command(partition, remaining);
            if let Some((_, outcome)) = held.take_if(|(at, _)| *at == index)
                && (is_first || data_length(&outcome) <= command.max_bytes)
            {
                remaining = remaining.saturating_sub(data_length(&outcome));
                is_first = false;
                outcomes.push(outcome);
                continue;
            }
            let reader = self.reader.as_ref();
            if let Some(outcome) = self.router.fetch_if_caught_up(reader, &command, now) {
                outcomes.push(outcome);
                continue;
            }
            let fetched_bytes = self.max_bytes - remaining;
            let command = FetchCommand {
                deadline: now,
                min_bytes: self.min_bytes.saturating_sub(fetched_bytes),
                may_exceed: is_first || !self.only_first_exceeds,
                // The partitions' waits for memory must not add up, nor wait for held records.
                room: match is_first && held.is_none() && now < give_up_at {
                    true => MemoryWait::Awaited,
                    false => MemoryWait::IfFree,
                },
                ..command
            };
            let outcome = self.fetch(command).await;
            now = corelog_runtime::now();
            remaining = remaining.saturating_sub(data_length(&outcome));
            is_first &= data_length(&outcome) == 0;
            outcomes.push(outcome);
        }
        outcomes
    }

    /// Waits until a partition may have more than its entry in `lengths`, at most until the
    /// deadline.
    async fn wait_for_more(&self, lengths: &[usize]) -> WaitEnd {
        let (reader, now) = (self.reader.as_ref(), corelog_runtime::now());
        let mut waiters = Vec::with_capacity(lengths.len());
        let mut fetches = FuturesUnordered::new();
        for (index, (partition, &had)) in self.partitions.iter().zip(lengths).enumerate() {
            let command = FetchCommand {
                min_bytes: had + 1,
                ..self.command(partition, self.max_bytes)
            };
            if had >= command.max_bytes {
                continue;
            }
            match self.router.wait_if_caught_up(reader, &command, now) {
                Some(waiter) => waiters.push(waiter),
                // Boxed, because even an empty set allocates the size of one future.
                None => fetches.push(Box::pin(async move {
                    let outcome = self.fetch(command).await;
                    match data_length(&outcome) > had {
                        true => Some(WaitEnd::Read(index, outcome)),
                        false => self.is_final(&outcome).then_some(WaitEnd::Changed),
                    }
                })),
            }
        }
        poll_fn(|context| {
            let mut each = waiters.iter_mut();
            if each.any(|waiter| waiter.poll_unpin(context).is_ready()) {
                return Poll::Ready(WaitEnd::Changed);
            }
            while let Some(wait_end) = ready!(fetches.poll_next_unpin(context)) {
                if let Some(wait_end) = wait_end {
                    return Poll::Ready(wait_end);
                }
            }
            match waiters.is_empty() {
                true => Poll::Ready(WaitEnd::NothingToWaitFor),
                false => Poll::Pending,
            }
        })
        .await
    }
}

pub(super) fn data_length(outcome: &FetchOutcome) -> usize {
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
