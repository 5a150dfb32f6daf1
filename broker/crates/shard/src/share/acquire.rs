//! One fetch's part on one shard: reads records, and locks them for the session.
//!
//! Only records that were read are locked, so a slow disk, a lack of memory or a download from the
//! object store uses up no delivery.

use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use corelog_coordinator::share::{AcquireMode, Holder, LogRead};
use corelog_log::MemoryWait;
use corelog_protocol::{ErrorCode, Offset};
use corelog_replica::partition::{FetchCommand, Fetched, FetchedData, PartitionRead, ReadFrom};
use corelog_runtime::remote::ReplyReceiver;
use corelog_runtime::{now, spawn, yield_now};
use corelog_telemetry::metrics::Sent;
use corelog_types::{ApiError, TopicPartition};

use super::batches::Batches;
use super::leader::SharePartitionLeader;
use super::metrics::Warning;
use super::reports::SessionHandle;
use super::request::{AcquiredRecords, ShareFetchParams};
use crate::Router;
use crate::fetch::{redirect_if_corrupt, unpin_if_scarce};

/// How often a partition is read in one turn, while it has only records that are not delivered.
/// Each read is twice as large as the last.
const MAX_READS: u32 = 8;

/// Partitions asked before yielding to the shard's other tasks.
const PARTITIONS_PER_YIELD: usize = 256;

pub(super) struct AcquireRequest {
    pub(super) session: Arc<SessionHandle>,
    /// In a session's first request to a shard. Resolves when the session is dropped.
    pub(super) close_signal: Option<ReplyReceiver<()>>,
    pub(super) partitions: Vec<AskedPartition>,
    pub(super) budget: Budget,
    /// For the first partition only, while the fetch holds no memory.
    pub(super) waits_for_memory: bool,
}

pub(super) struct AskedPartition {
    pub(super) id: TopicPartition,
    pub(super) is_new: bool,
    pub(super) may_be_reset: bool,
    pub(super) min_bytes: usize,
}

/// What a fetch may still acquire.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    records: i64,
    bytes: usize,
    mode: AcquireMode,
    range_length: i64,
    pub(super) has_records: bool,
}

pub(super) struct AcquireResponse<D = FetchedData> {
    /// For the first partitions, until the budget was spent.
    pub(super) results: Vec<AcquireResult<D>>,
    pub(super) budget: Budget,
}

pub(super) struct AcquireResult<D = FetchedData> {
    pub(super) status: Result<Status, ApiError>,
    pub(super) data: D,
    /// Replaces `data`.
    pub(super) extract: Option<Bytes>,
    pub(super) acquired: Vec<AcquiredRecords>,
}

#[derive(Clone, Copy)]
pub(super) enum Status {
    HasMore,
    /// Its records got no memory, or must come first in a response.
    Deferred,
    /// It reports when it has records for the session.
    Drained,
    /// It has records, and reports when they reach `min_bytes`.
    Short,
    /// It reports when the coordinator has confirmed its state.
    Joining,
}

impl AcquireRequest {
    pub(super) async fn execute(mut self, router: &Router) -> AcquireResponse {
        if let Some(closed) = self.close_signal.take() {
            let (router, session) = (router.clone(), Arc::clone(&self.session));
            let detach = async move {
                let _ = closed.await;
                router.shard.share_groups.detach_everywhere(&session);
            };
            spawn(detach).detach();
        }
        let mut results = Vec::new();
        for asked in std::mem::take(&mut self.partitions) {
            // A closed session that attached itself now would never be detached.
            if self.budget.is_spent() || self.session.is_closed() {
                break;
            }
            let result = self.ask(router, &asked).await;
            results.push(result.unwrap_or_else(|error| AcquireResult::of(Err(error))));
            self.waits_for_memory = false;
            if results.len().is_multiple_of(PARTITIONS_PER_YIELD) {
                yield_now().await;
            }
        }
        AcquireResponse {
            results,
            budget: self.budget,
        }
    }

    async fn ask(
        &mut self,
        router: &Router,
        asked: &AskedPartition,
    ) -> Result<AcquireResult, ApiError> {
        let leader = SharePartitionLeader::find_or_start(router, &self.session.group, asked.id)?;
        if asked.may_be_reset {
            leader.writes.request();
        }
        let result = match leader.attach(&self.session, asked.is_new)? {
            true => self.acquire(&leader, asked.min_bytes).await,
            false => Ok(AcquireResult::of(Ok(Status::Joining))),
        };
        leader.offer_records();
        result
    }

