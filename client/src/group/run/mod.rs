//! Runs a handler for many records at a time.
//!
//! A run polls while a handler is free and no polled record may start. Before partitions are
//! revoked, and before it returns, it *drains*: it takes no more records, waits for the handlers,
//! and commits.

mod concurrency;
mod queue;

use std::collections::HashSet;
use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::Instant;
use tracing::warn;

pub use concurrency::Concurrency;

use super::GroupConsumer;
use super::polling::RevokeWhen;
use super::shared::Shared;
use crate::consumer::SeekTo;
use crate::error::{GroupError, RunError};
use crate::handler::{self, HandlerResult, YieldTimer};
use crate::record::{ConsumerRecord, TopicPartition};
use queue::{Queue, Started, partition_of};

/// How many records may be polled beyond those that can be committed: this many for each handler,
/// and at least `UNCOMMITTABLE_RECORDS_MIN`.
const UNCOMMITTABLE_RECORDS_PER_HANDLER: u64 = 10;
const UNCOMMITTABLE_RECORDS_MIN: u64 = 10_000;

impl GroupConsumer {
    /// Calls `handler` for each record at least once, for many records at a time, until `stop`
    /// resolves.
    ///
    /// ```no_run
    /// # async fn bill(_: corelog_client::ConsumerRecord) -> std::io::Result<()> { Ok(()) }
    /// # async fn example(mut consumer: corelog_client::GroupConsumer) -> Result<(), Box<dyn std::error::Error>> {
    /// use corelog_client::Concurrency;
    ///
    /// consumer.subscribe(["orders"])?;
    /// let stop = async { drop(tokio::signal::ctrl_c().await) };
    /// let handler = async |order| Ok(bill(order).await?);
    /// consumer.run_until(stop, Concurrency::in_key_order(100), handler).await?;
    /// consumer.close().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// - **Commits.** A record is committed once its handler and those of all earlier records of
    ///   its partition have succeeded. That happens every `auto.commit.interval.ms`, before a
    ///   revocation and at the end, whatever `enable.auto.commit` says.
    /// - **Stopping and rebalancing** wait for the running handlers, and for the records that those
    ///   have overtaken. So no record is handled twice, unless that takes longer than
    ///   [`Concurrency::drain_timeout`]. If the member loses its partitions, the handlers are
    ///   cancelled.
    /// - **Memory.** A slow record lets later ones run ahead by 10,000 records (or ten for each
    ///   handler, if that is more) and by `fetch.max.bytes`. Each partition has an equal share of
    ///   both, which one poll may exceed.
    /// - **Threads.** The handlers share the caller's task. One that computes much should spawn its
    ///   work and await it.
    ///
    /// After this call has failed or was cancelled, the consumer stands at each partition's first
    /// record that has not succeeded. Another run or poll begins there, and `close` commits no
    /// further.
    ///
    /// # Errors
    /// [`RunError::Handler`] if a handler fails, or takes longer than `max.poll.interval.ms`. No
    /// further handler starts, and the running ones are awaited. To retry or skip a record, do that
    /// in the handler. [`RunError::Group`] if a poll fails with an error that is not retriable, or
    /// the last commit fails.
    pub async fn run_until<F>(
        &mut self,
        stop: impl Future<Output = ()>,
        concurrency: Concurrency,
        mut handler: impl FnMut(ConsumerRecord) -> F,
    ) -> Result<(), RunError>
    where
        F: Future<Output = Result<(), Box<dyn Error + Send + Sync>>>,
    {
        let mut stop = pin!(stop);
        let mut run = Run::begin(self, concurrency);
        let time_limit = run.shared.settings.max_poll_interval;
        let (mut running, mut timer) = (FuturesUnordered::new(), YieldTimer::new());
        loop {
            timer.yield_when_due().await;
            if run.has_lost_partitions() {
                running.clear();
            }
            while running.len() < concurrency.limit
                && let Some((started, record)) = run.next_record()
            {
                let handled = handler::call(&mut handler, record, time_limit);
                running.push(handled.map(move |result| (started, result)));
            }
            if run.drain_ends.is_some() && running.is_empty() {
                match run.end_drain().await {
                    Some(result) => return result,
                    None => continue,
                }
            }
            let wants_records = running.len() < concurrency.limit;
            tokio::select! {
                biased;
                () = &mut stop, if run.result.is_none() => run.end(Ok(())),
                () = run.poll(wants_records) => {}
                Some((started, result)) = running.next() => run.finish(started, result),
            }
        }
    }
}

/// The part of a run that does not depend on the handler's type.
struct Run<'a> {
    consumer: &'a mut GroupConsumer,
    shared: Arc<Shared>,
    concurrency: Concurrency,
    queue: Queue,
    /// The partitions that have used up their share of the memory.
    paused: HashSet<TopicPartition>,
    /// Set while the run drains. No handler starts after this time.
    drain_ends: Option<Instant>,
    /// Set once the run is to return.
    result: Option<Result<(), RunError>>,
    /// The member's `auto_commit` and `awaits_marks` before the run.
    outside: (bool, bool),
}

