//! Limits the memory that fetch responses pin while they are sent.
//!
//! Reads are zero-copy: they return slices of tail chunks and read buffers, and even a small slice
//! pins its whole buffer. So each read takes a [`FetchPermit`] from a per-shard limit, and the rest
//! of the shard's memory stays available to appends.
//!
//! The limit has two parts, each with a FIFO queue. Any read may use the *common* part, so a large
//! one cannot starve. Only small reads may use the other, so they do not wait for large ones.
//!
//! Permits cover whole buffers, and two readers of one chunk are both charged. A read larger than
//! the common part takes all of that part.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{Instant, Permit, Semaphore, now, timeout};
use futures_util::future::select;

/// The limit divided by this is kept for small reads.
const SMALL_READS_SHARE: usize = 8;
/// The most bytes of records in a small read.
const SMALL_READ_BYTES: usize = 256 << 10;
/// How long a read keeps its place beyond its deadline. Clients give up a request after 30 s.
const MAX_OVERDUE: Duration = Duration::from_secs(10);
/// A response may take the free fetch memory divided by this. Responses thus shrink as slow readers
/// hold more, and some memory stays free for the others.
const RESPONSE_SHARE: usize = 4;
/// They shrink no further than this.
const MIN_RESPONSE_BYTES: usize = 64 << 10;

/// A shard's fetch memory limit. Clones share the same state.
#[derive(Debug, Clone)]
pub struct FetchMemory {
    limit: usize,
    /// One permit a byte.
    common: Semaphore,
    for_small_reads: Semaphore,
    /// Orders the copies of released records that wait for the part for small reads.
    reread_turn: Semaphore,
    /// Counts the waits that the common part has ended.
    grants: Rc<Cell<u64>>,
}

/// A reader's share of the fetch memory, released on drop.
#[derive(Debug, Default)]
pub struct FetchPermit(Option<Permit>);

impl FetchPermit {
    /// The size of the permit.
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, Permit::permits)
    }

    /// Grows to `bytes` if that much is free.
    pub(crate) fn grow_if_free(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.0 {
            permit.try_grow_to(bytes);
        }
    }

    /// Moves up to `bytes` into a new permit.
    #[doc(hidden)]
    pub fn split_off(&mut self, bytes: usize) -> FetchPermit {
        let bytes = bytes.min(self.bytes());
        FetchPermit(self.0.as_mut().map(|permit| permit.split_off(bytes)))
    }
}

impl FetchMemory {
    /// Readers may hold `limit` bytes together.
    pub fn new(limit: usize) -> FetchMemory {
        FetchMemory {
            limit,
            common: Semaphore::new(limit - limit / SMALL_READS_SHARE),
            for_small_reads: Semaphore::new(limit / SMALL_READS_SHARE),
            reread_turn: Semaphore::new(1),
            grants: Rc::default(),
        }
    }

    /// The limit in bytes.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Bytes that readers hold now.
    pub fn lent(&self) -> usize {
        self.limit - self.common.available() - self.for_small_reads.available()
    }

    /// Whether readers hold more than half of the common part.
    #[doc(hidden)]
    #[inline]
    pub fn is_scarce(&self) -> bool {
        self.common.available() < self.common_limit() / 2
    }

    /// Whether readers hold all of the common part. One of them may then pin more than its permit.
    #[doc(hidden)]
    pub fn is_exhausted(&self) -> bool {
        self.common.available() == 0
    }

    /// The size limit of a response while all memory is free. A single batch may be larger.
    #[doc(hidden)]
    pub fn max_response_bytes(&self) -> usize {
        self.limit / RESPONSE_SHARE
    }

    /// The size limit of a response now.
    #[doc(hidden)]
    pub fn response_bytes(&self) -> usize {
        let free = self.common.available() / (SMALL_READS_SHARE - 1) * SMALL_READS_SHARE;
        (free / RESPONSE_SHARE).max(MIN_RESPONSE_BYTES)
    }

    /// The size limit of a read that must not wait for large ones.
    #[doc(hidden)]
    pub fn prompt_read_bytes(&self) -> usize {
        match self.is_awaited() {
            true => SMALL_READ_BYTES.min(self.small_reads_limit() / 2 / RESPONSE_SHARE),
            false => self.response_bytes(),
        }
    }

    /// Whether any reader is waiting for a permit.
    pub fn is_awaited(&self) -> bool {
        self.common.has_line()
    }

