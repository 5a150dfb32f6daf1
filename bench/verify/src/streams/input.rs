//! The input, as a function of the seed: the producer and the model each generate it.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

pub(super) const WINDOW_MS: u64 = 2000;
pub(super) const JOIN_WINDOW_MS: u64 = 200;
pub(super) const GRACE_MS: u64 = 1000;
/// The most event time that is in flight at once, by which partitions can overtake each other.
pub(super) const ROUND_MS: u64 = 500;
const DISORDER_MS: u64 = 400;
const STRAGGLING_MS: u64 = 3 * (WINDOW_MS + GRACE_MS);

const _: () = assert!(ROUND_MS + DISORDER_MS < GRACE_MS);

pub(super) struct Input {
    pub(super) seed: u64,
    /// The time of the first event, in milliseconds since 1970.
    pub(super) start: u64,
    /// Events per second.
    pub(super) rate: u64,
    pub(super) keys: u64,
    pub(super) partitions: u64,
}

/// Becomes one record in each input topic.
pub(super) struct Event {
    pub(super) id: u64,
    pub(super) partition: u64,
    pub(super) page: u64,
    /// Occurs in this partition only.
    pub(super) visitor: u64,
    pub(super) amount: u64,
    pub(super) time: u64,
    pub(super) payment_time: u64,
    pub(super) straggler_time: u64,
}

impl Input {
    /// Milliseconds after the start.
    pub(super) fn due(&self, id: u64) -> u64 {
        id * 1000 / self.rate
    }

    pub(super) fn event(&self, id: u64) -> Event {
        let mut random = SmallRng::seed_from_u64(self.seed.rotate_left(32) ^ id);
        let mut below = |end: u64| random.random_range(0..end);
        let (due, partition) = (self.start + self.due(id), id % self.partitions);
        Event {
            id,
            partition,
            page: below(self.keys),
            visitor: below(id / self.partitions / 2 + 1) * self.partitions + partition,
            amount: 1 + below(1000),
            time: due - below(DISORDER_MS),
            payment_time: due - below(DISORDER_MS),
            straggler_time: due - below(STRAGGLING_MS),
        }
    }

    /// What follows `events` events to close their windows, in every partition and for every page.
    /// Their own windows stay open, and their payments wait for a later order.
    pub(super) fn closing(&self, events: u64) -> impl Iterator<Item = Event> {
        let time = self.start + self.due(events) + 2 * (WINDOW_MS + GRACE_MS);
        (events..events + self.keys.max(self.partitions)).map(move |id| Event {
            page: id % self.keys,
            time,
            payment_time: time + JOIN_WINDOW_MS + 1,
            straggler_time: time,
            ..self.event(id)
        })
    }
}
