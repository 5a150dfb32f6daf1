//! A consumer's partitions, and the fetches over them.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use corelog_log::MemoryWait;
use corelog_metadata::MetadataImage;
use corelog_protocol::{FetchPartition, IsolationLevel, ShardId};
use corelog_replica::partition::{FetchOutcome, SharedRecords};
use corelog_runtime::{Alarm, Instant, Permit, Semaphore, now, sleep_until, timeout};

use super::entries::Entries;
use super::handles::{EntryResult, ForwardedRead, Handles, ReadOptions, ShardRead};
use super::reports::Reports;
use super::response::Response;
use super::spares::FetchSpares;
use super::{BYTES_PER_PARTITION, SessionId};
use crate::shard_moves::MOVE_WAIT;
use crate::threads::forwarder::Forwarded;
use crate::{Reader, Router, ShardMessage};

/// A session of this size counts as a part of its connection, and needs no reservation.
const UNRESERVED_BYTES: usize = 4 * BYTES_PER_PARTITION;

/// The pause after a wait for memory has brought no records.
const MEMORY_BACKOFF: Duration = Duration::from_millis(20);

/// The longest that a fetch holds back an error of the object store.
const STORE_ERROR_WAIT: Duration = Duration::from_secs(1);

/// The partitions that a consumer reads, each in a *slot* that the caller numbers from 0.
pub struct FetchSession {
    pub(super) router: Router,
    id: SessionId,
    pub(super) entries: Entries,
    reports: Reports,
    /// To this shard's partitions.
    pub(super) handles: Handles,
    /// Those that keep handles too.
    pub(super) other_shards: BTreeSet<ShardId>,
    /// The slot whose records got no memory.
    pub(super) starved: Option<usize>,
    // What the entries were validated for.
    pub(super) reader: Option<Reader>,
    isolation: IsolationLevel,
    image: Weak<Arc<MetadataImage>>,
    alarm: Alarm,
    memory: Option<Permit>,
    kept_memory: Option<Permit>,
}

/// For how long the shard has memory for a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reservation {
    /// Also between fetches.
    Kept,
    OneFetch,
    /// The fetch must not wait.
    Refused,
}

/// A fetch's size limits and maximum wait.
#[derive(Clone, Copy, Debug)]
pub struct FetchParams {
    pub isolation: IsolationLevel,
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub max_wait: Duration,
    /// Whether only the first non-empty partition may return an oversized batch, or each may.
    pub only_first_exceeds: bool,
}

impl FetchSession {
    pub fn new(router: &Router) -> Self {
        let last_number = &router.shard.fetch_sessions.last_number;
        last_number.set(last_number.get() + 1);
        let (id, reports) = ((router.shard_id(), last_number.get()), Reports::default());
        Self {
            router: router.clone(),
            id,
            entries: Entries::default(),
            handles: Handles::new(&router.shard, id, reports.clone()),
            reports,
            other_shards: BTreeSet::new(),
            starved: None,
            reader: None,
            isolation: IsolationLevel::ReadUncommitted,
            image: Weak::new(),
            alarm: Alarm::default(),
            memory: None,
            kept_memory: None,
        }
    }

    /// Sets a slot's partition and position. A fetch does not move positions.
    pub fn set(&mut self, slot: usize, position: FetchPartition) {
        self.entries.set(slot, position);
    }

    pub fn remove(&mut self, slot: usize) {
        self.entries.remove(slot);
    }

