//! A broker's upload slots, which all shards share. They go in turn to the oldest records, which
//! frees the disk, and to the longest wait, so that a backfill starves no other topic.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Poll, Waker};

use crate::store::lock;

/// The records' time, and a number that keeps equal times in turn.
type Rank = (i64, u64);

pub(crate) struct UploadSlots(Mutex<State>);

struct State {
    free: usize,
    /// By number, and so by arrival.
    waiting: BTreeMap<u64, Waker>,
    by_time: BTreeSet<Rank>,
    is_turn_of_oldest: bool,
    last_number: u64,
}

impl State {
    /// The number that a free slot is for.
    fn next(&self) -> Option<u64> {
        let next = match self.is_turn_of_oldest {
            true => self.by_time.first().map(|(_, number)| number),
            false => self.waiting.keys().next(),
        };
        next.copied().filter(|_| self.free > 0)
    }

    fn remove(&mut self, rank: Rank) {
        self.waiting.remove(&rank.1);
        self.by_time.remove(&rank);
    }
}

/// A slot, or the wait for one. Dropping it gives up either.
pub(crate) struct Slot<'a> {
    slots: &'a UploadSlots,
    /// `None` once it is granted.
    rank: Option<Rank>,
}

impl UploadSlots {
    pub(crate) fn new(count: usize) -> Self {
        Self(Mutex::new(State {
            free: count,
            waiting: BTreeMap::new(),
            by_time: BTreeSet::new(),
            is_turn_of_oldest: false,
            last_number: 0,
        }))
    }

    /// For records of `time_ms`.
    pub(crate) async fn acquire(&self, time_ms: i64) -> Slot<'_> {
        let rank = {
            let mut state = lock(&self.0);
            state.last_number += 1;
            (time_ms, state.last_number)
        };
        let mut slot = Slot {
            slots: self,
            rank: Some(rank),
        };
        poll_fn(|context| {
            let mut state = lock(&self.0);
            state.waiting.insert(rank.1, context.waker().clone());
            state.by_time.insert(rank);
            if state.next() != Some(rank.1) {
                return Poll::Pending;
            }
            state.remove(rank);
            state.is_turn_of_oldest ^= true;
            state.free -= 1;
            Poll::Ready(())
        })
        .await;
        slot.rank = None;
        self.wake_next();
        slot
    }

    fn wake_next(&self) {
        let next = {
            let state = lock(&self.0);
            state.next().map(|number| state.waiting[&number].clone())
        };
        if let Some(next) = next {
            next.wake();
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        match self.rank {
            Some(rank) => lock(&self.slots.0).remove(rank),
            None => lock(&self.slots.0).free += 1,
        }
        self.slots.wake_next();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream::FuturesUnordered;
    use futures_util::{FutureExt, StreamExt};

    use super::*;

    #[test]
    fn the_oldest_records_and_the_longest_wait_get_slots_in_turn() {
        let slots = &UploadSlots::new(1);
        let held = slots.acquire(50).now_or_never();
        let mut given_up = Box::pin(slots.acquire(0));
        assert!((&mut given_up).now_or_never().is_none());
        let upload = |time_ms| slots.acquire(time_ms).map(move |_slot| time_ms);
        let mut waiting = FuturesUnordered::from_iter([40, 30, 10, 20].map(upload));
        assert_eq!(waiting.next().now_or_never(), None);
        drop(held);
        drop(given_up);
        let served = std::iter::from_fn(|| waiting.next().now_or_never().flatten());
        assert_eq!(Vec::from_iter(served), [10, 40, 20, 30]);
    }
}
