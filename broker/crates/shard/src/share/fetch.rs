//! One share fetch, on its connection's shard.
//!
//! It asks one shard after the other, because a locked record cannot be left out of the response
//! if the shards together exceed `max_records`. It waits only while it has no records.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::{ErrorCode, ShardId};
use corelog_runtime::{Instant, now, sleep_until, timeout, yield_now};
use corelog_types::{ApiError, TopicPartition};

use super::acquire::{AcquireRequest, AcquireResult, AskedPartition, Budget, Status};
use super::reports::Report;
use super::request::{Outcomes, ShareFetchParams};
use super::session::{Entry, ShareSession};
use crate::Router;

/// A partition's first fetch waits this long for the coordinator, even beyond its `max_wait`. So
/// even a fetch that does not wait for records gets those that exist.
const FIRST_FETCH_WAIT: Duration = Duration::from_secs(1);

/// The longest that a fetch without records holds back an error that a new leader would not cure.
/// Clients repeat such a fetch without a pause.
const ERROR_WAIT: Duration = Duration::from_millis(500);

/// The pause after a wait for memory has brought no records.
const MEMORY_BACKOFF: Duration = Duration::from_millis(20);

pub(super) struct Fetch<'a> {
    router: &'a Router,
    session: &'a mut ShareSession,
    outcomes: &'a mut Outcomes,
    params: ShareFetchParams,
    received_at: Instant,
    deadline: Instant,
    budget: Budget,
    /// New partitions that wait for the coordinator.
    joining: BTreeSet<TopicPartition>,
    /// Partitions with fewer bytes than their part of `min_bytes`.
    short: BTreeSet<TopicPartition>,
    /// The first ready partition has got no memory for its records.
    is_starved: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Turn {
    Unasked,
    /// The partition's shard was asked, but the partition keeps its place.
    Deferred,
    Taken,
}

impl<'a> Fetch<'a> {
    pub(super) fn new(
        router: &'a Router,
        session: &'a mut ShareSession,
        params: ShareFetchParams,
        received_at: Instant,
        outcomes: &'a mut Outcomes,
    ) -> Self {
        let waits = outcomes
            .0
            .values()
            .map(|it| match (&it.acknowledge_error, &it.fetch_error) {
                (Some(_), _) => Duration::ZERO,
                (None, Some(_)) => ERROR_WAIT,
                (None, None) => Duration::MAX,
            });
        Self {
            deadline: match session.entries.is_empty() {
                true => received_at,
                false => received_at + waits.fold(params.max_wait, Duration::min),
            },
            router,
            session,
            outcomes,
            params,
            received_at,
            budget: Budget::of(&params),
            joining: BTreeSet::new(),
            short: BTreeSet::new(),
            is_starved: false,
        }
    }

    pub(super) async fn run(&mut self) {
        // An error from before this fetch may be outdated.
        for report in self.session.handle.take_reports() {
            self.session.mark_ready(report.id);
        }
        loop {
            let (time, was_starved) = (now(), self.is_starved);
            if time >= self.deadline {
                self.params.min_bytes = 0;
                self.stop_waiting_for_bytes();
            }
            self.ask_ready_partitions().await;
            let deadline = match self.joining.is_empty() {
                true => self.deadline,
                false => self.deadline.max(self.received_at + FIRST_FETCH_WAIT),
            };
            // Even a fetch that does not wait for records waits once for memory.
            if self.budget.has_records || (time >= deadline && (was_starved || !self.is_starved)) {
                break;
            }
            if self.session.ready.is_empty() {
                let (handle, shard) = (&self.session.handle, self.router.shard_id());
                let reported = poll_fn(|context| handle.poll_reports(context, shard));
                let _ = timeout(deadline.duration_since(now()), reported).await;
            } else if was_starved && self.is_starved {
                sleep_until(deadline.min(now() + MEMORY_BACKOFF)).await;
            } else {
                yield_now().await;
            }
            self.take_reports();
        }
        self.stop_waiting_for_bytes();
        let failed = self
            .outcomes
            .0
            .values()
            .filter(|it| it.fetch_error.is_some());
        self.session.ready.extend(failed.map(|it| it.id));
    }

    fn take_reports(&mut self) {
        for Report { id, error } in self.session.handle.take_reports() {
            match (self.session.entries.get_mut(&id), error) {
                (Some(entry), Some(error)) if !entry.is_ready => {
                    entry.is_ready = true;
                    self.fail(id, error);
                }
                _ => self.session.mark_ready(id),
            }
        }
    }

