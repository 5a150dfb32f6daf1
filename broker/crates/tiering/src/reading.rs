//! Serves a leader's fetches from the cache. A miss leaves a *demand*: a task that downloads the
//! missing part of the object, whatever the fetch's deadline, and then wakes the partition's fetch
//! sessions.

use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use corelog_log::LogHistory;
use corelog_metadata::RemoteRange;
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::record::split_batches;
use corelog_protocol::{BrokerId, IsolationLevel, Offset, Timestamp};
use corelog_remote::ObjectList;
use corelog_replica::partition::{FetchCommand, RemoteBatches, RemoteLog};
use corelog_runtime::{Instant, now, sleep, spawn, timeout};
use corelog_types::ApiError;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use crate::cache::{Lookup, Priority};
use crate::cut::Cut;
use crate::failure::Failure;
use crate::leader::{Leader, Leadership};
use crate::store::Trouble;

/// For how long a fetch gets no records rather than an error, while the store fails.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long a request's searches by timestamp may take. Later requests of a Kafka connection wait for it.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest pause between a demand's attempts, unless the object is lost.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A failing demand ends when no fetch has repeated it for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);
/// A partition's further fetches wait until one of its demands has ended.
const DEMANDS_MAX: usize = 32;

pub(crate) struct Demand {
    asked_at: Instant,
    /// What fetches get meanwhile.
    error: Option<ApiError>,
}

impl RemoteLog for Leadership {
    fn read(&self, command: &FetchCommand, until: Offset) -> Poll<Result<RemoteBatches, ApiError>> {
        match self.leader.read_cached(command, until, true) {
            Some(batches) => Poll::Ready(Ok(batches)),
            None => self.leader.demand(command.fetch_offset).map(Err),
        }
    }

    fn peek(&self, command: &FetchCommand, until: Offset) -> Poll<Result<RemoteBatches, ApiError>> {
        match self.leader.read_cached(command, until, false) {
            Some(batches) => Poll::Ready(Ok(batches)),
            None => self.leader.demand(command.fetch_offset).map(Err),
        }
    }

    fn last_offset_delta_at(&self, offset: Offset) -> Poll<Result<Option<i32>, ApiError>> {
        let (leader, cache) = (&self.leader, &self.leader.shard.cache);
        let found = leader
            .known_object(offset)
            .map(|it| cache.lookup(it, offset));
        let Some(Lookup::Ready(piece)) = found else {
            return leader.demand(offset).map(Err);
        };
        let mut batches = split_batches(&piece.bytes).map_while(Result::ok);
        let batch = batches.find(|it| it.base_offset() == offset);
        Poll::Ready(Ok(batch.map(|it| it.last_offset_delta())))
    }

    fn find_timestamp(
        &self,
        timestamp: Timestamp,
        offsets: Range<Offset>,
        asked: Instant,
    ) -> LocalBoxFuture<'_, Result<Option<(Timestamp, Offset)>, ApiError>> {
        let leader = Rc::clone(&self.leader);
        Box::pin(search(asked, async move {
            leader.find_timestamp(timestamp, offsets).await
        }))
    }

    fn largest_timestamp(
        &self,
        offsets: Range<Offset>,
        asked: Instant,
    ) -> LocalBoxFuture<'_, Result<Option<Timestamp>, ApiError>> {
        let leader = Rc::clone(&self.leader);
        let largest =
            |list: &ObjectList| list.serving(offsets).map(|it| it.name.max_timestamp).max();
        Box::pin(search(
            asked,
            async move { leader.with_list(largest).await },
        ))
    }

    fn history_at_end(
        &self,
        range: RemoteRange,
    ) -> LocalBoxFuture<'_, Result<Option<LogHistory>, ApiError>> {
        Box::pin(async move {
            let history = self.leader.stored_history(range).await;
            history.map_err(|failure| ApiError::from(&failure))
        })
    }

    fn uploaded_end(&self) -> Offset {
        self.leader.uploaded_end.get()
    }

    fn is_eligible(&self, broker: BrokerId) -> bool {
        let (image, id) = (self.leader.shard.image(), self.leader.id);
        image
            .partition(id.topic_id, id.partition)
            .is_some_and(|(_, state)| state.eligible.contains(&broker))
    }

    fn advance_start(&self, start: Offset) -> LocalBoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let advanced = self.leader.advance_start(start).await;
            advanced.map_err(|failure| ApiError::from(&failure))
        })
    }
}

