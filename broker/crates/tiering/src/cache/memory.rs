//! The memory of downloaded ranges.
//!
//! A range keeps its reservation while a fetch awaits it, and then until its reader has passed it or
//! has paused. When memory is short, reading ahead ends first, and then readers wait in turn. If they
//! evicted each other's ranges instead, every small fetch would download a whole piece. A range that
//! loses its reservation moves to the shard's cache, which decides how long it stays.
//!
//! A reader's turn ends early if it pauses, or if no turn has ended for 10 s. The allowed pause is
//! 1 s at first and later 4 s, and shrinks to 0.2 s while another reader waits. A reader whose
//! read-ahead was dropped reads eight times that amount without read-ahead.
//!
//! Small objects also have a part of the memory to themselves. Their readers need many of them, and
//! would otherwise wait for a turn behind the large ranges for each.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_log::RangeEntry;
use corelog_protocol::Offset;
use corelog_runtime::{Charge, Instant, Permit, Semaphore, now, sleep, spawn, timeout};
use futures_util::future::select;

use super::{Cache, Claim, Entry, Priority, RangeKey};

const AWAITED_FOR: Duration = Duration::from_secs(10);
/// The first in line then evicts a range that a slow reader still needs.
const STARVED_AFTER: Duration = Duration::from_secs(10);
/// A range gives way if the time since its last read and the wait of the first in line add up to this.
/// Otherwise each waiter would sit out the pauses of other readers anew, and the line take minutes.
const PAUSE_AND_WAIT_MAX: Duration = Duration::from_secs(4);
/// After a shorter pause it does not: its reader may be about to fetch again.
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// How often the first in line checks whether a reader has gone.
const MEMORY_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A reader or a reservation ends after this long without a read.
const IDLE_FOR: Duration = Duration::from_secs(60);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// Reading ahead leaves this part of the memory to the ranges that fetches await.
const AWAITED_MEMORY_DIVISOR: usize = 8;
/// The part of the memory for small objects, and its largest size. Two of them fit into it.
const SMALL_MEMORY_DIVISOR: usize = 8;
const SMALL_MEMORY_MAX: usize = 512 << 10;

/// Memory for which readers wait in order of arrival.
pub(super) struct Part {
    pub(super) limit: usize,
    /// One permit a byte.
    memory: Semaphore,
    /// Held by the first of the readers that wait for memory.
    line: Semaphore,
    /// The memory of the downloaded ranges that are not in the shard's cache.
    reserved: RefCell<BTreeMap<RangeKey, Permit>>,
}

/// The memory of a range that is being downloaded.
pub(crate) enum Reservation {
    Common(Permit),
    ForSmallObjects(Permit),
}

/// A range's place in the shard's cache.
pub(super) struct Cached {
    charge: Charge,
    pub(super) entry: RangeEntry,
}

/// In the order of eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Usage {
    Served,
    /// Read ahead, or served only in part.
    Expected,
    Awaited,
}

impl Part {
    /// The common part, and that for small objects.
    pub(super) fn divide(limit: usize) -> [Self; 2] {
        let small = (limit / SMALL_MEMORY_DIVISOR).min(SMALL_MEMORY_MAX);
        [limit - small, small].map(|limit| Self {
            limit,
            memory: Semaphore::new(limit),
            line: Semaphore::new(1),
            reserved: RefCell::default(),
        })
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.limit - self.memory.available()
    }

    pub(super) fn has_line(&self) -> bool {
        self.line.available() == 0
    }
}

impl Entry {
    fn usage(&self, end: Offset, now: Instant) -> Usage {
        match &self.reader {
            _ if self.is_awaited && now - self.used_at < AWAITED_FOR => Usage::Awaited,
            Some(reader) if reader.needs(end, now) => Usage::Expected,
            _ => Usage::Served,
        }
    }

    fn has_paused_reader(&self, end: Offset) -> bool {
        self.reader
            .as_ref()
            .is_some_and(|it| it.next_offset() < end && it.idle_time() < IDLE_FOR)
    }
}

impl Cache {
    /// Waits for the memory of an awaited range.
    pub(crate) async fn reserve(self: &Rc<Self>, claim: &Claim, priority: Priority) -> Reservation {
        let (bytes, small) = (claim.memory_bytes(), &self.for_small_objects);
        let common =
            async { Reservation::Common(self.reserve_in(&self.common, bytes, priority).await) };
        if claim.trailer.is_some() || bytes > small.limit / 2 {
            return common.await;
        }
        let small =
            async { Reservation::ForSmallObjects(self.reserve_in(small, bytes, priority).await) };
        select(pin!(common), pin!(small)).await.factor_first().0
    }

    /// A range above the limit of `part` takes all of it.
    async fn reserve_in(self: &Rc<Self>, part: &Part, bytes: usize, priority: Priority) -> Permit {
        let arrived = now();
        let first = match priority {
            Priority::InTurn => Some(part.line.acquire(1).await),
            Priority::Urgent | Priority::Failover => None,
        };
        let (bytes, began) = (bytes.min(part.limit), now());
        loop {
            let evictable = match first.is_some() && began.elapsed() < STARVED_AFTER {
                true => Usage::Served,
                false => Usage::Expected,
            };
            if let Some(memory) = self.take(part, bytes, 0, evictable) {
                return memory;
            }
            let pause = PAUSE_AND_WAIT_MAX.saturating_sub(arrived.elapsed());
            if let Some(memory) = self.take_from_paused(part, bytes, pause.max(PAUSE_MIN)) {
                return memory;
            }
            let _ = timeout(MEMORY_CHECK_INTERVAL, self.released.notified()).await;
        }
    }

