//! Finds a shard's downloaded byte ranges and object indexes (trailers), and lets its readers share
//! each download.
//!
//! A range begins in the shard's part of `remote.log.memory.bytes`, so that no append waits for
//! memory that an unresponsive object store holds. It moves to the shard's cache when its
//! [`memory`] is needed.

mod memory;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use corelog_log::ShardLog;
use corelog_metadata::LogId;
use corelog_protocol::{Offset, PartitionIndex};
use corelog_remote::{ObjectName, Trailer};
use corelog_runtime::{Instant, Notified, Notify, Semaphore, now};

use crate::readers::{Reader, Readers};
pub(crate) use memory::Reservation;
use memory::{Cached, Part};

/// The least that a range counts for. It bounds their number, and so the search for one to evict.
const RANGE_BYTES_MIN: usize = 16 << 10;
/// How many ranges a shard reads ahead at a time. Awaited ones would queue behind more.
const DOWNLOADS_AHEAD_MAX: usize = 32;
/// The trailers that are kept for further downloads: their number, and their part of the memory.
const TRAILERS_MAX: usize = 256;
const TRAILER_MEMORY_DIVISOR: usize = 16;

/// An object. Its bytes never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectKey {
    pub(crate) log_id: LogId,
    pub(crate) partition: PartitionIndex,
    pub(crate) name: ObjectName,
    pub(crate) size: u64,
}

/// An object, and the end offset of one of its ranges.
type RangeKey = (ObjectKey, Offset);

pub(crate) struct Cache {
    log: ShardLog,
    common: Part,
    for_small_objects: Part,
    /// The last read beside readers that wait for memory.
    contended_at: Cell<Option<Instant>>,
    pub(crate) downloads_ahead: Semaphore,
    pub(crate) readers: Readers,
    /// They do not overlap.
    ranges: RefCell<BTreeMap<RangeKey, Entry>>,
    /// The sizes of the ranges that the shard's cache keeps for readers that have paused.
    paused: RefCell<BTreeMap<RangeKey, usize>>,
    /// The least recently used first.
    trailers: RefCell<VecDeque<(ObjectKey, Rc<Trailer>)>>,
    claimed_trailers: RefCell<BTreeSet<ObjectKey>>,
    changed: Notify,
    /// Notified when a range may have become evictable.
    released: Notify,
    is_expiring: Cell<bool>,
}

/// Consecutive pieces that one request brings.
struct Entry {
    start: Offset,
    /// `None` during the request.
    download: Option<Download>,
    cached: Option<Cached>,
    is_awaited: bool,
    /// Of its readers, the one that is furthest behind.
    reader: Option<Rc<Reader>>,
    used_at: Instant,
}

pub(crate) struct Download {
    /// Checked batches.
    pub(crate) bytes: Bytes,
    /// Their place in the object.
    pub(crate) position: u64,
    pub(crate) trailer: Rc<Trailer>,
}

/// How a download gets its memory in a full cache.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    InTurn,
    /// It evicts what readers still need, because its caller has a deadline and is done at once.
    Urgent,
    /// It also passes the rate limit, because its partition is not served meanwhile.
    Failover,
}

/// Checked batches.
pub(crate) struct CachedPiece {
    pub(crate) offsets: Range<Offset>,
    pub(crate) bytes: Bytes,
    pub(crate) trailer: Rc<Trailer>,
}

pub(crate) enum Lookup {
    Ready(CachedPiece),
    Downloading,
    Missing,
}

/// A range that one task downloads. Dropping it lets another try.
pub(crate) struct Claim {
    cache: Rc<Cache>,
    pub(crate) object: ObjectKey,
    pub(crate) offsets: Range<Offset>,
    /// Its place in the object.
    pub(crate) bytes: Range<u64>,
    /// `None` if the range is the whole object, with its trailer.
    pub(crate) trailer: Option<Rc<Trailer>>,
}

/// A trailer that one task downloads.
pub(crate) struct TrailerClaim<'a>(&'a Cache, ObjectKey);

impl Entry {
    fn piece(&self, offset: Offset) -> Option<CachedPiece> {
        let Download {
            bytes,
            position,
            trailer,
        } = self.download.as_ref()?;
        let piece = &trailer.pieces()[trailer.piece_containing(offset)?];
        let (start, end) = (piece.bytes.start - position, piece.bytes.end - position);
        Some(CachedPiece {
            offsets: piece.offsets.clone(),
            bytes: bytes.slice(start as usize..end as usize),
            trailer: Rc::clone(trailer),
        })
    }
}

