//! A fetch session's handle to one partition: it reads, and reports what changes afterwards.
//!
//! Reports are synchronous, and precede the acknowledgement of the produces that caused them. So a
//! fetch that follows an acknowledgement finds those records without asking the partition.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};
use std::task::{Poll, ready};

use bytes::Bytes;
use corelog_log::{MemoryWait, ReadCursor, ReadLimits};
use corelog_protocol::{ErrorCode, IsolationLevel, Offset};
use corelog_runtime::{Instant, prefetch};
use corelog_telemetry::metrics::Sent;

use super::leader_lease::LeaseState;
use super::reading::PartitionRead;
use super::replica::ReadableState;
use super::{
    FetchCommand, Outcome, Partition, PartitionInner, PartitionOffsets, ReadFrom, next_offset,
    stopping,
};

/// Receives the changes of a fetch session's partitions.
pub trait FetchListener {
    /// Must not create, read through or drop a [`FetchHandle`].
    fn on_change(&self, key: u64, change: &PartitionChange<'_>) -> ListenerState;
}

/// A listener's response to a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListenerState {
    Listening,
    /// It needs no reports until its next read.
    Suspended,
}

/// What changed for the consumers at one isolation level.
pub struct PartitionChange<'a> {
    partition: &'a PartitionInner,
    isolation: IsolationLevel,
    before: &'a ReadableState,
    after: &'a ReadableState,
    /// The lease has expired, or a download has ended.
    must_read: bool,
    // Computed once for all listeners.
    bytes: OnceCell<Option<usize>>,
    records: OnceCell<Option<Bytes>>,
    /// Whether the current listener has taken the records.
    is_read: Cell<bool>,
}

impl PartitionChange<'_> {
    pub fn offsets(&self) -> PartitionOffsets {
        self.after.offsets
    }

    /// Whether the listener must read: a fetch position that was valid may get an error now, or the
    /// size of the new records is unknown.
    pub fn invalidates(&self) -> bool {
        self.must_read || !self.after.extends(self.before) || self.exact_bytes().is_none()
    }

    /// The offset of the first record that became readable.
    pub fn start_offset(&self) -> Offset {
        self.before.offsets.read_end(self.isolation)
    }

    /// The size of the records that became readable, unless the change invalidates.
    pub fn bytes(&self) -> usize {
        self.exact_bytes().unwrap_or(0)
    }

    /// `None` for records that have left the tail, as those of a long transaction may.
    fn exact_bytes(&self) -> Option<usize> {
        let (from, until) = (self.start_offset(), self.end_offset());
        let in_tail = || {
            let cursor = &mut *self.partition.fetch_listeners.cursor.borrow_mut();
            let is_known =
                from == until || self.partition.log.read_from_tail(from, 0, cursor).is_some();
            is_known.then(|| self.partition.bytes_between(from, until))
        };
        *self.bytes.get_or_init(|| {
            self.after
                .bytes_since(self.before, self.isolation)
                .or_else(in_tail)
        })
    }

    /// A copy of those records, if they are in memory and none was aborted.
    pub fn records(&self) -> Option<Bytes> {
        let copy = || {
            let limits = ReadLimits {
                room: MemoryWait::IfFree,
                min_bytes: 0,
                max_bytes: self.bytes(),
                may_exceed: false,
            };
            let PartitionInner {
                log,
                fetch_listeners,
                ..
            } = self.partition;
            let (from, until) = (self.start_offset(), self.end_offset());
            let cursor = &mut *fetch_listeners.cursor.borrow_mut();
            let read = log.try_read(limits, from, until, self.isolation, cursor)?;
            (!read.is_empty() && read.next_offset == until).then(|| read.to_bytes())
        };
        let records = self.records.get_or_init(copy);
        self.is_read.set(records.is_some());
        records.clone()
    }

    fn end_offset(&self) -> Offset {
        self.after.offsets.read_end(self.isolation)
    }
}

/// Reads one partition for a fetch session. From its first read until it is dropped, its listener
/// hears of every change that a consumer can see.
pub struct FetchHandle {
    /// Weak, so that a silent consumer's session does not keep a deleted log open.
    partition: Weak<PartitionInner>,
    registration: Rc<Registration>,
    cursor: ReadCursor,
}

struct Registration {
    listener: Rc<dyn FetchListener>,
    key: u64,
    isolation: Cell<IsolationLevel>,
    /// The position in [`FetchListeners::registered`].
    index: Cell<Option<usize>>,
    /// Where the log's cache expects the consumer to continue.
    next_offset: Cell<Option<Offset>>,
    /// Its last read has missed records that are in the store.
    awaits_store: Cell<bool>,
}

