//! The ranges of a segment's file that are in the shard's cache, or are being read into it.
//!
//! A file's bytes below the written end change only by a truncation; a compaction or a repair makes
//! a new segment. In each case the segment gives up its [`SegmentRanges`]. A read that began earlier
//! goes on with the old ones, where no later read looks. So no range is ever stale.
//!
//! A range holds unchecked bytes. Readers validate its batches, and note which have passed.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::rc::{Rc, Weak};

use corelog_protocol::Offset;
use corelog_runtime::{BufferPool, Charge, Event, ReadBuffer, Task, spawn_boxed};
use futures_util::future::{LocalBoxFuture, select};

use super::evictions::Evictions;
use crate::ReadError;
use crate::resources::{CachedLog, IsAwaited, RangeEntry, Resources};

#[derive(Default)]
pub(crate) struct SegmentRanges {
    /// They do not overlap.
    by_end: RefCell<BTreeMap<u64, Rc<SegmentRange>>>,
    is_file_identified: Cell<bool>,
    evictions: RefCell<Evictions>,
}

/// The disk read that fills a range.
pub(crate) struct RangeRead {
    pub(crate) bytes: Range<u64>,
    /// Without memory for all its bytes, the range is not cached.
    pub(crate) charge: Option<Charge>,
    /// The disk scheduler's wait, if the read yields to commits.
    pub(crate) admission: Option<LocalBoxFuture<'static, ()>>,
    pub(crate) read: LocalBoxFuture<'static, Result<ReadBuffer, ReadError>>,
}

impl SegmentRanges {
    /// The range that holds `position`, or else where the next one begins.
    pub(crate) fn at(&self, position: u64) -> Result<Rc<SegmentRange>, u64> {
        match self.by_end.borrow().range(position + 1..).next() {
            Some((_, range)) if range.bytes.start <= position => Ok(Rc::clone(range)),
            next => Err(next.map_or(u64::MAX, |(_, range)| range.bytes.start)),
        }
    }

    /// Whether a consumer has read `position` from a range that has been evicted since.
    pub(crate) fn was_evicted(&self, position: u64) -> bool {
        self.evictions.borrow().contains(position)
    }

    /// These bytes, if all are cached and have passed a CRC check.
    pub(crate) fn verified_slices(
        &self,
        Range { mut start, end }: Range<u64>,
    ) -> Option<Vec<ReadBuffer>> {
        let mut slices = Vec::new();
        while start < end {
            let range = self.at(start).ok()?;
            let part = start..end.min(range.bytes.end);
            start = part.end;
            slices.push(
                range
                    .slice(part.clone())
                    .filter(|_| range.is_verified(part))?,
            );
        }
        Some(slices)
    }

    /// Starts the read of bytes that no range holds. Dropping the range cancels it.
    pub(crate) fn start(
        self: &Rc<Self>,
        resources: &Resources,
        read: RangeRead,
    ) -> Rc<SegmentRange> {
        let RangeRead {
            bytes,
            charge,
            admission,
            read,
        } = read;
        assert!(
            self.at(bytes.start).is_err_and(|next| bytes.end <= next),
            "ranges do not overlap"
        );
        let charged = charge.as_ref().map_or(0, Charge::bytes);
        let range = Rc::new(SegmentRange {
            bytes,
            owner: Rc::downgrade(self),
            pool: resources.memory.reads.clone(),
            task: Cell::default(),
            charge: Cell::new(charge),
            admitted: Rc::default(),
            ended: Event::new(),
            buffer: OnceCell::new(),
            error: Cell::default(),
            verified: Cell::default(),
            consumed: RefCell::default(),
            claims: Cell::new(0),
            is_kept: Cell::new(false),
            entry: RefCell::default(),
        });
        if charged as u64 >= range.bytes.end - range.bytes.start {
            let this = Rc::downgrade(&range);
            let evict = Box::new(move || this.upgrade().iter().for_each(|it| it.evict()));
            let this = Rc::downgrade(&range);
            let is_awaited = (!self.was_evicted(range.bytes.start)).then(|| {
                Box::new(move || this.upgrade().is_some_and(|it| it.is_awaited())) as IsAwaited
            });
            let entry = resources.memory.cache.add_range(charged, evict, is_awaited);
            range.entry.replace(Some(entry));
            self.by_end
                .borrow_mut()
                .insert(range.bytes.end, Rc::clone(&range));
        }
        if admission.is_none() {
            range.admit();
        }
        let (this, admitted) = (Rc::downgrade(&range), Rc::clone(&range.admitted));
        range.task.set(Some(spawn_boxed(Box::pin(async move {
            if let Some(admission) = admission {
                select(pin!(admitted.wait()), admission).await;
                admitted.set();
            }
            let result = read.await;
            if let Some(range) = this.upgrade() {
                range.complete(result);
            }
        }))));
        range
    }

    /// Whether the file's first batch has shown that `position` is cached from the right file.
    pub(crate) fn is_identified_at(&self, position: u64) -> bool {
        self.is_file_identified.get() && self.at(position).is_ok()
    }

    pub(crate) fn mark_identified(&self) {
        self.is_file_identified.set(true);
    }

    pub(super) fn evict_all(&self) {
        self.by_end
            .take()
            .into_values()
            .for_each(|range| range.evict());
    }
}

