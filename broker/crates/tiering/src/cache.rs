//! A shard's downloaded pieces and trailers, within its part of `remote.log.memory.bytes`.
//!
//! A piece that a fetch awaits stays until it is served, or for [`AWAITED_FOR`]. When memory is
//! short, reading ahead ends first, and then readers wait in turn.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_metadata::LogId;
use corelog_protocol::{Offset, PartitionIndex};
use corelog_remote::{ObjectName, Piece, Trailer};
use corelog_runtime::{Instant, Notified, Notify, Permit, Semaphore, now, sleep, spawn, timeout};

const AWAITED_FOR: Duration = Duration::from_secs(10);
/// What nobody has used for this long is freed.
const IDLE_FOR: Duration = Duration::from_secs(60);
/// The least that a piece counts for. It bounds their number, and so the search for one to evict.
const PIECE_BYTES_MIN: usize = 16 << 10;
/// The trailers that are kept for further downloads: their number, and their part of the memory.
const TRAILERS_MAX: usize = 256;
const TRAILER_MEMORY_DIVISOR: usize = 16;

/// An object. Its bytes never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectKey {
    pub(crate) log_id: LogId,
    pub(crate) partition: PartitionIndex,
    pub(crate) name: ObjectName,
}

pub(crate) struct Cache {
    limit: usize,
    /// One permit a byte.
    memory: Semaphore,
    /// Held by the first of the readers that wait for memory.
    line: Semaphore,
    /// By object and end offset.
    pieces: RefCell<BTreeMap<(ObjectKey, Offset), Entry>>,
    /// The least recently used first.
    trailers: RefCell<VecDeque<(ObjectKey, Rc<Trailer>)>>,
    changed: Notify,
    is_expiring: Cell<bool>,
}

struct Entry {
    start: Offset,
    /// `None` during its download.
    piece: Option<CachedPiece>,
    usage: Usage,
    used_at: Instant,
    /// See [`Cache::mark_read`].
    next_range_bytes: Option<usize>,
}

/// In the order of eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Usage {
    Served,
    /// Read ahead, or served only in part.
    Expected,
    Awaited,
}

/// Checked batches.
#[derive(Clone)]
pub(crate) struct CachedPiece {
    pub(crate) offsets: Range<Offset>,
    pub(crate) bytes: Bytes,
    pub(crate) trailer: Rc<Trailer>,
    /// The pieces of one download share their memory.
    _memory: Rc<Permit>,
}

pub(crate) enum Lookup {
    Ready(CachedPiece),
    Downloading,
    Missing,
}

/// Consecutive pieces that one task downloads. Dropping it lets another try.
pub(crate) struct Claim {
    cache: Rc<Cache>,
    pub(crate) object: ObjectKey,
    trailer: Rc<Trailer>,
    indexes: Range<usize>,
}

impl Cache {
    pub(crate) fn new(limit: usize) -> Rc<Self> {
        Rc::new(Self {
            limit,
            memory: Semaphore::new(limit),
            line: Semaphore::new(1),
            pieces: RefCell::default(),
            trailers: RefCell::default(),
            changed: Notify::new(),
            is_expiring: Cell::new(false),
        })
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.limit - self.memory.available()
    }

