//! Reads the items of a [`TimelineSet`] that have fallen due, in order of time and stored key, with
//! commits and evictions between any two.
//!
//! The keys of one time are those that are cached when its turn comes, and those in the committed
//! store, which are read in portions.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use smallvec::SmallVec;

use super::timeline::{encode_key, split_key};
use super::timeline_items::Item;
use super::{NO_WINDOW, Owner, Row, StateError, TimelineSet};
use crate::{Key, Window};

/// Small in unit tests, so that they cross the ends of portions.
const PORTION: usize = if cfg!(test) { 2 } else { 1024 };

type KeyAndItem<'a, K, V, O> = (K, &'a Item<V, O>);
type StoredKey = SmallVec<u8, 64>;

pub(crate) struct DueItems<V> {
    /// An item is due when the horizon has passed it by more than this.
    delay: i64,
    /// Whether it gives a result. That must not change once it is due.
    wanted: fn(&V) -> bool,
    /// The time whose turn it is.
    time: Option<i64>,
    /// How many wanted items of that time were taken, and the key of the last.
    taken: u64,
    last: StoredKey,
    cached: VecDeque<StoredKey>,
    portion: VecDeque<StoredKey>,
    next_portion: Option<StoredKey>,
    buffer: Vec<u8>,
}

/// An item that has fallen due.
pub(crate) struct Due<K, V> {
    pub(crate) key: K,
    pub(crate) window: Window,
    pub(crate) row: Row<V>,
}

impl<V: 'static> DueItems<V> {
    pub(crate) fn new(delay: i64, wanted: fn(&V) -> bool) -> Self {
        Self {
            delay,
            wanted,
            time: None,
            taken: 0,
            last: StoredKey::new(),
            cached: VecDeque::new(),
            portion: VecDeque::new(),
            next_portion: None,
            buffer: Vec::new(),
        }
    }

    /// The time of what [`take`](Self::take) looks at next; `None` if nothing more is due.
    pub(crate) fn next_time<K: Key, O: Owner<V>>(
        &mut self,
        set: &TimelineSet<K, V, O>,
    ) -> Result<Option<i64>, StateError> {
        if let Some(time) = self.time {
            if let Some(from) = self.next_portion.take_if(|_| self.portion.is_empty()) {
                self.read_portion(set, time..time + 1, &from)?;
            }
            if !self.cached.is_empty() || !self.portion.is_empty() {
                return Ok(self.time);
            }
            set.time.close_to(time + self.delay + 1);
            self.cached.shrink_to(PORTION);
            (self.time, self.taken) = (None, 0);
        }
        if set.time.is_closing() {
            self.time = self.list_earliest(set)?;
            set.time.close_to(
                self.time
                    .map_or(set.time.horizon(), |time| time + self.delay),
            );
        }
        Ok(self.time)
    }

    /// [`take_item`](Self::take_item), with the value on loan.
    pub(crate) fn take<K: Key>(
        &mut self,
        set: &mut TimelineSet<K, V>,
    ) -> Result<Option<Due<K, V>>, StateError> {
        Ok(self.take_item(set)?.and_then(|(key, item)| {
            Some(Due {
                key,
                window: item.window(),
                row: item.entry.row()?,
            })
        }))
    }

    /// Moves past one key, and returns its item if that gives a result that has not left yet.
    pub(crate) fn take_item<'a, K: Key, O: Owner<V>>(
        &mut self,
        set: &'a mut TimelineSet<K, V, O>,
    ) -> Result<Option<KeyAndItem<'a, K, V, O>>, StateError> {
        let Some(stored_key) = self.pop_key() else {
            return Ok(None);
        };
        let (key, time, tiebreak) =
            split_key(&stored_key).map_err(|cause| set.backing().error(cause))?;
        let key = set.backing().decode_key(&key)?;
        let slot = set.slot(&key)?;
        let Some(item) = self.wanted_item(set, slot, (time, tiebreak)) else {
            return Ok(None);
        };
        let is_new = set.time.count_result(self.taken);
        self.taken += 1;
        self.last = stored_key;
        Ok(is_new.then_some((key, item)))
    }

    /// The time from which a key's items have not left, in a store whose tiebreaks are all 0.
    pub(crate) fn first_unsent<K: Key, O: Owner<V>>(
        &mut self,
        set: &mut TimelineSet<K, V, O>,
        key: &K,
    ) -> Result<i64, StateError> {
        while self.taken < set.time.progress().sent && self.next_time(set)?.is_some() {
            self.take_item(set)?;
        }
        let time = set.time.closed() - self.delay;
        if self.taken == 0 {
            return Ok(time);
        }
        encode_key(set.backing(), key, (time, 0), &mut self.buffer)?;
        Ok(time + i64::from(*self.buffer <= *self.last))
    }

    fn pop_key(&mut self) -> Option<StoredKey> {
        match (self.cached.front(), self.portion.front()) {
            (Some(cached), Some(stored)) if cached == stored => {
                self.portion.pop_front().and(self.cached.pop_front())
            }
            (Some(cached), stored) if stored.is_none_or(|it| cached < it) => {
                self.cached.pop_front()
            }
            _ => self.portion.pop_front(),
        }
    }

    fn wanted_item<'a, K: Key, O: Owner<V>>(
        &self,
        set: &'a TimelineSet<K, V, O>,
        slot: usize,
        order: (i64, i64),
    ) -> Option<&'a Item<V, O>> {
        let items = set.items(slot);
        let item = &items[items.binary_search_by_key(&order, |it| it.order()).ok()?];
        (item.tiebreak != NO_WINDOW && (self.wanted)(item.entry.get()?)).then_some(item)
    }

    /// Lists the keys of the earliest time that is due, and returns that time.
    fn list_earliest<K: Key, O: Owner<V>>(
        &mut self,
        set: &TimelineSet<K, V, O>,
    ) -> Result<Option<i64>, StateError> {
        let (from, to) = (
            set.time.closed() - self.delay,
            set.time.horizon() - self.delay,
        );
        let mut cached = set.cached_by_time(from..to).peekable();
        let first_cached = cached.peek().map(|&(time, ..)| time);
        let uncached = from.max(0)..first_cached.map_or(to, |it| it + 1).min(set.complete_from);
        let first = self.read_portion(set, uncached, &[])?.or(first_cached);
        for (time, slot, tiebreak) in cached.take_while(|&(time, ..)| Some(time) == first) {
            if self.wanted_item(set, slot, (time, tiebreak)).is_some() {
                encode_key(
                    set.backing(),
                    set.key(slot),
                    (time, tiebreak),
                    &mut self.buffer,
                )?;
                self.cached.push_back(StoredKey::from(&self.buffer[..]));
            }
        }
        self.cached.make_contiguous().sort_unstable();
        Ok(first)
    }

    /// Reads committed keys of the first of `times` that has any, and returns that time.
    fn read_portion<K: Key, O: Owner<V>>(
        &mut self,
        set: &TimelineSet<K, V, O>,
        times: Range<i64>,
        from: &[u8],
    ) -> Result<Option<i64>, StateError> {
        let mut first = None;
        if !times.is_empty() {
            set.backing().keys_by_time(times, from, &mut |time, key| {
                if time != *first.get_or_insert(time) {
                    return ControlFlow::Break(());
                }
                if self.portion.len() == PORTION {
                    self.next_portion = Some(StoredKey::from(key));
                    return ControlFlow::Break(());
                }
                self.portion.push_back(StoredKey::from(key));
                ControlFlow::Continue(())
            })?;
        }
        Ok(first)
    }
}
