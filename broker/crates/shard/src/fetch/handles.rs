//! The part of a fetch session on a shard that owns some of its partitions: a handle to each, and
//! the reads through them. A read never waits for records.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::task::Poll;

use corelog_log::MemoryWait;
use corelog_protocol::{ErrorCode, FetchPartition, IsolationLevel};
use corelog_replica::partition::{
    CopiedData, FetchCommand, FetchHandle, Fetched, FetchedData, Outcome, PartitionRead, ReadFrom,
    SharedRecords,
};
use corelog_runtime::{Instant, remote, spawn_unboxed, yield_now};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::{LocalBoxFuture, join_all};

use super::SessionId;
use super::entries::EntryKey;
use super::reports::{Reporter, Reports};
use crate::state::ShardState;
use crate::threads::serve::local_partition;

/// How many partitions one fetch reads from a shard's disk at a time.
const MAX_CONCURRENT_READS: usize = 16;

/// Bytes copied before yielding to the shard's other tasks.
const YIELD_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug)]
pub(super) struct ReadOptions {
    pub(super) isolation: IsolationLevel,
    pub(super) only_first_exceeds: bool,
    /// [`MemoryWait::Awaited`] only for a single partition, while the fetch holds no memory.
    pub(super) memory_wait: MemoryWait,
    pub(super) memory_deadline: Instant,
    pub(super) received_at: Instant,
}

impl ReadOptions {
    pub(super) fn command(
        &self,
        position: &FetchPartition,
        max_bytes: usize,
        may_exceed: bool,
    ) -> FetchCommand {
        FetchCommand {
            topic_partition: TopicPartition {
                topic_id: position.topic_id,
                partition: position.partition,
            },
            leader_epoch: position.leader_epoch,
            last_fetched_epoch: position.last_fetched_epoch,
            fetch_offset: position.fetch_offset,
            max_bytes,
            may_exceed,
            min_bytes: 0,
            deadline: self.memory_deadline,
            isolation: self.isolation,
            room: self.memory_wait,
        }
    }
}

/// What one fetch asks of one shard.
#[derive(Debug)]
pub(super) struct ShardRead {
    pub(super) options: ReadOptions,
    pub(super) entries: Vec<EntryRead>,
    pub(super) max_bytes: usize,
    /// Whether its first batch may be the response's first, which no limit holds back.
    pub(super) may_be_first: bool,
    /// Handles to drop.
    pub(super) removed: Vec<EntryKey>,
}

impl ShardRead {
    pub(super) fn new(options: ReadOptions) -> Self {
        Self {
            options,
            entries: Vec::new(),
            max_bytes: 0,
            may_be_first: false,
            removed: Vec::new(),
        }
    }
}

#[derive(Debug)]
pub(super) struct EntryRead {
    /// In the response.
    pub(super) place: usize,
    pub(super) key: EntryKey,
    pub(super) position: FetchPartition,
    pub(super) source: ReadFrom,
    pub(super) max_bytes: usize,
}

#[derive(Debug)]
pub(super) struct EntryResult<D = FetchedData> {
    pub(super) place: usize,
    pub(super) outcome: Outcome<Fetched<D>>,
    pub(super) unread_bytes: usize,
    /// The records are a single batch above the read's limit.
    pub(super) is_oversized: bool,
}

impl<D> EntryResult<D> {
    pub(super) fn without_records(place: usize, outcome: Outcome<Fetched<D>>) -> Self {
        Self {
            place,
            outcome,
            unread_bytes: 0,
            is_oversized: false,
        }
    }

    pub(super) fn map<E>(self, change: impl FnOnce(D) -> E) -> EntryResult<E> {
        EntryResult {
            place: self.place,
            outcome: self.outcome.map(|fetched| fetched.map(change)),
            unread_bytes: self.unread_bytes,
            is_oversized: self.is_oversized,
        }
    }
}

impl EntryResult {
    pub(super) fn bytes(&self) -> usize {
        self.outcome.result.as_ref().map_or(0, |it| it.data.len())
    }

    /// Leaves the records for a later fetch.
    pub(super) fn drop_records(&mut self) {
        if let Ok(fetched) = &mut self.outcome.result {
            self.unread_bytes += std::mem::take(&mut fetched.data).len();
            fetched.aborted.clear();
        }
    }
}