    pub fn position(&self, slot: usize) -> Option<FetchPartition> {
        self.entries.get(slot).map(|entry| entry.position)
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// One more than the highest slot that was ever set.
    pub fn slots(&self) -> usize {
        self.entries.slots()
    }

    /// Serves the slot after all others. New slots, and those that return records, move there by
    /// themselves.
    pub fn move_to_back(&mut self, slot: usize) {
        self.entries.move_to_back(slot);
    }

    pub fn set_reader(&mut self, reader: Option<&Reader>) {
        if self.reader.as_ref() != reader {
            self.reader = reader.cloned();
            self.entries.invalidate(|_| true);
        }
    }

    /// Counts `slots` and the caller's `other_bytes` against the shard's limits for all sessions.
    pub fn reserve(&mut self, slots: usize, other_bytes: usize) -> Reservation {
        let bytes = (slots * BYTES_PER_PARTITION + other_bytes).saturating_sub(UNRESERVED_BYTES);
        let grow = |permit: &mut Option<Permit>, limit: &Semaphore| match permit {
            Some(permit) => bytes <= permit.permits() || permit.try_grow_to(bytes),
            None => {
                *permit = limit.try_acquire(bytes);
                permit.is_some()
            }
        };
        let sessions = &self.router.shard.fetch_sessions;
        if !grow(&mut self.memory, &sessions.memory) {
            Reservation::Refused
        } else if grow(&mut self.kept_memory, &sessions.kept_memory) {
            Reservation::Kept
        } else {
            Reservation::OneFetch
        }
    }

    /// Waits for `min_bytes`, an error, or a partition with more than fits, at most for `max_wait`.
    /// Returns the slots that may have changed, in the order in which they are served. For the
    /// others, see [`FetchSession::unchanged`].
    ///
    /// Not cancel safe: drop the session with the future.
    pub fn fetch(
        &mut self,
        params: FetchParams,
    ) -> impl Future<Output = Vec<(usize, FetchOutcome)>> {
        self.fetch_visiting(params, None)
    }

    /// Like [`FetchSession::fetch`], but passes the leading outcomes to `visit` as soon as they are
    /// final, while they are in the CPU's cache. Returns the others.
    pub async fn fetch_visiting(
        &mut self,
        params: FetchParams,
        mut visit: Option<&mut dyn FnMut(usize, FetchOutcome)>,
    ) -> Vec<(usize, FetchOutcome)> {
        if std::mem::replace(&mut self.isolation, params.isolation) != params.isolation {
            self.entries.invalidate(|_| true);
        }
        let mut time = now();
        let mut deadline = time + params.max_wait;
        let min_bytes = match self.is_empty() {
            true => 0,
            false => params.min_bytes.min(params.max_bytes),
        };
        let options = ReadOptions {
            isolation: params.isolation,
            only_first_exceeds: params.only_first_exceeds,
            memory_wait: MemoryWait::IfFree,
            memory_deadline: deadline,
            received_at: time,
        };
        let mut move_deadline = None;
        loop {
            self.check_preferred_replicas();
            let attached = self.take_reports();
            let missing_bytes = self.entries.missing_bytes(min_bytes);
            if missing_bytes > 0 && time < deadline && self.entries.removed.is_empty() {
                drop(attached);
                self.wait(missing_bytes, deadline).await;
                time = now();
                continue;
            }
            if self.reads_moving_partition()
                && let until = *move_deadline.get_or_insert(time + MOVE_WAIT)
                && time < until
            {
                drop(attached);
                let released = self.router.shard.moves.held.released();
                let _ = Box::pin(timeout(until - time, released)).await;
                time = now();
                continue;
            }
            let was_starved = self.starved.is_some();
            let max_bytes = params
                .max_bytes
                .min(self.router.fetch_memory().response_bytes());
            self.entries.sort();
            let (mut tail_bytes, mut tails) = (0, Vec::new());
            if !was_starved && self.tails_reach(min_bytes, max_bytes) {
                tail_bytes = match &mut visit {
                    Some(visit) => self.serve_tails(&options, max_bytes, &mut **visit),
                    None => {
                        tails = self.spares().tail_outcomes.take();
                        self.serve_tails(&options, max_bytes, &mut |slot, it| {
                            tails.push((slot, it))
                        })
                    }
                };
                if self.entries.listed().next().is_none() && self.entries.removed.is_empty() {
                    self.entries.unlist_caught_up();
                    if !tails.is_empty() {
                        // The caller recycles this list as `outcomes`.
                        self.spares()
                            .tail_outcomes
                            .put(self.spares().outcomes.take());
                    }
                    return tails;
                }
            }
            let response = self.read(options, tail_bytes, max_bytes, attached).await;
            if tail_bytes > 0 {
                let mut outcomes = self.finish(response);
                outcomes.splice(..0, tails.drain(..));
                self.spares().tail_outcomes.put(tails);
                return outcomes;
            }
            self.spares().tail_outcomes.put(tails);
            let lacks_memory = response.bytes == 0 && self.starved.is_some();
            let is_complete = match lacks_memory {
                // Even a fetch that does not wait for records waits once for memory.
                true => was_starved && now() >= deadline,
                false => self.has_enough(&response, min_bytes) || now() >= deadline,
            };
            if is_complete || response.is_urgent {
                return self.finish(response);
            }
            self.recycle(response.outcomes);
            if !self.entries.failed_in_store.is_empty() {
                deadline = deadline.min(options.received_at + STORE_ERROR_WAIT);
            }
            if lacks_memory && was_starved {
                Box::pin(sleep_until(deadline.min(now() + MEMORY_BACKOFF))).await;
            }
            time = now();
        }
    }

    /// Takes back the list that a fetch has returned.
    pub fn recycle(&self, outcomes: Vec<(usize, FetchOutcome)>) {
        self.spares().outcomes.put(outcomes);
    }

    pub(super) fn spares(&self) -> &FetchSpares {
        &self.router.shard.fetch_sessions.spares
    }

    /// The outcome of a slot that the last fetch did not return.
    pub fn unchanged(&self, slot: usize) -> Option<FetchOutcome> {
        self.entries.get(slot).map(|it| self.without_records(it))
    }

    #[inline]
    fn reads_moving_partition(&self) -> bool {
        let held = &self.router.shard.moves.held;
        !held.is_empty() && self.entries.listed().any(|it| held.contains(it.id()))
    }

    /// Whether waiting longer is pointless.
    fn has_enough(&self, response: &Response, min_bytes: usize) -> bool {
        let expected = || {
            self.entries
                .listed()
                .map(|it| it.expected_bytes())
                .sum::<usize>()
        };
        match response.bytes {
            bytes if bytes >= min_bytes => true,
            0 => expected() == 0 && self.entries.missing_bytes(min_bytes) == 0,
            _ => self.entries.missing_bytes(min_bytes) == 0,
        }
    }

    fn finish(&mut self, response: Response) -> Vec<(usize, FetchOutcome)> {
        for (slot, outcome) in &response.outcomes {
            if let (Some(entry), Ok(fetched)) = (self.entries.get(*slot), &outcome.result)
                && !fetched.data.is_empty()
            {
                self.router
                    .count_sent(entry.id(), entry.position.fetch_offset, &fetched.data);
                self.entries.move_to_back(*slot);
            }
        }
        self.entries.unlist_caught_up();
        response.outcomes
    }

    /// Partitions report their roles, but only the metadata says which replica is in a rack's ISR.
    fn check_preferred_replicas(&mut self) {
        let (router, Some(reader)) = (&self.router, &self.reader) else {
            return;
        };
        let image = router.image();
        if Rc::as_ptr(&image) != self.image.as_ptr() {
            self.image = Rc::downgrade(&image);
            self.entries.invalidate(|it| {
                router.near_at(reader, it.id(), it.position.fetch_offset) != it.preferred_replica
            });
        }
    }

    /// Returns the attached records that the consumer can use, by slot.
    fn take_reports(&mut self) -> Vec<(usize, Bytes)> {
        let mut attached = Vec::new();
        self.reports.take(|key, report, records| {
            if self
                .entries
                .apply(key, &report, records.as_ref().map(|it| it.0))
            {
                attached.extend(records.map(|(_, records)| (key.slot(), records)));
            }
        });
        attached
    }

    fn wait(&mut self, missing_bytes: usize, deadline: Instant) -> impl Future<Output = ()> {
        poll_fn(
            move |context| match self.reports.poll_bytes(context, missing_bytes) {
                Poll::Pending => self.alarm.poll_until(context, Some(deadline)),
                ready => ready,
            },
        )
    }

    /// A session has one read in flight to a shard at most, which bounds the forwarder.
    pub(super) fn send(
        &self,
        to: ShardId,
        read: Option<ShardRead>,
    ) -> Forwarded<Vec<EntryResult<SharedRecords>>> {
        self.router
            .shard
            .mesh
            .forwarders()
            .unbounded(to)
            .send(|reply| {
                ShardMessage::Fetch(Box::new(ForwardedRead {
                    session: self.id,
                    reports: self.reports.clone(),
                    read,
                    reply,
                }))
            })
    }
}

impl Drop for FetchSession {
    fn drop(&mut self) {
        self.reports.take(|_, _, _| {});
        for &shard in &self.other_shards {
            if !self
                .router
                .shard
                .mesh
                .forwarders()
                .unbounded(shard)
                .is_closed()
            {
                drop(self.send(shard, None));
            }
        }
    }
}
