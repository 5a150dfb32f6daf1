//! A broker's upload slots, which all shards share. They go in turn to the oldest records, which
//! frees the disk, and to the longest wait, so that a backfill starves no other topic.
//!
//! A slot holds its object's memory, so the uploads' rate is at most that memory divided by a put's
//! latency. Stores limit each connection. Under a backlog, the same memory therefore goes to more and
//! smaller objects, unless puts are so slow that more of them might time out.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Poll, Waker};
use std::time::Duration;

use corelog_config::TopicConfig;
use corelog_remote::{OBJECT_BYTES, PIECE_BYTES};
use corelog_runtime::{Instant, now};

use crate::store::lock;

/// The memory holds at least this many objects of the full size.
pub(crate) const SLOTS_MIN: usize = 4;
/// Half of the calls that one of the store's threads runs at a time.
const SLOTS_PER_THREAD: usize = 64;
/// A quicker put adds a slot. A slower or failed one halves their number.
const SLOW_PUT: Duration = Duration::from_secs(5);
/// Under a backlog, objects have this part of the full size.
const BACKLOG_DIVISOR: usize = 4;
/// For how long a partition's backlog counts for all, since they share the memory.
const BACKLOG_LASTS: Duration = Duration::from_secs(10);

/// The records' time, and a number that keeps equal times in turn.
type Rank = (i64, u64);

pub(crate) struct UploadSlots {
    memory_bytes: usize,
    slots_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    free_bytes: usize,
    slots: usize,
    taken: usize,
    backlog_at: Option<Instant>,
    /// By number, and so by arrival, with the bytes that each needs.
    waiting: BTreeMap<u64, (usize, Waker)>,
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
        let fits = |number: &u64| self.waiting[number].0 <= self.free_bytes;
        next.copied()
            .filter(|it| self.taken < self.slots && fits(it))
    }

    fn remove(&mut self, rank: Rank) {
        self.waiting.remove(&rank.1);
        self.by_time.remove(&rank);
    }
}

/// A slot, or the wait for one. Dropping it gives up either.
pub(crate) struct Slot<'a> {
    slots: &'a UploadSlots,
    bytes: usize,
    /// `None` once it is granted.
    rank: Option<Rank>,
}

impl UploadSlots {
    pub(crate) fn new(memory_bytes: usize, threads: usize) -> Self {
        let state = Mutex::new(State {
            free_bytes: memory_bytes,
            slots: SLOTS_MIN,
            ..State::default()
        });
        Self {
            memory_bytes,
            slots_max: threads * SLOTS_PER_THREAD,
            state,
        }
    }

    pub(crate) fn taken_bytes(&self) -> usize {
        self.memory_bytes - lock(&self.state).free_bytes
    }

    /// The size of the next object of a partition. Small ones cost more requests, so they are made only
    /// if the memory holds back uploads that are behind.
    pub(crate) fn object_bytes(&self, full_bytes: usize, is_behind: bool) -> usize {
        let mut state = lock(&self.state);
        state.backlog_at = is_behind.then(now).or(state.backlog_at);
        let has_backlog = state
            .backlog_at
            .is_some_and(|at| at.elapsed() < BACKLOG_LASTS);
        let is_short = state.free_bytes < self.memory_bytes / 2 + full_bytes;
        match has_backlog && is_short && state.slots > SLOTS_MIN {
            true => full_bytes / BACKLOG_DIVISOR,
            false => full_bytes,
        }
    }

    /// For `bytes` of records of `time_ms`. More than the memory takes all of it.
    pub(crate) async fn acquire(&self, time_ms: i64, bytes: usize) -> Slot<'_> {
        let bytes = bytes.min(self.memory_bytes);
        let rank = {
            let mut state = lock(&self.state);
            state.last_number += 1;
            (time_ms, state.last_number)
        };
        let mut slot = Slot {
            slots: self,
            bytes,
            rank: Some(rank),
        };
        poll_fn(|context| {
            let mut state = lock(&self.state);
            state
                .waiting
                .insert(rank.1, (bytes, context.waker().clone()));
            state.by_time.insert(rank);
            if state.next() != Some(rank.1) {
                return Poll::Pending;
            }
            state.remove(rank);
            state.is_turn_of_oldest ^= true;
            state.taken += 1;
            state.free_bytes -= bytes;
            Poll::Ready(())
        })
        .await;
        slot.rank = None;
        self.wake_next();
        slot
    }

    fn wake_next(&self) {
        let next = {
            let state = lock(&self.state);
            state.next().map(|number| state.waiting[&number].1.clone())
        };
        if let Some(next) = next {
            next.wake();
        }
    }
}