impl Cache {
    pub(crate) fn new(log: ShardLog, limit: usize) -> Rc<Self> {
        let [common, for_small_objects] = Part::divide(limit);
        Rc::new(Self {
            log,
            common,
            for_small_objects,
            contended_at: Cell::default(),
            downloads_ahead: Semaphore::new(DOWNLOADS_AHEAD_MAX),
            readers: Readers::default(),
            ranges: RefCell::default(),
            paused: RefCell::default(),
            trailers: RefCell::default(),
            claimed_trailers: RefCell::default(),
            changed: Notify::new(),
            released: Notify::new(),
            is_expiring: Cell::new(false),
        })
    }

    pub(crate) fn limit(&self) -> usize {
        self.common.limit + self.for_small_objects.limit
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.common.used_bytes() + self.for_small_objects.used_bytes()
    }

    pub(crate) fn contended_at(&self) -> Option<Instant> {
        self.contended_at.get()
    }

    /// Resolves when a download ends.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Looks at the first range of `object` that ends after `offset`, and at its end.
    fn with_next<T>(
        &self,
        object: ObjectKey,
        offset: Offset,
        look: impl FnOnce(&mut Entry, Offset) -> Option<T>,
    ) -> Option<T> {
        let mut ranges = self.ranges.borrow_mut();
        let later = (Excluded((object, offset)), Included((object, Offset::MAX)));
        let ((_, end), entry) = ranges.range_mut(later).next()?;
        look(entry, *end)
    }

    fn with_entry<T>(
        &self,
        object: ObjectKey,
        offset: Offset,
        look: impl FnOnce(&mut Entry, Offset) -> T,
    ) -> Option<T> {
        self.with_next(object, offset, |it, end| {
            (it.start <= offset).then(|| look(it, end))
        })
    }

    /// The piece that holds `offset`.
    pub(crate) fn lookup(&self, object: ObjectKey, offset: Offset) -> Lookup {
        match self.with_entry(object, offset, |entry, _| entry.piece(offset)) {
            Some(Some(piece)) => Lookup::Ready(piece),
            Some(None) => Lookup::Downloading,
            None => Lookup::Missing,
        }
    }

    pub(crate) fn mark_awaited(&self, object: ObjectKey, offset: Offset) {
        self.with_entry(object, offset, |it, _| {
            (it.is_awaited, it.used_at) = (true, now())
        });
    }

    pub(crate) fn mark_read(&self, object: ObjectKey, offset: Offset) {
        self.with_entry(object, offset, |it, _| {
            (it.is_awaited, it.used_at) = (false, now())
        });
        if self.common.has_line() {
            self.contended_at.set(Some(now()));
        }
    }

    /// Must follow a reader's move.
    pub(crate) fn wake_line(&self) {
        self.released.notify_waiters();
    }

    /// Keeps the range that holds `offset` for `reader`, if there is one. Returns its end, and its size
    /// if that is known.
    pub(crate) fn keep_for(
        &self,
        reader: &Rc<Reader>,
        object: ObjectKey,
        offset: Offset,
    ) -> Option<(Offset, Option<usize>)> {
        self.with_entry(object, offset, |entry, end| {
            let is_behind =
                |it: &Rc<Reader>| it.next_offset() < reader.next_offset() && it.needs(end, now());
            if !entry.reader.as_ref().is_some_and(is_behind) {
                entry.reader = Some(Rc::clone(reader));
            }
            if let Some(cached) = &entry.cached {
                cached
                    .entry
                    .touch(self.paused.borrow().contains_key(&(object, end)));
            }
            (end, entry.download.as_ref().map(|it| it.bytes.len()))
        })
    }

    /// Claims a whole object, unless a part of it is here.
    pub(crate) fn claim_object(self: &Rc<Self>, object: ObjectKey) -> Option<Claim> {
        let is_missing = self
            .with_next(object, Offset::ZERO, |_, _| Some(()))
            .is_none();
        is_missing.then(|| self.claim(object, object.name.offsets(), 0..object.size, None))
    }