    async fn acquire(
        &mut self,
        leader: &SharePartitionLeader,
        min_bytes: usize,
    ) -> Result<AcquireResult, ApiError> {
        let holder = self.session.holder;
        let deferred = || Ok(AcquireResult::of(Ok(Status::Deferred)));
        // A fetch that has records waits for nothing, because their locks are running.
        let may_wait = !self.budget.has_records;
        let (_turn, room) = match leader.read_turn.try_acquire(1) {
            // With the turn, fetches would wait for memory one after the other.
            _ if self.waits_for_memory => (None, MemoryWait::Awaited),
            None if may_wait => (Some(leader.read_turn.acquire(1).await), MemoryWait::IfFree),
            None => return deferred(),
            turn => (turn, MemoryWait::IfFree),
        };
        let mut result = AcquireResult::of(Ok(Status::HasMore));
        for attempt in 0..MAX_READS {
            let Some(from) = leader.next_offset().filter(|_| leader.is_serving()) else {
                leader.partition.check_lease()?;
                break;
            };
            if may_wait && min_bytes > 1 && leader.bytes_from(from) < min_bytes {
                leader.attachments.borrow_mut().enqueue(holder, min_bytes);
                return Ok(AcquireResult::of(Ok(Status::Short)));
            }
            let max_bytes = leader
                .read_sizes
                .get()
                .bytes_for(self.budget.records << attempt);
            let limit = self
                .budget
                .bytes
                .min(leader.router.fetch_memory().response_bytes());
            let command = FetchCommand {
                may_exceed: !self.budget.has_records,
                room,
                ..leader.read_command(from, max_bytes.min(limit))
            };
            let Some(read) = leader.read(command, may_wait).await else {
                return deferred();
            };
            if !leader.is_serving() || self.session.is_closed() {
                return Ok(result);
            }
            // A new leader may have delivered these records, and taken their acceptance.
            leader.partition.check_lease()?;
            let has_unread = read.unread_bytes > 0;
            let Some(fetched) = leader.unless_deleted(from, read)? else {
                continue;
            };
            let batches = Batches::of(from, &fetched);
            if batches.offsets.is_empty() && !has_unread && leader.is_tiered_at(from) {
                leader.awaited_download.set(Some(from));
                break;
            }
            if batches.offsets.is_empty() || (self.budget.has_records && leader.is_next_isolated())
            {
                return deferred();
            }
            result = leader.lock(holder, fetched.data, &batches, &mut self.budget);
            if !result.acquired.is_empty() {
                break;
            }
        }
        if leader.next_offset().is_none() {
            leader.attachments.borrow_mut().enqueue(holder, 0);
            result.status = Ok(Status::Drained);
        }
        Ok(result)
    }
}

impl SharePartitionLeader {
    /// Returns whether the session may acquire records. A new one first waits for a write, which
    /// fails if the group was reset or deleted since the load.
    fn attach(&self, session: &Arc<SessionHandle>, is_new: bool) -> Result<bool, ApiError> {
        let mut attachments = self.attachments.borrow_mut();
        attachments.dequeue(session.holder);
        if is_new || !attachments.contains(session.holder) {
            let joined =
                attachments.join(session, self.writes.next_number(), &self.groups().memory);
            joined.inspect_err(|error| self.warn(Warning::Unavailable, error))?;
            self.writes.request();
        }
        Ok(!attachments.is_joining(session.holder))
    }

    pub(super) fn read_command(&self, fetch_offset: Offset, max_bytes: usize) -> FetchCommand {
        FetchCommand {
            topic_partition: self.id,
            leader_epoch: Some(self.epoch),
            last_fetched_epoch: None,
            fetch_offset,
            max_bytes,
            may_exceed: true,
            min_bytes: 0,
            deadline: now(),
            isolation: self.config.borrow().isolation_level,
            room: MemoryWait::Awaited,
        }
    }

    async fn read(&self, command: FetchCommand, may_wait: bool) -> Option<PartitionRead> {
        let started = self
            .fetch_handle
            .borrow_mut()
            .try_read(ReadFrom::Leader, &command);
        let read = match started {
            Poll::Ready(read) => read,
            Poll::Pending if !may_wait => return None,
            Poll::Pending => {
                // Boxed, so that a read from the disk does not enlarge every fetch's future.
                let read = Box::pin(self.fetch_handle.borrow().read(
                    ReadFrom::Leader,
                    command,
                    now(),
                ));
                read.await
            }
        };
        // The handle reports only the download of its last read.
        self.awaited_download.set(None);
        Some(read)
    }