/// The memory for building an object of up to `object_bytes`. A batch may be larger than that, and is
/// held twice: as it was read, and in the object. The cap keeps a topic that merely allows huge
/// batches from being uploaded one object at a time.
pub(crate) fn bytes_to_build(object_bytes: usize, topic: &TopicConfig) -> usize {
    match topic.max_message_bytes.as_usize() {
        batch if batch <= 2 * PIECE_BYTES => object_bytes,
        batch => (object_bytes.max(batch) + batch).min(OBJECT_BYTES),
    }
}

impl Slot<'_> {
    /// Runs the `put` of an object of `size`, which may be less than the slot was taken for.
    pub(crate) async fn run<E>(
        mut self,
        size: u64,
        put: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let unused = self.bytes.saturating_sub(size as usize);
        self.bytes -= unused;
        lock(&self.slots.state).free_bytes += unused;
        self.slots.wake_next();
        let began = now();
        let result = put.await;
        let mut state = lock(&self.slots.state);
        if result.is_err() || began.elapsed() >= SLOW_PUT {
            state.slots = SLOTS_MIN.max(state.slots / 2);
        } else if 2 * state.taken >= state.slots {
            // A lone put says nothing of what more would do.
            state.slots = self.slots.slots_max.min(state.slots + 1);
        }
        drop(state);
        result
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.slots.state);
        match self.rank {
            Some(rank) => state.remove(rank),
            None => {
                state.taken -= 1;
                state.free_bytes += self.bytes;
            }
        }
        drop(state);
        self.slots.wake_next();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use corelog_runtime::sim::Simulator;
    use corelog_runtime::sleep;
    use futures_util::stream::{self, FuturesUnordered};
    use futures_util::{FutureExt, StreamExt};

    use super::*;

    /// Uploads 1,000 objects with 128 MB of memory, to a store that is 30 ms away and takes `per_mb`
    /// on each connection. Returns the MB a second, and the most puts at a time.
    async fn upload(full_mb: usize, per_mb: Duration, is_behind: bool) -> (f64, usize) {
        upload_on(1, full_mb, per_mb, is_behind).await
    }

    async fn upload_on(
        threads: usize,
        full_mb: usize,
        per_mb: Duration,
        is_behind: bool,
    ) -> (f64, usize) {
        let (slots, began) = (&UploadSlots::new(128, threads), now());
        let [total, held, running, most] = &[0; 4].map(Cell::new);
        let taken = stream::iter(0..1000).then(|_| async move {
            let size = slots.object_bytes(full_mb, is_behind);
            (size, slots.acquire(0, size).await)
        });
        let put = |size: usize| async move {
            held.update(|it| it + size);
            running.update(|it| it + 1);
            assert!(held.get() <= 128);
            most.set(running.get().max(most.get()));
            sleep(Duration::from_millis(30) + per_mb * size as u32).await;
            held.update(|it| it - size);
            running.update(|it| it - 1);
            total.update(|it| it + size);
            Ok::<(), ()>(())
        };
        let puts = taken.map(|(size, slot)| slot.run(size as u64, put(size)));
        puts.buffer_unordered(1000).count().await;
        (
            total.get() as f64 / began.elapsed().as_secs_f64(),
            most.get(),
        )
    }

    #[test]
    fn the_number_of_puts_follows_their_latency_within_the_memory() {
        Simulator::new(0).run(async {
            let (quick, slow) = (Duration::from_millis(8), Duration::from_secs(1));
            let (usual_rate, usual_puts) = upload(32, quick, false).await;
            let (rate, puts) = upload(32, quick, true).await;
            assert_eq!((usual_puts, puts), (SLOTS_MIN, 16));
            assert!(rate > 2.0 * usual_rate, "{rate} and {usual_rate} MB/s");
            assert_eq!(upload(1, quick, false).await.1, SLOTS_PER_THREAD);
            assert_eq!(upload_on(2, 1, quick, false).await.1, 2 * SLOTS_PER_THREAD);
            assert_eq!(upload(8, slow, true).await.1, SLOTS_MIN);
        });
    }

    #[test]
    fn the_oldest_records_and_the_longest_wait_get_slots_in_turn() {
        let slots = &UploadSlots::new(1, 1);
        let held = slots.acquire(50, 1).now_or_never();
        let mut given_up = Box::pin(slots.acquire(0, 1));
        assert!((&mut given_up).now_or_never().is_none());
        let upload = |time_ms| slots.acquire(time_ms, 1).map(move |_slot| time_ms);
        let mut waiting = FuturesUnordered::from_iter([40, 30, 10, 20].map(upload));
        assert_eq!(waiting.next().now_or_never(), None);
        drop(held);
        drop(given_up);
        let served = std::iter::from_fn(|| waiting.next().now_or_never().flatten());
        assert_eq!(Vec::from_iter(served), [10, 40, 20, 30]);
    }
}