    /// Claims the piece that holds `offset`, if it is missing, and the next ones within `max_bytes`.
    pub(crate) fn claim_pieces(
        self: &Rc<Self>,
        (object, trailer): (ObjectKey, &Rc<Trailer>),
        offset: Offset,
        max_bytes: usize,
    ) -> Option<Claim> {
        let index = trailer.piece_containing(offset);
        let pieces = &trailer.pieces()[index.expect("a trailer covers its object's offsets")..];
        let (first, cached) = (
            &pieces[0],
            self.with_next(object, offset, |it, _| Some(it.start)),
        );
        let limit = first.bytes.end.max(first.bytes.start + max_bytes as u64);
        let missing = pieces
            .iter()
            .take_while(|it| cached.is_none_or(|at| it.offsets.end <= at));
        let last = missing.take_while(|it| it.bytes.end <= limit).last()?;
        let offsets = first.offsets.start..last.offsets.end;
        let bytes = first.bytes.start..last.bytes.end;
        Some(self.claim(object, offsets, bytes, Some(Rc::clone(trailer))))
    }

    fn claim(
        self: &Rc<Self>,
        object: ObjectKey,
        offsets: Range<Offset>,
        bytes: Range<u64>,
        trailer: Option<Rc<Trailer>>,
    ) -> Claim {
        let entry = Entry {
            start: offsets.start,
            download: None,
            cached: None,
            is_awaited: false,
            reader: None,
            used_at: now(),
        };
        self.ranges
            .borrow_mut()
            .insert((object, offsets.end), entry);
        Claim {
            cache: Rc::clone(self),
            object,
            offsets,
            bytes,
            trailer,
        }
    }

    pub(crate) fn trailer(&self, object: ObjectKey) -> Option<Rc<Trailer>> {
        let mut trailers = self.trailers.borrow_mut();
        let Some(index) = trailers.iter().rposition(|(key, _)| *key == object) else {
            return self.with_next(object, Offset::ZERO, |entry, _| {
                Some(Rc::clone(&entry.download.as_ref()?.trailer))
            });
        };
        let (_, trailer) = trailers.remove(index)?;
        trailers.push_back((object, Rc::clone(&trailer)));
        Some(trailer)
    }

    /// `None` if another task has claimed it.
    pub(crate) fn claim_trailer(&self, object: ObjectKey) -> Option<TrailerClaim<'_>> {
        let is_first = self.claimed_trailers.borrow_mut().insert(object);
        is_first.then(|| TrailerClaim(self, object))
    }

    pub(crate) fn keep_trailer(&self, object: ObjectKey, trailer: &Rc<Trailer>) {
        let mut trailers = self.trailers.borrow_mut();
        trailers.push_back((object, Rc::clone(trailer)));
        let mut bytes: usize = trailers.iter().map(|(_, it)| it.size()).sum();
        while (bytes > self.limit() / TRAILER_MEMORY_DIVISOR || trailers.len() > TRAILERS_MAX)
            && let Some((_, oldest)) = trailers.pop_front()
        {
            bytes -= oldest.size();
        }
    }
}

impl Claim {
    pub(crate) fn size(&self) -> usize {
        (self.bytes.end - self.bytes.start) as usize
    }

    fn memory_bytes(&self) -> usize {
        self.size().max(RANGE_BYTES_MIN) + self.trailer.as_ref().map_or(0, |it| it.size())
    }

    pub(crate) fn complete(self, download: Download, memory: Reservation) {
        self.cache
            .with_entry(self.object, self.offsets.start, |entry, _| {
                (entry.download, entry.used_at) = (Some(download), now());
            });
        let key = (self.object, self.offsets.end);
        self.cache.keep(key, memory);
        self.cache.start_expiry();
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let (mut ranges, key) = (
            self.cache.ranges.borrow_mut(),
            (self.object, self.offsets.end),
        );
        if ranges.get(&key).is_some_and(|it| it.download.is_none()) {
            ranges.remove(&key);
        }
        self.cache.changed.notify_waiters();
        self.cache.wake_line();
    }
}

impl Drop for TrailerClaim<'_> {
    fn drop(&mut self) {
        self.0.claimed_trailers.borrow_mut().remove(&self.1);
        self.0.changed.notify_waiters();
    }
}