impl Registration {
    /// A session may discard a read and repeat it, so `from` identifies only a new consumer.
    fn record_read(&self, partition: &PartitionInner, from: Offset, next_offset: Offset) {
        let last = self.next_offset.replace(Some(next_offset));
        partition
            .log
            .move_consumer(last.unwrap_or(from), next_offset);
    }

    fn record_result(&self, partition: &PartitionInner, from: Offset, read: &PartitionRead) {
        self.awaits_store.set(read.awaits_store);
        let fetched = read.outcome.result.as_ref().ok();
        if let Some(next_offset) = fetched.and_then(|it| next_offset(&it.data)) {
            self.record_read(partition, from, next_offset);
        }
    }
}

impl FetchHandle {
    /// `key` identifies the partition to `listener`.
    pub fn new(partition: &Partition, listener: Rc<dyn FetchListener>, key: u64) -> Self {
        Self {
            partition: Rc::downgrade(&partition.inner),
            registration: Rc::new(Registration {
                listener,
                key,
                isolation: Cell::new(IsolationLevel::ReadUncommitted),
                index: Cell::new(None),
                next_offset: Cell::new(None),
                awaits_store: Cell::new(false),
            }),
            cursor: ReadCursor::default(),
        }
    }

    /// False once the replica is closed. The partition may have a new one by then.
    pub fn is_open(&self) -> bool {
        let partition = self.partition.upgrade();
        partition.is_some_and(|it| it.replica.borrow().closed().is_none())
    }

    /// Asks the CPU to load what a read needs.
    #[inline]
    pub fn prefetch(&self) {
        prefetch(&*self.registration);
        if let Some(partition) = self.partition.upgrade() {
            partition.prefetch();
        }
    }

    /// Tells the log's cache that the consumer has gone. A drop does not, because clients also
    /// remove a partition from their session while they work off its records.
    pub fn close(self) {
        if let Some(offset) = self.registration.next_offset.take()
            && let Some(partition) = self.partition.upgrade()
        {
            partition.log.remove_consumer(offset);
        }
    }

    /// Reads what is there. `Pending` if that needs the disk, memory or a confirmation of
    /// leadership: continue with [`FetchHandle::read`].
    pub fn try_read(&mut self, source: ReadFrom, command: &FetchCommand) -> Poll<PartitionRead> {
        let Some(partition) = self.partition.upgrade() else {
            return Poll::Ready(closed());
        };
        partition.metrics.fetch_requests.add(1);
        self.registration.isolation.set(command.isolation);
        partition.add_fetch_listener(&self.registration);
        let read = ready!(partition.try_read(source, command, &mut self.cursor));
        if is_beyond_the_end(command, &read) {
            return Poll::Pending;
        }
        self.registration
            .record_result(&partition, command.fetch_offset, &read);
        Poll::Ready(read)
    }

    /// Reads records from the tail, and counts them as sent. Returns `None` for every other result,
    /// which [`FetchHandle::try_read`] then gives.
    pub fn read_to_send(
        &mut self,
        source: ReadFrom,
        command: &FetchCommand,
    ) -> Option<PartitionRead> {
        let (partition, from) = (self.partition.upgrade()?, command.fetch_offset);
        let registration = &*self.registration;
        let is_listening =
            registration.index.get().is_some() && registration.isolation.get() == command.isolation;
        if !is_listening || partition.is_remote(from) {
            return None;
        }
        let Poll::Ready(read) = partition.try_read(source, command, &mut self.cursor) else {
            return None;
        };
        let data = &read.outcome.result.as_ref().ok()?.data;
        let end = next_offset(data)?;
        registration.awaits_store.set(false);
        registration.record_read(&partition, from, end);
        partition.metrics.fetch_requests.add(1);
        partition.count_sent(Sent {
            bytes: data.len() as u64,
            records: end.get().abs_diff(from.get()),
        });
        Some(read)
    }

    /// Returns no records if it still waits for memory after the command's deadline. `received_at`
    /// is the fetch's arrival time, so that one confirmation serves all its partitions.
    pub fn read(
        &self,
        source: ReadFrom,
        command: FetchCommand,
        received_at: Instant,
    ) -> impl Future<Output = PartitionRead> + use<> {
        let partition = self.partition.upgrade();
        let registration = Rc::clone(&self.registration);
        async move {
            let Some(partition) = partition else {
                return closed();
            };
            let read = partition
                .read(source, &command, Some(command.deadline))
                .await;
            let role_generation = partition.replica.borrow().role_generation();
            if is_beyond_the_end(&command, &read)
                && let Err(rejection) = partition.confirm(role_generation, received_at).await
            {
                return partition.rejected(rejection).into();
            }
            registration.record_result(&partition, command.fetch_offset, &read);
            read
        }
    }
}