    /// The memory for reading ahead, if nobody else needs it.
    pub(crate) fn reserve_spare(self: &Rc<Self>, claim: &Claim) -> Option<Reservation> {
        let part = &self.common;
        let _first = part.line.try_acquire(1)?;
        let spared = part.limit / AWAITED_MEMORY_DIVISOR;
        self.take(part, claim.memory_bytes(), spared, Usage::Served)
            .map(Reservation::Common)
    }

    /// Keeps the memory of a range that has arrived.
    pub(super) fn keep(&self, key: RangeKey, memory: Reservation) {
        let (part, permit) = match memory {
            Reservation::Common(permit) => (&self.common, permit),
            Reservation::ForSmallObjects(permit) => (&self.for_small_objects, permit),
        };
        part.reserved.borrow_mut().insert(key, permit);
    }

    /// Takes `bytes` if `spared` more could be had too. It moves ranges up to the usage `evictable`,
    /// the least recently used first.
    fn take(
        self: &Rc<Self>,
        part: &Part,
        bytes: usize,
        spared: usize,
        evictable: Usage,
    ) -> Option<Permit> {
        if part.memory.available() < bytes + spared {
            let mut candidates = self.reservations_up_to(part, evictable);
            let sizes = candidates
                .iter()
                .map(|(.., key)| part.reserved.borrow()[key].permits());
            if part.memory.available() + sizes.sum::<usize>() < bytes + spared {
                return None;
            }
            candidates.sort_unstable();
            // Evicting more than is needed saves the next small ranges this search.
            let ample = bytes + spared + part.limit / 64;
            for (usage, _, key) in candidates {
                let wanted = if usage == Usage::Served { ample } else { bytes };
                if part.memory.available() >= wanted {
                    break;
                }
                self.move_to_shard(part, key);
            }
        }
        part.memory.try_acquire(bytes)
    }

    /// Moves ranges that are served, or were not read for `pause`, until `bytes` are free.
    fn take_from_paused(
        self: &Rc<Self>,
        part: &Part,
        bytes: usize,
        pause: Duration,
    ) -> Option<Permit> {
        let mut candidates = self.reservations_up_to(part, Usage::Awaited);
        candidates.retain(|(usage, at, _)| *usage == Usage::Served || at.elapsed() >= pause);
        candidates.sort_unstable();
        for (.., key) in candidates {
            if part.memory.available() < bytes {
                self.move_to_shard(part, key);
            }
        }
        part.memory.try_acquire(bytes)
    }

    /// Ends a range's reservation. It is dropped if the shard's cache has no room.
    fn move_to_shard(self: &Rc<Self>, part: &Part, key: RangeKey) {
        let Some(reserved) = part.reserved.borrow_mut().remove(&key) else {
            return;
        };
        let this = Rc::downgrade(self);
        let evict = Box::new(move || this.upgrade().iter().for_each(|it| it.remove(key)));
        let size = self.ranges.borrow()[&key]
            .download
            .as_ref()
            .map_or(0, |it| it.bytes.len());
        let Some((charge, entry)) = self.log.cache_download(size.max(reserved.permits()), evict)
        else {
            return self.remove(key);
        };
        if let Some(range) = self.ranges.borrow_mut().get_mut(&key) {
            let (cached, mut paused) = (Cached { charge, entry }, self.paused.borrow_mut());
            // Their readers may never return, so they must leave room for other read-ahead.
            let has_room = || paused.values().sum::<usize>() < self.log.fetch_memory().limit();
            if range.has_paused_reader(key.1) && has_room() {
                cached.entry.touch(true);
                paused.insert(key, cached.charge.bytes());
            }
            range.cached = Some(cached);
        }
    }

    fn remove(&self, key: RangeKey) {
        self.paused.borrow_mut().remove(&key);
        self.ranges.borrow_mut().remove(&key);
    }

    pub(crate) fn start_expiry(self: &Rc<Self>) {
        if !self.is_expiring.replace(true) {
            spawn(Rc::clone(self).expire()).detach();
        }
    }

    /// Ends idle reservations and readers, and ends with the last.
    async fn expire(self: Rc<Self>) {
        loop {
            sleep(EXPIRY_INTERVAL).await;
            let parts = [&self.common, &self.for_small_objects];
            for part in parts {
                for (_, used_at, key) in self.reservations_up_to(part, Usage::Served) {
                    if used_at.elapsed() >= IDLE_FOR {
                        self.move_to_shard(part, key);
                    }
                }
            }
            self.paused.borrow_mut().retain(|key, _| {
                let range = &self.ranges.borrow()[key];
                let is_paused = range.has_paused_reader(key.1);
                range.cached.iter().for_each(|it| it.entry.touch(is_paused));
                is_paused
            });
            self.readers.expire(IDLE_FOR);
            if parts.iter().all(|it| it.reserved.borrow().is_empty())
                && self.paused.borrow().is_empty()
                && self.readers.is_empty()
            {
                break;
            }
        }
        self.trailers.take();
        self.is_expiring.set(false);
    }

    fn reservations_up_to(&self, part: &Part, most: Usage) -> Vec<(Usage, Instant, RangeKey)> {
        let (ranges, reserved, now) = (self.ranges.borrow(), part.reserved.borrow(), now());
        let all = reserved.keys().map(|key| {
            let range = &ranges[key];
            (range.usage(key.1, now), range.used_at, *key)
        });
        all.filter(|(usage, ..)| *usage <= most).collect()
    }
}
