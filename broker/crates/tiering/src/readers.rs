//! The consumers of a shard's remote records. Fetches do not name their consumer, so one that begins
//! where another has ended counts as the same *reader*. No I/O.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::{Instant, now};
use corelog_types::TopicPartition;

use crate::read_ahead::ReadAhead;

/// A reader is expected back for twice the time that it has been reading, within these bounds. So one
/// that only looks at a record soon gives way.
const EXPECTED_FOR_MIN: Duration = Duration::from_secs(1);
const EXPECTED_FOR_MAX: Duration = Duration::from_secs(10);
/// A fetch session may discard a read and repeat it.
const REPEATED_WITHIN: Duration = Duration::from_millis(100);
const PARTITION_READERS_MAX: usize = 32;
/// A reader whose window was evicted during a pause reads this many times its size without one.
const WASTE_FACTOR: usize = 8;

#[derive(Default)]
pub(crate) struct Readers {
    /// The latest is last.
    by_partition: RefCell<BTreeMap<TopicPartition, Vec<Rc<Reader>>>>,
    active: Cell<usize>,
}

pub(crate) struct Reader {
    /// Where its last fetch began and ended.
    from: Cell<Offset>,
    next_offset: Cell<Offset>,
    /// The bytes of its last fetch, and of all before that.
    last_bytes: Cell<usize>,
    passed_bytes: Cell<usize>,
    /// The passed bytes that earn no reading ahead.
    forfeited_bytes: Cell<usize>,
    has_paused: Cell<bool>,
    began: Instant,
    seen_at: Cell<Instant>,
    pub(crate) ahead: RefCell<ReadAhead>,
}

impl Readers {
    /// The reader that continues or repeats its last fetch with one at `from`.
    pub(crate) fn resume(&self, id: TopicPartition, from: Offset) -> Option<Rc<Reader>> {
        let mut by_partition = self.by_partition.borrow_mut();
        let readers = by_partition.get_mut(&id)?;
        let repeats = |it: &Rc<Reader>| (it.from.get()..it.next_offset()).contains(&from);
        let continuing = readers.iter().rposition(|it| it.next_offset() == from);
        let reader = readers.remove(continuing.or_else(|| readers.iter().rposition(repeats))?);
        reader
            .has_paused
            .update(|it| it || !reader.needs(Offset::MAX, now()));
        let last_bytes = reader.last_bytes.take();
        if reader.from.replace(from) < from {
            reader.passed_bytes.update(|it| it + last_bytes);
        }
        reader.next_offset.set(from);
        reader.seen_at.set(now());
        readers.push(Rc::clone(&reader));
        Some(reader)
    }

    pub(crate) fn add(&self, id: TopicPartition, from: Offset) -> Rc<Reader> {
        let reader = Rc::new(Reader {
            from: Cell::new(from),
            next_offset: Cell::new(from),
            last_bytes: Cell::new(0),
            passed_bytes: Cell::new(0),
            forfeited_bytes: Cell::new(0),
            has_paused: Cell::new(false),
            began: now(),
            seen_at: Cell::new(now()),
            ahead: RefCell::default(),
        });
        let mut by_partition = self.by_partition.borrow_mut();
        let readers = by_partition.entry(id).or_default();
        if readers.len() == PARTITION_READERS_MAX {
            readers.remove(0);
        }
        readers.push(Rc::clone(&reader));
        self.active.update(|it| it + 1);
        reader
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_partition.borrow().is_empty()
    }

    /// About how many are reading now.
    pub(crate) fn active(&self) -> usize {
        self.active.get().max(1)
    }

    /// Forgets those that have been idle for `idle_for`, and counts the active ones.
    pub(crate) fn expire(&self, idle_for: Duration) {
        let (mut by_partition, now) = (self.by_partition.borrow_mut(), now());
        by_partition.retain(|_, readers| {
            readers.retain(|it| now - it.seen_at.get() < idle_for);
            !readers.is_empty()
        });
        let readers = by_partition.values().flatten();
        let active = readers.filter(|it| now - it.seen_at.get() < EXPECTED_FOR_MIN);
        self.active.set(active.count());
    }
}

impl Reader {
    pub(crate) fn next_offset(&self) -> Offset {
        self.next_offset.get()
    }

    pub(crate) fn idle_time(&self) -> Duration {
        self.seen_at.get().elapsed()
    }

    /// The bytes by which its window grows.
    pub(crate) fn credited_bytes(&self) -> usize {
        self.passed_bytes
            .get()
            .saturating_sub(self.forfeited_bytes.get())
    }

    /// Notes that the cache lacks a range of its window, which has `window_bytes`.
    pub(crate) fn miss_window(&self, window_bytes: usize) {
        if window_bytes > 0 && self.has_paused.take() {
            let forfeited = self.passed_bytes.get() + WASTE_FACTOR * window_bytes;
            self.forfeited_bytes.update(|it| it.max(forfeited));
        }
    }

    pub(crate) fn advance(&self, next_offset: Offset, bytes: usize) {
        self.next_offset.set(next_offset);
        self.last_bytes.set(bytes);
    }

    /// Whether it is expected back for records below `end`.
    pub(crate) fn needs(&self, end: Offset, now: Instant) -> bool {
        let seen_at = self.seen_at.get();
        let expected_for = match self.next_offset() < end {
            true => (2 * (seen_at - self.began)).clamp(EXPECTED_FOR_MIN, EXPECTED_FOR_MAX),
            false => REPEATED_WITHIN,
        };
        self.from.get() < end && now - seen_at < expected_for
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::{PartitionIndex, TopicId};
    use corelog_runtime::sim::Simulator;
    use corelog_runtime::sleep;

    use super::*;

    #[test]
    fn a_window_that_is_lost_in_a_pause_stops_reading_ahead_for_eight_times_its_size() {
        Simulator::new(0).run(async {
            let id = TopicPartition {
                topic_id: TopicId::ZERO,
                partition: PartitionIndex::ZERO,
            };
            let readers = Readers::default();
            let reader = readers.add(id, Offset::ZERO);
            let read = |end, bytes| {
                reader.advance(Offset::new(end), bytes);
                readers.resume(id, Offset::new(end));
                reader.credited_bytes()
            };
            read(1, 10);
            reader.miss_window(40);
            sleep(EXPECTED_FOR_MAX).await;
            assert_eq!(read(2, 10), 20, "a download that has failed costs nothing");
            reader.miss_window(40);
            assert_eq!([read(3, 320), read(4, 10)], [0, 10]);
        });
    }
}