    /// Otherwise a busy partition could keep the few records of another waiting for ever.
    fn stop_waiting_for_bytes(&mut self) {
        while let Some(id) = self.short.pop_first() {
            self.entry(id).is_overdue = true;
            self.session.mark_ready(id);
        }
    }

    /// Asks each shard at most once. A partition that has had its turn moves to the back.
    async fn ask_ready_partitions(&mut self) {
        let with_owner = |id| (id, self.router.owner_of(id), Turn::Unasked);
        let mut order = Vec::from_iter(self.session.ready.drain(..).map(with_owner));
        while let Some(&(_, shard, _)) = order.iter().find(|it| it.2 == Turn::Unasked)
            && !self.budget.is_spent()
        {
            let request = self.request(
                shard,
                order.iter().filter(|it| it.1 == shard).map(|it| it.0),
            );
            let response = self.router.acquire_on(shard, request).await;
            self.budget = response.budget;
            let mut results = response.results.into_iter();
            for (id, _, turn) in order.iter_mut().filter(|it| it.1 == shard) {
                *turn = results
                    .next()
                    .map_or(Turn::Deferred, |it| self.add(*id, it));
            }
        }
        order.retain(|it| it.2 != Turn::Taken);
        self.is_starved = !self.budget.has_records && !order.is_empty();
        for (id, ..) in order.into_iter().rev() {
            self.session.ready.push_front(id);
        }
    }

    fn request(
        &mut self,
        shard: ShardId,
        ids: impl Iterator<Item = TopicPartition>,
    ) -> AcquireRequest {
        let entries = &self.session.entries;
        let min_bytes = self.params.min_bytes.min(self.params.max_bytes) / entries.len();
        let asked = |id| {
            let entry = &entries[&id];
            AskedPartition {
                id,
                is_new: entry.is_new,
                may_be_reset: entry.may_be_reset,
                min_bytes: if entry.is_overdue { 0 } else { min_bytes },
            }
        };
        AcquireRequest {
            session: Arc::clone(&self.session.handle),
            partitions: ids.map(asked).collect(),
            close_signal: self.session.close_signal_for(shard),
            budget: self.budget,
            waits_for_memory: std::mem::take(&mut self.is_starved),
        }
    }

    fn add(&mut self, id: TopicPartition, result: AcquireResult) -> Turn {
        self.short.remove(&id);
        let was_joining = self.joining.remove(&id);
        if !result.acquired.is_empty() {
            let outcome = self.outcomes.of(id);
            (outcome.data, outcome.acquired) = (result.data, result.acquired);
            outcome.extract = result.extract;
        }
        let status = match result.status {
            Ok(Status::Deferred) => return Turn::Deferred,
            Ok(status) => status,
            Err(error) => {
                self.fail(id, error);
                return Turn::Taken;
            }
        };
        let entry = self.entry(id);
        (entry.is_ready, entry.is_overdue, entry.may_be_reset) = (false, false, false);
        let was_new = std::mem::take(&mut entry.is_new);
        match status {
            Status::HasMore => self.session.mark_ready(id),
            Status::Short => drop(self.short.insert(id)),
            Status::Joining if was_new || was_joining => drop(self.joining.insert(id)),
            Status::Joining | Status::Drained | Status::Deferred => {}
        }
        Turn::Taken
    }

    /// The partition counts as ready, but only the next fetch asks it again.
    fn fail(&mut self, id: TopicPartition, mut error: ApiError) {
        self.joining.remove(&id);
        let wait = match error.code {
            ErrorCode::NotLeaderOrFollower => Duration::ZERO,
            _ => ERROR_WAIT,
        };
        self.deadline = self.deadline.min(self.received_at + wait);
        error.code = code_for_clients(error.code);
        self.outcomes.of(id).fetch_error = Some(error);
    }

    fn entry(&mut self, id: TopicPartition) -> &mut Entry {
        let entry = self.session.entries.get_mut(&id);
        entry.expect("a session's partitions do not change during a fetch")
    }
}

/// Java's consumer throws at a code that it does not expect for a partition, such as a coordinator's.
fn code_for_clients(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownServerError => code,
        // The application must learn of these.
        ErrorCode::CorruptMessage | ErrorCode::GroupIdNotFound => code,
        // The start offset was not stored. Java's consumer warns of this code, and fetches again.
        ErrorCode::GroupMaxSizeReached => ErrorCode::UnknownServerError,
        _ => ErrorCode::KafkaStorageError,
    }
}