pub(super) struct Handles {
    reporter: Rc<Reporter>,
    by_entry: RefCell<BTreeMap<EntryKey, FetchHandle>>,
}

impl Drop for Handles {
    fn drop(&mut self) {
        self.by_entry
            .take()
            .into_values()
            .for_each(FetchHandle::close);
    }
}

enum StartedRead<'a> {
    Done(EntryResult),
    Waiting(LocalBoxFuture<'a, EntryResult>),
}

impl Handles {
    pub(super) fn new(shard: &ShardState, session: SessionId, reports: Reports) -> Self {
        Self {
            reporter: Rc::new(Reporter {
                reports,
                is_remote: session.0 != shard.id(),
                metrics: Rc::clone(&shard.metrics),
            }),
            by_entry: RefCell::default(),
        }
    }

    /// Returns a result for each entry, in any order. Earlier entries get their bytes first.
    pub(super) async fn read(&self, shard: &ShardState, read: ShardRead) -> Vec<EntryResult> {
        for key in &read.removed {
            self.by_entry.borrow_mut().remove(key);
        }
        let spares = &shard.fetch_sessions.spares;
        let mut results = spares.results.take();
        results.reserve(read.entries.len());
        let mut waiting = Vec::new();
        // A waiting read counts with its limit.
        let (mut bytes, mut waiting_bytes) = (0, 0);
        for (index, entry) in read.entries.iter().enumerate() {
            if let Some(next) = read.entries.get(index + 1) {
                self.prefetch(next.key);
            }
            let used = bytes + waiting_bytes;
            let command = read.options.command(
                &entry.position,
                entry.max_bytes.min(read.max_bytes.saturating_sub(used)),
                (read.may_be_first && used == 0) || !read.options.only_first_exceeds,
            );
            let limit = command.max_bytes;
            match self.start(shard, entry, command, read.options.received_at) {
                StartedRead::Done(result) => {
                    bytes += result.bytes();
                    results.push(result);
                }
                StartedRead::Waiting(result) => {
                    waiting_bytes += limit;
                    waiting.push(result);
                }
            }
            let fits = |next: &EntryRead| bytes + waiting_bytes + next.max_bytes <= read.max_bytes;
            let can_start_next = read.entries.get(index + 1).is_some_and(fits)
                && waiting.len() < MAX_CONCURRENT_READS;
            if !waiting.is_empty() && !can_start_next {
                for result in join_all(waiting.drain(..)).await {
                    bytes += result.bytes();
                    results.push(result);
                }
                waiting_bytes = 0;
            }
        }
        spares.entries.put(read.entries);
        results
    }

    pub(super) fn prefetch(&self, key: EntryKey) {
        if let Some(handle) = self.by_entry.borrow().get(&key) {
            handle.prefetch();
        }
    }

    /// See [`FetchHandle::read_to_send`]. The partition must have no report that is not taken.
    #[inline]
    pub(super) fn read_to_send(
        &mut self,
        shard: &ShardState,
        key: EntryKey,
        source: ReadFrom,
        command: &FetchCommand,
    ) -> Option<PartitionRead> {
        let mut read = self
            .by_entry
            .get_mut()
            .get_mut(&key)?
            .read_to_send(source, command);
        if let Some(Ok(fetched)) = read.as_mut().map(|it| &mut it.outcome.result) {
            unpin_if_scarce(shard, &mut fetched.data);
        }
        read
    }