/// Runs `work` as a task, because others share its downloads and its caller may stop polling. It
/// outlives the timeout, so that a retry finds a long listing done, but not by more than [`PATIENCE`].
async fn search<T: 'static>(
    asked: Instant,
    work: impl Future<Output = Result<T, Failure>> + 'static,
) -> Result<T, ApiError> {
    let left = SEARCH_TIMEOUT.saturating_sub(asked.elapsed());
    let answer = |found: Option<Result<T, Failure>>| {
        let found = found.unwrap_or(Err(Failure::Silent(SEARCH_TIMEOUT)));
        found.map_err(|failure| ApiError::from(&failure))
    };
    if left.is_zero() {
        return answer(work.now_or_never());
    }
    let (sender, found) = corelog_runtime::oneshot::channel();
    spawn(async move {
        if let Ok(result) = timeout(SEARCH_TIMEOUT + PATIENCE, work).await {
            let _ = sender.send(result);
        }
    })
    .detach();
    answer(timeout(left, found).await.ok().and_then(Result::ok))
}

impl Leader {
    /// Reads from one object only, because its trailer lists the aborted transactions.
    fn read_cached(
        self: &Rc<Self>,
        command: &FetchCommand,
        until: Offset,
        advances: bool,
    ) -> Option<RemoteBatches> {
        let (cache, from) = (&self.shard.cache, command.fetch_offset);
        let mut reader = cache.readers.resume(self.id, from);
        cache.wake_line();
        let object = self.known_object(from)?;
        let mut cut = Cut::new(from, until, command.max_bytes, command.may_exceed);
        let mut trailer = None;
        while cut.next_offset < until
            && let Lookup::Ready(piece) = cache.lookup(object, cut.next_offset)
        {
            let before = cut.next_offset;
            cut.take(&piece.bytes);
            trailer = Some(piece.trailer);
            let reader = reader.get_or_insert_with(|| cache.readers.add(self.id, from));
            cache.keep_for(reader, object, before);
            if cut.next_offset == before {
                break;
            }
            cache.mark_read(object, before);
        }
        let (reader, (slices, next_offset)) = (reader?, cut.finish());
        if advances {
            reader.advance(next_offset, slices.iter().map(|it| it.len()).sum());
            self.read_ahead(&reader);
        }
        cache.start_expiry();
        let trailer = trailer?;
        let mut aborted = Vec::new();
        if command.isolation == IsolationLevel::ReadCommitted {
            let overlapping = trailer.aborted_within(from..next_offset);
            aborted.extend(overlapping.map(|it| AbortedTransaction {
                producer_id: it.producer_id,
                first_offset: it.first_offset,
            }));
        }
        Some(RemoteBatches {
            slices,
            next_offset,
            aborted,
        })
    }

    /// Starts or repeats the demand for `offset`, and returns its error.
    fn demand(self: &Rc<Self>, offset: Offset) -> Poll<ApiError> {
        let (mut demands, asked_at) = (self.demands.borrow_mut(), now());
        if let Some(demand) = demands.get_mut(&offset) {
            demand.asked_at = asked_at;
            return demand.error.clone().map_or(Poll::Pending, Poll::Ready);
        }
        if demands.len() < DEMANDS_MAX {
            let (this, error) = (Rc::clone(self), None);
            demands.insert(offset, Demand { asked_at, error });
            spawn(async move {
                this.meet_demand(offset).await;
                this.demands.borrow_mut().remove(&offset);
                this.wake_fetches();
            })
            .detach();
        }
        Poll::Pending
    }