impl Drop for FetchHandle {
    fn drop(&mut self) {
        if let Some(index) = self.registration.index.get()
            && let Some(partition) = self.partition.upgrade()
        {
            unregister(
                &mut partition.fetch_listeners.registered.borrow_mut(),
                index,
            );
        }
    }
}

/// OFFSET_OUT_OF_RANGE makes a consumer reset its position. But it may have that position from a new
/// leader, which serves fetches while this one's lease lasts.
fn is_beyond_the_end(command: &FetchCommand, read: &PartitionRead) -> bool {
    read.outcome.error_code() == ErrorCode::OffsetOutOfRange
        && read
            .outcome
            .marks
            .is_some_and(|it| it.log_start_offset <= command.fetch_offset)
}

fn closed() -> PartitionRead {
    Outcome::rejected(stopping(), None).into()
}

/// A partition's listeners.
#[derive(Default)]
#[repr(C)]
pub(super) struct FetchListeners {
    registered: RefCell<Vec<Rc<Registration>>>,
    /// What they know. Outdated while there are none.
    reported: Cell<Option<ReadableState>>,
    cursor: RefCell<ReadCursor>,
}

fn unregister(registered: &mut Vec<Rc<Registration>>, index: usize) {
    /// The capacity that an empty list keeps.
    const KEPT: usize = 64;
    registered.swap_remove(index).index.set(None);
    match registered.get(index) {
        Some(moved) => moved.index.set(Some(index)),
        None if registered.is_empty() => registered.shrink_to(KEPT),
        None => {}
    }
}

impl Partition {
    /// Tells fetch sessions if the lease has expired. No event announces that, so the shard polls.
    #[doc(hidden)]
    pub fn report_expired_lease(&self) {
        let inner = &self.inner;
        let has_listeners = !inner.fetch_listeners.registered.borrow().is_empty();
        if has_listeners && inner.lease_state() == LeaseState::Expired {
            inner.report(true);
        }
    }

    /// Makes the fetch sessions that await the store read again.
    #[doc(hidden)]
    pub fn report_remote_read(&self) {
        let partition = &*self.inner;
        let state = partition.replica.borrow().readable_state();
        let mut registered = partition.fetch_listeners.registered.borrow_mut();
        for index in (0..registered.len()).rev() {
            let registration = &registered[index];
            if !registration.awaits_store.take() {
                continue;
            }
            let change = PartitionChange {
                partition,
                isolation: registration.isolation.get(),
                before: &state,
                after: &state,
                must_read: true,
                bytes: OnceCell::new(),
                records: OnceCell::new(),
                is_read: Cell::new(false),
            };
            if registration.listener.on_change(registration.key, &change)
                == ListenerState::Suspended
            {
                unregister(&mut registered, index);
            }
        }
    }
}

impl PartitionInner {
    /// Must follow every change of the replica's offsets or role.
    pub(super) fn report_to_fetch_listeners(&self) {
        self.report(false);
    }

    fn add_fetch_listener(&self, registration: &Rc<Registration>) {
        if registration.index.get().is_some() {
            return;
        }
        let mut registered = self.fetch_listeners.registered.borrow_mut();
        if registered.is_empty() {
            let state = self.replica.borrow().readable_state();
            self.fetch_listeners.reported.set(Some(state));
        }
        registration.index.set(Some(registered.len()));
        registered.push(Rc::clone(registration));
    }

    fn report(&self, is_lease_expired: bool) {
        let mut registered = self.fetch_listeners.registered.borrow_mut();
        if registered.is_empty() {
            return;
        }
        let after = self.replica.borrow().readable_state();
        let before = self.fetch_listeners.reported.replace(Some(after));
        let before = before.expect("set for the first listener");
        if before == after && !is_lease_expired {
            return;
        }
        let change_at = |isolation| PartitionChange {
            partition: self,
            isolation,
            before: &before,
            after: &after,
            must_read: is_lease_expired,
            bytes: OnceCell::new(),
            records: OnceCell::new(),
            is_read: Cell::new(false),
        };
        let uncommitted = change_at(IsolationLevel::ReadUncommitted);
        let committed = change_at(IsolationLevel::ReadCommitted);
        for index in (0..registered.len()).rev() {
            let registration = &registered[index];
            let change = match registration.isolation.get() {
                IsolationLevel::ReadUncommitted => &uncommitted,
                IsolationLevel::ReadCommitted => &committed,
            };
            let listener_state = registration.listener.on_change(registration.key, change);
            if change.is_read.take() {
                registration.record_read(self, change.start_offset(), change.end_offset());
            }
            if listener_state == ListenerState::Suspended {
                unregister(&mut registered, index);
            }
        }
    }
}