    /// Resolves when a download ends or a piece is read.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    fn with_entry<T>(
        &self,
        object: ObjectKey,
        offset: Offset,
        look: impl FnOnce(&mut Entry) -> T,
    ) -> Option<T> {
        let mut pieces = self.pieces.borrow_mut();
        let later = (Excluded((object, offset)), Included((object, Offset::MAX)));
        let (_, entry) = pieces.range_mut(later).next()?;
        (entry.start <= offset).then(|| look(entry))
    }

    /// The piece that holds `offset`.
    pub(crate) fn lookup(&self, object: ObjectKey, offset: Offset) -> Lookup {
        match self.with_entry(object, offset, |entry| entry.piece.clone()) {
            Some(Some(piece)) => Lookup::Ready(piece),
            Some(None) => Lookup::Downloading,
            None => Lookup::Missing,
        }
    }

    pub(crate) fn mark_awaited(&self, object: ObjectKey, offset: Offset) {
        self.with_entry(object, offset, |entry| {
            (entry.usage, entry.used_at) = (Usage::Awaited, now());
        });
    }

    /// The first reader of a range's first piece gets the size of the ranges to read ahead.
    pub(crate) fn mark_read(
        &self,
        object: ObjectKey,
        offset: Offset,
        usage: Usage,
    ) -> Option<usize> {
        self.changed.notify_waiters();
        self.with_entry(object, offset, |entry| {
            (entry.usage, entry.used_at) = (usage, now());
            entry.next_range_bytes.take()
        })?
    }

    /// Claims the pieces from index `first` on that are missing, as far as they fit `max_bytes`.
    /// `None` if the first is not missing.
    pub(crate) fn claim(
        self: &Rc<Self>,
        (object, trailer): (ObjectKey, &Rc<Trailer>),
        first: usize,
        max_bytes: usize,
        mut next_range_bytes: Option<usize>,
    ) -> Option<Claim> {
        let (mut pieces, mut end) = (self.pieces.borrow_mut(), first);
        let position = trailer.pieces()[first].bytes.start;
        for piece in &trailer.pieces()[first..] {
            let fits = end == first || piece.bytes.end - position <= max_bytes as u64;
            if !fits || pieces.contains_key(&(object, piece.offsets.end)) {
                break;
            }
            let entry = Entry {
                start: piece.offsets.start,
                piece: None,
                usage: Usage::Expected,
                used_at: now(),
                next_range_bytes: next_range_bytes.take(),
            };
            pieces.insert((object, piece.offsets.end), entry);
            end += 1;
        }
        (end > first).then(|| Claim {
            cache: Rc::clone(self),
            object,
            trailer: Rc::clone(trailer),
            indexes: first..end,
        })
    }

    /// Waits in turn for the memory of an awaited piece. One above the limit takes all of it.
    pub(crate) async fn reserve(&self, claim: &Claim) -> Permit {
        let _first = self.line.acquire(1).await;
        loop {
            if let Some(memory) = self.take(claim, Usage::Expected) {
                return memory;
            }
            let _ = timeout(AWAITED_FOR / 10, self.changed()).await;
        }
    }

    /// The memory for reading ahead, if nobody else needs it.
    pub(crate) fn reserve_spare(&self, claim: &Claim) -> Option<Permit> {
        let _first = self.line.try_acquire(1)?;
        self.take(claim, Usage::Served)
    }

    /// Evicts pieces up to the usage `evictable`, the least recently used first.
    fn take(&self, claim: &Claim, evictable: Usage) -> Option<Permit> {
        let (bytes, now) = (claim.memory_bytes().min(self.limit), now());
        loop {
            if let Some(memory) = self.memory.try_acquire(bytes) {
                return Some(memory);
            }
            let mut pieces = self.pieces.borrow_mut();
            let ready = pieces.iter().filter(|(_, it)| it.piece.is_some());
            let ranked = ready.map(|(key, it)| match now - it.used_at >= AWAITED_FOR {
                true => (Usage::Served, it.used_at, *key),
                false => (it.usage, it.used_at, *key),
            });
            let (.., key) = ranked.min().filter(|(usage, ..)| *usage <= evictable)?;
            pieces.remove(&key);
        }
    }

    pub(crate) fn trailer(&self, object: ObjectKey) -> Option<Rc<Trailer>> {
        let mut trailers = self.trailers.borrow_mut();
        let index = trailers.iter().rposition(|(key, _)| *key == object)?;
        let (_, trailer) = trailers.remove(index)?;
        trailers.push_back((object, Rc::clone(&trailer)));
        Some(trailer)
    }

    pub(crate) fn keep_trailer(&self, object: ObjectKey, trailer: &Rc<Trailer>) {
        let mut trailers = self.trailers.borrow_mut();
        trailers.push_back((object, Rc::clone(trailer)));
        let mut bytes: usize = trailers.iter().map(|(_, it)| it.size()).sum();
        while (bytes > self.limit / TRAILER_MEMORY_DIVISOR || trailers.len() > TRAILERS_MAX)
            && let Some((_, oldest)) = trailers.pop_front()
        {
            bytes -= oldest.size();
        }
    }

    /// Frees idle pieces, and ends with the last.
    async fn expire(self: Rc<Self>) {
        while !self.pieces.borrow().is_empty() {
            sleep(AWAITED_FOR).await;
            let is_needed = |it: &Entry| it.piece.is_none() || it.used_at.elapsed() < IDLE_FOR;
            self.pieces.borrow_mut().retain(|_, it| is_needed(it));
        }
        self.trailers.take();
        self.is_expiring.set(false);
    }
}

impl Claim {
    pub(crate) fn pieces(&self) -> &[Piece] {
        &self.trailer.pieces()[self.indexes.clone()]
    }

    /// Their place in the object.
    pub(crate) fn bytes(&self) -> Range<u64> {
        let pieces = self.pieces();
        pieces[0].bytes.start..pieces[pieces.len() - 1].bytes.end
    }

    fn memory_bytes(&self) -> usize {
        let sizes = self.pieces().iter().map(|it| it.bytes.end - it.bytes.start);
        let sizes = sizes.map(|it| (it as usize).max(PIECE_BYTES_MIN));
        sizes.sum::<usize>() + self.trailer.size()
    }

    /// Hands over the checked bytes of each piece.
    pub(crate) fn complete(self, downloaded: Vec<Bytes>, memory: Permit) {
        let (cache, memory) = (&self.cache, Rc::new(memory));
        for (piece, bytes) in self.pieces().iter().zip(downloaded) {
            cache.with_entry(self.object, piece.offsets.start, |entry| {
                entry.used_at = now();
                entry.piece = Some(CachedPiece {
                    offsets: piece.offsets.clone(),
                    bytes,
                    trailer: Rc::clone(&self.trailer),
                    _memory: Rc::clone(&memory),
                });
            });
        }
        if !cache.is_expiring.replace(true) {
            spawn(Rc::clone(cache).expire()).detach();
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut pieces = self.cache.pieces.borrow_mut();
        for piece in self.pieces() {
            let key = (self.object, piece.offsets.end);
            if pieces.get(&key).is_some_and(|it| it.piece.is_none()) {
                pieces.remove(&key);
            }
        }
        self.cache.changed.notify_waiters();
    }
}