    async fn meet_demand(&self, offset: Offset) {
        let (began, mut trouble) = (now(), Trouble::new(&self.shard.store));
        let message =
            |failure: &Failure| format!("{} is not read at offset {offset}: {failure}", self.name);
        loop {
            let mut attempt = pin!(self.await_piece(offset, Priority::InTurn));
            // A wait for the rate limit or for other readers is not the store's silence.
            let patience = || {
                let held_until = self.shard.store.fetch_rate.held_until();
                let held_until = held_until.max(self.shard.cache.contended_at());
                let since = held_until.map_or(began, |it| it.max(began)).min(now());
                PATIENCE.saturating_sub(since.elapsed())
            };
            let mut attempted = timeout(patience(), attempt.as_mut()).await;
            while attempted.is_err() && !patience().is_zero() {
                attempted = timeout(patience(), attempt.as_mut()).await;
            }
            let attempted = match attempted {
                Ok(attempted) => attempted,
                Err(_) => {
                    let silent = Failure::Silent(PATIENCE);
                    if self.demands.borrow()[&offset].error.is_none() {
                        trouble.report(message(&silent));
                        self.fail_demand(offset, &silent);
                    }
                    attempt.await
                }
            };
            let is_readable = self.led().is_ok_and(|led| led.range.start <= offset);
            let Some(failure) = attempted.err().filter(|_| is_readable) else {
                return;
            };
            self.shard.stats.fetch_errors.increment();
            let is_lost = matches!(failure, Failure::Lost { .. });
            if is_lost && self.demands.borrow()[&offset].error.is_none() {
                tracing::error!("tiered storage: {}", message(&failure));
            }
            let pause = trouble.report(message(&failure));
            if is_lost || began.elapsed() >= PATIENCE {
                self.fail_demand(offset, &failure);
            }
            // Those that still wait then repeat the demand.
            self.wake_fetches();
            sleep(if is_lost {
                pause
            } else {
                pause.min(RETRY_PAUSE_MAX)
            })
            .await;
            if self.demands.borrow()[&offset].asked_at.elapsed() >= ABANDONED_AFTER {
                return;
            }
        }
    }

    fn fail_demand(&self, offset: Offset, failure: &Failure) {
        if let Some(demand) = self.demands.borrow_mut().get_mut(&offset) {
            demand.error = Some(failure.into());
        }
        self.wake_fetches();
    }

    fn wake_fetches(&self) {
        if let Some(partition) = self.partition.upgrade() {
            partition.report_remote_read();
        }
    }

    /// The names tell which object holds a time, and its trailer which piece.
    async fn find_timestamp(
        &self,
        timestamp: Timestamp,
        Range { mut start, end }: Range<Offset>,
    ) -> Result<Option<(Timestamp, Offset)>, Failure> {
        let mut failed = Vec::new();
        while start < end {
            let first = |list: &ObjectList| {
                let found = list.first_at_or_after(timestamp, start..end);
                found.map(|object| object.copied())
            };
            let object = match self.with_list(first).await? {
                Ok(Some(object)) => self.cache_key(object),
                Ok(None) => break,
                Err(gap) => self.object_at(gap).await?,
            };
            let trailer = match self.trailer(object).await {
                Err(Failure::Replaced) => {
                    let offset = start.max(object.name.base_offset);
                    self.successor(object, offset, &mut failed).await?;
                    continue;
                }
                trailer => trailer?,
            };
            let Some(index) = trailer.first_piece_at_or_after(timestamp, start) else {
                start = object.name.end_offset;
                continue;
            };
            let piece = self
                .read_piece(
                    start.max(trailer.pieces()[index].offsets.start),
                    Priority::Urgent,
                )
                .await?;
            let log = self.led()?.log;
            if let Some(found) = log.find_timestamp_in(&piece.bytes, timestamp, start).await {
                return Ok(Some(found).filter(|(_, offset)| *offset < end));
            }
            start = piece.offsets.end;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use corelog_runtime::sim::Simulator;

    use super::*;

    #[test]
    fn the_searches_of_a_request_share_one_deadline_and_then_answer_from_memory() {
        Simulator::new(0).run(async {
            let asked = now();
            for _ in 0..3 {
                assert!(search::<()>(asked, pending()).await.is_err());
            }
            assert!(asked.elapsed() < 2 * SEARCH_TIMEOUT);
            assert_eq!(search(asked, ready(Ok(7))).await.ok(), Some(7));
        });
    }
}