impl<'a> Run<'a> {
    fn begin(consumer: &'a mut GroupConsumer, concurrency: Concurrency) -> Self {
        let member = &mut consumer.member;
        let outside = (member.auto_commit, member.awaits_marks);
        (member.auto_commit, member.awaits_marks) = (true, true);
        let mut run = Self {
            shared: Arc::clone(&member.shared),
            consumer,
            concurrency,
            queue: Queue::new(concurrency.order),
            paused: HashSet::new(),
            drain_ends: None,
            result: None,
            outside,
        };
        run.rewind();
        run
    }

    /// Drops the waiting records if another member may have their partitions by now.
    fn has_lost_partitions(&mut self) -> bool {
        let has_lost = self
            .shared
            .membership()
            .member_assignment
            .has_unreported_loss();
        if has_lost {
            self.queue.clear();
            self.drain();
        }
        has_lost
    }

    fn next_record(&mut self) -> Option<(Started, ConsumerRecord)> {
        if self.drain_ends.is_some_and(|end| Instant::now() >= end) {
            return None;
        }
        self.queue.pop()
    }

    /// Resolves when there may be something to do. Also commits when that is due.
    fn poll(&mut self, wants_records: bool) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut records = Vec::new();
            let limit = self.shared.settings.consumer.max_poll_records;
            if self.drain_ends.is_some() {
                // Only a loss of the partitions interrupts a drain.
                return self
                    .shared
                    .until(|it| it.member_assignment.has_unreported_loss())
                    .await;
            }
            let polled = self
                .consumer
                .poll_with(Duration::MAX, RevokeWhen::Later, |member| {
                    Ok(wants_records && member.take_records(limit, &mut records)?)
                });
            match polled.await {
                Ok(true) => self.accept(records),
                Ok(false) => self.drain(),
                Err(error) if error.is_retriable() => warn!(%error, "polling goes on"),
                Err(error) => self.end(Err(error.into())),
            }
        })
    }

    fn accept(&mut self, records: Vec<ConsumerRecord>) {
        for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
            let partition = partition_of(&run[0]);
            if self.exceeds_share(&partition, 1) && self.consumer.pause(&partition).is_ok() {
                self.paused.insert(partition);
            }
        }
        records.into_iter().for_each(|it| self.queue.push(it));
    }

    /// Whether a partition would exceed its share of the memory with `factor` times its records.
    fn exceeds_share(&self, partition: &TopicPartition, factor: u64) -> bool {
        let handlers = self.concurrency.limit as u64;
        let records = handlers.saturating_mul(UNCOMMITTABLE_RECORDS_PER_HANDLER);
        let bytes = self.shared.settings.consumer.fetch_max_bytes;
        let factor = factor * self.consumer.member.reader.partition_count() as u64;
        let used = self.shared.unfinished().uncommittable(partition);
        used.records * factor > records.max(UNCOMMITTABLE_RECORDS_MIN)
            || used.bytes * factor > u64::from(bytes)
    }

    fn finish(&mut self, started: Started, result: HandlerResult) {
        if let Err(source) = result {
            self.queue.clear();
            return self.end(Err(RunError::Handler {
                partition: started.partition,
                offset: started.offset,
                source,
            }));
        }
        self.queue.finish(&started);
        let partition = &started.partition;
        self.shared
            .unfinished()
            .finish_delivery(partition, started.offset);
        if self.paused.contains(partition) && !self.exceeds_share(partition, 2) {
            self.paused.remove(partition);
            drop(self.consumer.resume(partition));
        }
    }

    /// The first error is the run's result.
    fn end(&mut self, result: Result<(), RunError>) {
        if !matches!(self.result, Some(Err(_))) {
            self.result = Some(result);
        }
        self.drain();
    }

    fn drain(&mut self) {
        if self.drain_ends.is_none() {
            let most = self.shared.settings.max_poll_interval / 2;
            self.drain_ends = Some(Instant::now() + self.concurrency.drain_timeout.min(most));
            self.queue.retain_overtaken();
        }
    }

    /// Commits when the last handler has ended. Returns the run's result, or else rebalances.
    fn end_drain(&mut self) -> BoxFuture<'_, Option<Result<(), RunError>>> {
        Box::pin(async move {
            self.drain_ends = None;
            self.rewind();
            let committed: Result<(), GroupError> = self.consumer.member.finish_commits().await;
            if let Some(result) = self.result.take() {
                return Some(result.and(committed.map_err(RunError::from)));
            }
            // A revocation repeats a failed commit, and reports its failure.
            let consumer = &mut *self.consumer;
            while consumer.reconcile(RevokeWhen::Now).await && consumer.member.revocation.is_some()
            {
                drop(consumer.member.changes.changed().await);
            }
            None
        })
    }

    /// Goes back to each partition's first unfinished record.
    fn rewind(&mut self) {
        self.queue.clear();
        let mut unfinished = self.shared.unfinished();
        let positions = &self.shared.positions;
        // The calls fail only for a partition that is no longer assigned.
        for (partition, offset) in unfinished.take_first_offsets() {
            // A seek or a truncation may have gone back further.
            if positions
                .position(&partition)
                .is_ok_and(|it| it > Some(offset))
            {
                drop(positions.seek(&partition, SeekTo::Offset(offset)));
            }
        }
        for partition in self.paused.drain() {
            drop(self.consumer.resume(&partition));
        }
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        self.rewind();
        let member = &mut self.consumer.member;
        (member.auto_commit, member.awaits_marks) = self.outside;
    }
}