    /// What a read of at most `record_bytes` can pin without waiting.
    #[inline]
    pub(crate) fn free_bytes(&self, record_bytes: impl FnOnce() -> usize) -> usize {
        let free = |part: &Semaphore| if part.has_line() { 0 } else { part.available() };
        let common = free(&self.common);
        match common < self.small_reads_limit() && record_bytes() <= SMALL_READ_BYTES {
            true => common.max(free(&self.for_small_reads)),
            false => common,
        }
    }

    /// Waits for a permit for a copy of `bytes`.
    #[doc(hidden)]
    pub async fn acquire_bytes(&self, bytes: usize) -> FetchPermit {
        self.acquire(ReadSize::of_copy(bytes)).await
    }

    /// Like [`FetchMemory::acquire_bytes`], but gives up after `deadline` unless the queue moves.
    #[doc(hidden)]
    pub async fn acquire_bytes_until(
        &self,
        bytes: usize,
        deadline: Option<Instant>,
    ) -> Option<FetchPermit> {
        self.acquire_until(ReadSize::of_copy(bytes), deadline).await
    }

    pub(crate) async fn acquire_until(
        &self,
        size: ReadSize,
        deadline: Option<Instant>,
    ) -> Option<FetchPermit> {
        let mut permit = pin!(self.acquire(size));
        loop {
            let grants = self.grants.get();
            let acquired = wait_for_memory(deadline, permit.as_mut()).await;
            let is_overdue = || deadline.is_some_and(|it| now() >= it + MAX_OVERDUE);
            if acquired.is_some() || self.grants.get() == grants || is_overdue() {
                return acquired;
            }
        }
    }

    /// Waits for a permit to read released records again. Such reads may be many, and wait for the
    /// disk, so they leave half of the part for small reads free.
    #[doc(hidden)]
    pub async fn acquire_for_reread(&self, bytes: usize) -> FetchPermit {
        let (part, kept) = (&self.for_small_reads, self.small_reads_limit() / 2);
        let common = pin!(self.acquire_common(bytes));
        if bytes > kept.min(SMALL_READ_BYTES) {
            return FetchPermit(Some(common.await));
        }
        let small = pin!(async {
            let _turn = self.reread_turn.acquire(1).await;
            while part.available() < kept + bytes {
                part.released().await;
            }
            part.acquire(bytes).await
        });
        FetchPermit(Some(select(common, small).await.factor_first().0))
    }

    async fn acquire_common(&self, bytes: usize) -> Permit {
        let permit = self.common.acquire(bytes.min(self.common_limit())).await;
        self.grants.update(|it| it + 1);
        permit
    }

    async fn acquire(&self, size: ReadSize) -> FetchPermit {
        let common = pin!(self.acquire_common(size.held_bytes));
        FetchPermit(Some(match self.is_small(size) {
            true => {
                let small = self.for_small_reads.acquire(size.held_bytes);
                select(common, small).await.factor_first().0
            }
            false => common.await,
        }))
    }

    /// Like [`FetchMemory::acquire_bytes`], but does not wait.
    #[doc(hidden)]
    pub fn try_acquire_bytes(&self, bytes: usize) -> Option<FetchPermit> {
        self.try_acquire(ReadSize::of_copy(bytes))
    }

    #[inline]
    pub(crate) fn try_acquire(&self, size: ReadSize) -> Option<FetchPermit> {
        let permit = match self
            .common
            .try_acquire(size.held_bytes.min(self.common_limit()))
        {
            None if self.is_small(size) => self.for_small_reads.try_acquire(size.held_bytes)?,
            permit => permit?,
        };
        Some(FetchPermit(Some(permit)))
    }

    /// Resizes a permit to a copy of `bytes`. Returns `None` if it cannot grow; the caller must then
    /// drop the copy before waiting.
    #[doc(hidden)]
    pub fn try_resize_permit(
        &self,
        fetch_permit: FetchPermit,
        bytes: usize,
    ) -> Option<FetchPermit> {
        self.try_resize(fetch_permit, ReadSize::of_copy(bytes))
    }

    #[inline]
    pub(crate) fn try_resize(
        &self,
        mut fetch_permit: FetchPermit,
        size: ReadSize,
    ) -> Option<FetchPermit> {
        let bytes = size.held_bytes.min(self.common_limit());
        match &mut fetch_permit.0 {
            _ if bytes == 0 => Some(FetchPermit::default()),
            Some(permit) if permit.permits() >= bytes => {
                permit.shrink_to(bytes);
                Some(fetch_permit)
            }
            _ => {
                drop(fetch_permit);
                self.try_acquire(size)
            }
        }
    }

    fn is_small(&self, size: ReadSize) -> bool {
        size.record_bytes <= SMALL_READ_BYTES && size.held_bytes <= self.small_reads_limit()
    }