/// The bytes of one disk read. Whoever holds it keeps its memory, even after its eviction.
pub(crate) struct SegmentRange {
    pub(crate) bytes: Range<u64>,
    owner: Weak<SegmentRanges>,
    pool: BufferPool,
    task: Cell<Option<Task<()>>>,
    /// The buffer takes it over.
    charge: Cell<Option<Charge>>,
    admitted: Rc<Event>,
    ended: Event,
    buffer: OnceCell<ReadBuffer>,
    error: Cell<Option<Box<ReadError>>>,
    /// The start and end of bytes that all belong to batches with the right CRC.
    verified: Cell<(u64, u64)>,
    consumed: RefCell<Option<Consumed>>,
    claims: Cell<usize>,
    /// It stays cached after its last claim.
    is_kept: Cell<bool>,
    /// `Some` while its owner lists it.
    entry: RefCell<Option<RangeEntry>>,
}

/// The last read of a range by a consumer.
pub(crate) struct Consumed {
    pub(crate) log: Weak<dyn CachedLog>,
    pub(crate) end_position: u64,
    pub(crate) end_offset: Offset,
}

impl SegmentRange {
    /// Ends the wait for the disk scheduler, for a reader that does not yield to commits.
    pub(crate) fn admit(&self) {
        self.admitted.set();
    }

    pub(crate) async fn wait_for_read(&self) {
        self.ended.wait().await;
    }

    /// Its part of `wanted`, which must begin in it. `None` unless the read has succeeded.
    pub(crate) fn slice(&self, wanted: Range<u64>) -> Option<ReadBuffer> {
        let Range { start, end } = self.bytes;
        let part = (wanted.start - start) as usize..(wanted.end.min(end) - start) as usize;
        Some(self.buffer.get()?.slice(part))
    }

    /// Only one reader gets the error. The others read again.
    pub(crate) fn take_error(&self) -> Option<ReadError> {
        self.error.take().map(|error| *error)
    }

    #[inline]
    pub(crate) fn is_verified(&self, bytes: Range<u64>) -> bool {
        let (start, end) = self.verified.get();
        start <= bytes.start && bytes.end <= end
    }

    /// Notes that these bytes of this very buffer were part of batches with the right CRC.
    pub(crate) fn mark_verified(&self, bytes: Range<u64>) {
        self.verified.update(
            |(start, end)| match bytes.start <= end && start <= bytes.end {
                true => (start.min(bytes.start), end.max(bytes.end)),
                false => (bytes.start, bytes.end),
            },
        );
    }

    pub(crate) fn was_consumed(&self, position: u64) -> bool {
        (self.consumed.borrow().as_ref()).is_some_and(|it| position < it.end_position)
    }

    /// Lets the cache extend the pool for it.
    pub(crate) fn keep(&self) {
        if let Some(entry) = &*self.entry.borrow() {
            entry.keep();
        }
    }

    pub(crate) fn mark_consumed(&self, consumed: Consumed) {
        self.consumed.replace(Some(consumed));
    }

    /// Whether a consumer is behind the one that has read it.
    fn is_awaited(&self) -> bool {
        self.consumed.borrow().as_ref().is_some_and(|consumed| {
            let log = consumed.log.upgrade();
            log.is_some_and(|it| it.has_consumer_below(consumed.end_offset))
        })
    }

    /// Tells the cache that a reader is about to take it, and whether it is to `keep` it afterwards.
    pub(crate) fn claim(self: &Rc<Self>, keep: bool) -> RangeClaim {
        self.is_kept.update(|is_kept| is_kept || keep);
        if self.claims.replace(self.claims.get() + 1) == 0 {
            self.touch(true);
        }
        RangeClaim(Rc::downgrade(self))
    }

    fn touch(&self, is_expected: bool) {
        if let Some(entry) = &*self.entry.borrow() {
            entry.touch(is_expected);
        }
    }

    fn complete(&self, result: Result<ReadBuffer, ReadError>) {
        // The caller is that task, and must not cancel itself.
        if let Some(task) = self.task.take() {
            task.detach();
        }
        match result {
            Ok(buffer) => drop(self.buffer.set(buffer.with_charge(self.charge.take()))),
            Err(error) => {
                self.error.set(Some(Box::new(error)));
                self.evict();
            }
        }
        self.ended.set();
    }

    /// Takes it out of the cache.
    pub(crate) fn evict(&self) {
        if self.entry.take().is_some()
            && let Some(owner) = self.owner.upgrade()
        {
            if let Some(consumed) = &*self.consumed.borrow() {
                let bytes = self.bytes.start..consumed.end_position;
                owner.evictions.borrow_mut().add(bytes);
            }
            owner.by_end.borrow_mut().remove(&self.bytes.end);
        }
    }
}

/// Makes a range outlast those that have been read. It holds no memory.
pub(crate) struct RangeClaim(Weak<SegmentRange>);

impl RangeClaim {
    /// The size of the range, or 0 if it has gone.
    pub(crate) fn bytes(&self) -> usize {
        self.0
            .upgrade()
            .map_or(0, |it| (it.bytes.end - it.bytes.start) as usize)
    }
}

impl Drop for RangeClaim {
    fn drop(&mut self) {
        if let Some(range) = self.0.upgrade()
            && range.claims.replace(range.claims.get() - 1) == 1
        {
            // Those who wait for memory get it as soon as the response is sent.
            match range.is_kept.get() && range.admitted.is_set() && !range.pool.has_waiters() {
                true => range.touch(false),
                false => range.evict(),
            }
        }
    }
}