    fn start<'a>(
        &self,
        shard: &'a ShardState,
        entry: &EntryRead,
        command: FetchCommand,
        received_at: Instant,
    ) -> StartedRead<'a> {
        let &EntryRead {
            place, key, source, ..
        } = entry;
        let (id, limit) = (command.topic_partition, command.max_bytes);
        self.reporter.withdraw(key);
        let mut by_entry = self.by_entry.borrow_mut();
        let handle = match by_entry.entry(key) {
            Entry::Occupied(handle) if handle.get().is_open() => handle.into_mut(),
            missing => match local_partition(shard, id) {
                Ok(partition) => {
                    let new = || FetchHandle::new(&partition, self.reporter.clone(), key.0);
                    missing
                        .and_modify(|closed| *closed = new())
                        .or_insert_with(new)
                }
                Err(rejection) => {
                    let outcome = Outcome::rejected(rejection, None);
                    return StartedRead::Done(EntryResult::without_records(place, outcome));
                }
            },
        };
        let finish = move |mut read: PartitionRead| {
            let mut is_oversized = false;
            match &mut read.outcome.result {
                Ok(fetched) => {
                    is_oversized = fetched.data.len() > limit;
                    unpin_if_scarce(shard, &mut fetched.data);
                }
                Err(rejection) => redirect_if_corrupt(shard, id, rejection),
            }
            EntryResult {
                place,
                outcome: read.outcome,
                unread_bytes: read.unread_bytes,
                is_oversized,
            }
        };
        match handle.try_read(source, &command) {
            Poll::Ready(read) => StartedRead::Done(finish(read)),
            Poll::Pending => {
                let read = handle.read(source, command, received_at);
                StartedRead::Waiting(Box::pin(async move { finish(read.await) }))
            }
        }
    }
}

/// A few records pin a whole buffer. Once half of the fetch memory is in use, they are copied
/// instead.
pub(crate) fn unpin_if_scarce(shard: &ShardState, data: &mut FetchedData) {
    let log = shard.storage.log();
    let memory = log.fetch_memory();
    if let FetchedData::Local(read) = data
        && memory.is_scarce()
        && read.held_bytes() > 2 * read.bytes
    {
        let (copy, permit) = std::mem::take(read).into_copy();
        let charge = log.charge_copy(copy.len());
        *data = FetchedData::Forwarded(CopiedData::new(copy, permit, charge));
    }
}

/// Some consumers exit on CORRUPT_MESSAGE, so they get a retriable error while other replicas may
/// still repair the batch.
pub(crate) fn redirect_if_corrupt(
    shard: &ShardState,
    id: TopicPartition,
    rejection: &mut ApiError,
) {
    if rejection.code == ErrorCode::CorruptMessage && shard.expects_repair(id) {
        let code = match shard.replicas.led(id) {
            Some(_) => ErrorCode::KafkaStorageError,
            None => ErrorCode::NotLeaderOrFollower,
        };
        let text = format!("this replica is being repaired: {}", rejection.message);
        *rejection = ApiError::new(code, text);
    }
}

/// A message from a session on another shard.
#[derive(Debug)]
pub struct ForwardedRead {
    pub(super) session: SessionId,
    pub(super) reports: Reports,
    /// `None` closes the session.
    pub(super) read: Option<ShardRead>,
    pub(super) reply: remote::ReplySender<Vec<EntryResult<SharedRecords>>>,
}

pub(crate) fn serve_forwarded(shard: &Rc<ShardState>, message: ForwardedRead) {
    let ForwardedRead {
        session,
        reports,
        read,
        reply,
    } = message;
    let mut forwarded = shard.fetch_sessions.forwarded.borrow_mut();
    let Some(read) = read else {
        forwarded.remove(&session);
        return;
    };
    let new = || Rc::new(Handles::new(shard, session, reports));
    let handles = Rc::clone(forwarded.entry(session).or_insert_with(new));
    let shard = Rc::clone(shard);
    spawn_unboxed(async move {
        let results = handles.read(&shard, read).await;
        let _ = reply.send(copy(results).await);
    })
    .detach();
}

async fn copy(results: Vec<EntryResult>) -> Vec<EntryResult<SharedRecords>> {
    let mut copies = Vec::with_capacity(results.len());
    let mut bytes_since_yield = 0;
    for result in results {
        let fetched = result.outcome.result.as_ref().ok();
        if let Some(shared) = fetched.and_then(|it| SharedRecords::of_segments(&it.data)) {
            bytes_since_yield += shared.len();
            copies.push(result.map(|_| shared));
            if bytes_since_yield >= YIELD_BYTES {
                bytes_since_yield = 0;
                yield_now().await;
            }
            continue;
        }
        let mut copy = Vec::with_capacity(result.bytes());
        for slice in result.outcome.result.iter().flat_map(|it| it.data.slices()) {
            if bytes_since_yield >= YIELD_BYTES {
                bytes_since_yield = 0;
                yield_now().await;
            }
            copy.extend_from_slice(slice);
            bytes_since_yield += slice.len();
        }
        copies.push(result.map(|_| SharedRecords::Copy(copy.into())));
    }
    copies
}