    #[inline]
    fn small_reads_limit(&self) -> usize {
        self.limit / SMALL_READS_SHARE
    }

    #[inline]
    fn common_limit(&self) -> usize {
        self.limit - self.small_reads_limit()
    }
}

/// A fetch waits at least this long for memory, so that it keeps its place in a queue that moves.
pub(crate) const MIN_MEMORY_WAIT: Duration = Duration::from_secs(1);

/// Returns `None` if both `deadline` and [`MIN_MEMORY_WAIT`] pass first.
pub(crate) async fn wait_for_memory<T>(
    deadline: Option<Instant>,
    memory: impl Future<Output = T>,
) -> Option<T> {
    match deadline {
        Some(at) => timeout(at.duration_since(now()).max(MIN_MEMORY_WAIT), memory)
            .await
            .ok(),
        None => Some(memory.await),
    }
}

/// What a read returns, and what it pins.
#[derive(Clone, Copy, Default)]
pub(crate) struct ReadSize {
    pub(crate) record_bytes: usize,
    pub(crate) held_bytes: usize,
}

impl ReadSize {
    fn of_copy(bytes: usize) -> Self {
        Self {
            record_bytes: bytes,
            held_bytes: bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_runtime::{Simulator, sleep};
    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    #[test]
    fn only_small_reads_overtake_and_they_do_not_delay_a_large_one() {
        let fetch_memory = FetchMemory::new(100);
        let first = fetch_memory.try_acquire_bytes(60).unwrap();
        let mut large = pin!(fetch_memory.acquire_bytes(88));
        assert!(large.as_mut().now_or_never().is_none());
        assert!(fetch_memory.is_awaited());
        assert!(fetch_memory.try_acquire_bytes(20).is_none());
        let small = fetch_memory.try_acquire_bytes(10).unwrap();
        let mut next = pin!(fetch_memory.acquire_bytes(10));
        assert!(next.as_mut().now_or_never().is_none());
        drop(small);
        let _next = next.now_or_never().unwrap();
        drop(first);
        assert_eq!(large.now_or_never().unwrap().bytes(), 88);
        assert!(!fetch_memory.is_awaited());
    }

    #[test]
    fn a_read_keeps_its_place_beyond_its_deadline_while_the_queue_moves() {
        Simulator::new(0).run(async {
            let memory = &FetchMemory::new(100);
            for (held_ms, served) in [(700, 5), (3000, 1)] {
                let reads = (0..5).map(|_| async move {
                    let _permit = memory.acquire_bytes_until(80, Some(now())).await?;
                    sleep(Duration::from_millis(held_ms)).await;
                    Some(())
                });
                assert_eq!(join_all(reads).await.iter().flatten().count(), served);
            }
        });
    }

    #[test]
    fn a_read_larger_than_the_bound_takes_all_of_the_common_part() {
        let fetch_memory = FetchMemory::new(100);
        let small = fetch_memory.try_acquire_bytes(1).unwrap();
        assert!(fetch_memory.try_acquire_bytes(500).is_none());
        drop(small);
        let large = fetch_memory.try_acquire_bytes(500).unwrap();
        assert_eq!((large.bytes(), fetch_memory.lent()), (88, 88));
    }

    #[test]
    fn rereads_leave_memory_for_other_small_reads() {
        let memory = FetchMemory::new(800);
        let _large = memory.try_acquire_bytes(800).unwrap();
        let first = memory.acquire_for_reread(40).now_or_never().unwrap();
        let mut second = pin!(memory.acquire_for_reread(40));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(memory.try_acquire_bytes(50).is_some());
        drop(first);
        assert!(second.now_or_never().is_some());
    }

    #[test]
    fn a_permit_follows_what_was_read() {
        let fetch_memory = FetchMemory::new(100);
        let fetch_permit = fetch_memory
            .try_resize_permit(fetch_memory.try_acquire_bytes(50).unwrap(), 20)
            .unwrap();
        assert_eq!(fetch_memory.lent(), 20);
        let other = fetch_memory.try_acquire_bytes(65).unwrap();
        assert!(
            fetch_memory.try_resize_permit(fetch_permit, 40).is_none(),
            "105 bytes are above 100"
        );
        assert_eq!(fetch_memory.lent(), 65, "what does not fit is given up");
        drop(other);
        assert_eq!(
            fetch_memory
                .try_resize_permit(FetchPermit::default(), 40)
                .unwrap()
                .bytes(),
            40
        );
        assert_eq!(fetch_memory.lent(), 0);
    }
}