    /// Skips deleted records. Only a read's error proves that no later leader has them either.
    fn unless_deleted(
        &self,
        from: Offset,
        read: PartitionRead,
    ) -> Result<Option<Fetched>, ApiError> {
        let log_start = read.outcome.marks.map_or(from, |it| it.log_start_offset);
        match read.outcome.result {
            Ok(fetched) => Ok(Some(fetched)),
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                self.change(&mut |state| state.skip_below(log_start));
                Ok(None)
            }
            Err(mut error) => {
                redirect_if_corrupt(&self.router.shard, self.id, &mut error);
                Err(error)
            }
        }
    }

    fn is_tiered_at(&self, offset: Offset) -> bool {
        let led = self.partition.led_log(self.epoch);
        led.is_some_and(|(log, _)| offset < log.log_start_offset())
    }

    fn is_next_isolated(&self) -> bool {
        self.state
            .get()
            .is_some_and(|it| it.borrow().is_next_isolated())
    }

    fn lock(
        &self,
        holder: Holder,
        mut data: FetchedData,
        batches: &Batches,
        budget: &mut Budget,
    ) -> AcquireResult {
        let read = LogRead {
            offsets: batches.offsets.clone(),
            batches: &batches.deliverable,
        };
        let time = now();
        let mut state = self.state.get().expect("it has a next offset").borrow_mut();
        let revision = state.revision();
        let acquired = state.acquire(holder, &read, budget.records, budget.mode, time);
        // If records were locked, the write at the end of their locks holds the skipped offsets too.
        if state.revision() > revision && acquired.records == 0 {
            self.writes.request();
        }
        drop(state);
        self.charge_memory();
        self.read_sizes.update(|it| batches.sizes().unwrap_or(it));
        let Some(last) = acquired.ranges.last().filter(|_| self.is_serving()) else {
            return AcquireResult::of(Ok(Status::HasMore));
        };
        self.watch_locks_from(time);
        batches.truncate_after(last.offsets.end, &mut data);
        let memory = &self.groups().memory;
        let extract = (self.extracts.borrow_mut()).extract(&data, batches, &acquired, memory);
        let bytes = extract.as_ref().map_or(data.len(), Bytes::len);
        match extract {
            Some(_) => data = FetchedData::Empty,
            None => unpin_if_scarce(&self.router.shard, &mut data),
        }
        self.groups().metrics.count_acquired(&acquired);
        self.partition.count_sent(Sent {
            bytes: bytes as u64,
            records: acquired.records.unsigned_abs(),
        });
        budget.has_records = true;
        budget.bytes = budget.bytes.saturating_sub(bytes);
        budget.records = match acquired.is_isolated {
            true => 0,
            false => budget.records - acquired.records,
        };
        AcquireResult {
            status: Ok(Status::HasMore),
            data,
            extract,
            acquired: batches.split_ranges(&acquired.ranges, budget.range_length),
        }
    }
}

impl Budget {
    pub(super) fn of(params: &ShareFetchParams) -> Self {
        let (mode, range_length) = match params.is_record_limit {
            true => (AcquireMode::RecordLimit, i64::MAX),
            false => (AcquireMode::BatchOptimized, params.batch_size.max(1).into()),
        };
        Self {
            records: params.max_records.into(),
            bytes: params.max_bytes.max(1),
            mode,
            range_length,
            has_records: false,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.records <= 0 || self.bytes == 0
    }
}

impl AcquireResult {
    pub(super) fn of(status: Result<Status, ApiError>) -> Self {
        Self {
            status,
            data: FetchedData::Empty,
            extract: None,
            acquired: Vec::new(),
        }
    }
}

impl<D> AcquireResponse<D> {
    pub(super) fn map<E>(self, mut change: impl FnMut(D) -> E) -> AcquireResponse<E> {
        let results = self.results.into_iter().map(|it| AcquireResult {
            status: it.status,
            data: change(it.data),
            extract: it.extract,
            acquired: it.acquired,
        });
        AcquireResponse {
            results: results.collect(),
            budget: self.budget,
        }
    }
}
