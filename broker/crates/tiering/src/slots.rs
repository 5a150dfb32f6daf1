//! A broker's upload slots, which all shards share. The oldest records get the next one.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Poll, Waker};

use crate::store::lock;

/// The records' time, and a number that keeps equal times in turn.
type Rank = (i64, u64);

pub(crate) struct UploadSlots(Mutex<State>);

struct State {
    free: usize,
    waiting: BTreeMap<Rank, Waker>,
    last_number: u64,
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
            if state.free == 0 || state.waiting.range(..rank).next().is_some() {
                state.waiting.insert(rank, context.waker().clone());
                return Poll::Pending;
            }
            state.waiting.remove(&rank);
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
            let first = state.waiting.values().next();
            first.filter(|_| state.free > 0).cloned()
        };
        if let Some(next) = next {
            next.wake();
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        match self.rank {
            Some(rank) => drop(lock(&self.slots.0).waiting.remove(&rank)),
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
    fn the_oldest_records_that_still_wait_get_the_next_slot() {
        let slots = &UploadSlots::new(1);
        let held = slots.acquire(50).now_or_never();
        let mut given_up = Box::pin(slots.acquire(0));
        assert!((&mut given_up).now_or_never().is_none());
        let upload = |time_ms| slots.acquire(time_ms).map(move |_slot| time_ms);
        let mut waiting = FuturesUnordered::from_iter([30, 10, 20].map(upload));
        assert_eq!(waiting.next().now_or_never(), None);
        drop(held);
        drop(given_up);
        let served = std::iter::from_fn(|| waiting.next().now_or_never().flatten());
        assert_eq!(Vec::from_iter(served), [10, 20, 30]);
    }
}
