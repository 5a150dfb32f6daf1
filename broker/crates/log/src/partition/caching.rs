//! Decides which of a log's records stay in the shard's cache.
//!
//! A log caches its newest records, and older ones only while a consumer or the ISR has yet to read
//! them. Appends that nobody lags behind thus reuse the same few buffers, where filling the cache
//! would cost page faults and the CPU's own caches.

use std::cell::RefMut;
use std::ops::Range;

use corelog_protocol::Offset;
use corelog_runtime::now;

use super::PartitionLog;
use super::consumer_positions::{ConsumerPositions, NO_CONSUMER};
use crate::resources::{CachedLog, Need, Needs};
use crate::segments::{Consumed, SegmentRange};

impl PartitionLog {
    /// Records that the consumer that was last at `from` will continue at `to`. The cache keeps what
    /// follows.
    #[doc(hidden)]
    pub fn move_consumer(&self, from: Offset, to: Offset) {
        if self.last_consumer.get() != from {
            let mut consumers = self.all_consumers();
            if !consumers.connected.remove_one(from) {
                consumers.former.remove_one(from);
            }
        }
        self.last_consumer.set(to);
    }

    /// Records that the consumer at `offset` has gone. The cache keeps what follows in case it comes
    /// back, but does not extend the pool for its tail.
    #[doc(hidden)]
    pub fn remove_consumer(&self, offset: Offset) {
        let mut consumers = self.all_consumers();
        if consumers.connected.remove_one(offset) {
            consumers.former.add_one(offset);
        }
    }

    /// Notes that a consumer has taken these bytes of a range, in a read up to `end_offset`.
    pub(crate) fn mark_consumed(
        &self,
        range: &SegmentRange,
        bytes: Range<u64>,
        end_offset: Offset,
    ) {
        // After a second consumer, more may follow. A lone one repeats reads that it could not send.
        if range.was_consumed(bytes.start) && self.all_consumers().count() > 1 {
            range.keep();
        }
        range.mark_consumed(Consumed {
            log: self.this.clone(),
            end_position: bytes.end,
            end_offset,
        });
    }

    /// Moves the consumer that read last to the others.
    fn all_consumers(&self) -> RefMut<'_, ConsumerPositions> {
        let mut consumers = self.consumers.borrow_mut();
        let last = self.last_consumer.replace(NO_CONSUMER);
        if last != NO_CONSUMER {
            consumers.connected.add_one(last);
        }
        consumers
    }

    /// Hands the chunks that the segments hold to the cache.
    pub(crate) fn cache_written(&self) {
        let cache = &self.resources.memory.cache;
        self.state_mut().cache_written(&cache.size);
        let cached = self.state().tail().cached_bytes();
        let keep = self.resources.options.cache_bytes_per_partition;
        let keep = usize::try_from(keep).unwrap_or(usize::MAX);
        if !self.is_open() {
            self.state_mut().tail_mut().evict_all();
        } else if cached > 0 {
            cache.add(self.id(), self.this.clone());
            if cached > keep {
                let needs = self.needs();
                self.state_mut().tail_mut().trim(keep, needs);
            }
        }
        cache.fit_extension();
    }

    /// Like [`PartitionLog::cache_written`], and forgets the readers' positions. If nothing is dirty, the
    /// log then has no memory of the pool that the cache cannot evict.
    pub(crate) fn release_memory(&self) {
        self.read_aheads.clear();
        self.cache_idle_tail();
    }

    /// Like [`PartitionLog::cache_written`], and includes the last chunks if nothing is dirty.
    pub(crate) fn cache_idle_tail(&self) {
        self.state_mut()
            .cache_idle_tail(&self.resources.memory.cache.size);
        self.cache_written();
    }

    /// Evicts the chunks that the segments hold.
    pub(crate) fn evict_tail(&self) {
        self.release_memory();
        self.state_mut().tail_mut().evict_all();
    }

    /// Evicts all that the segments hold.
    pub(crate) fn leave_cache(&self) {
        let cache = &self.resources.memory.cache;
        cache.dropping(|| {
            self.evict_tail();
            for segment in self.state().segments().values() {
                segment.forget_ranges();
            }
        });
        cache.remove(self.id());
    }
}

impl CachedLog for PartitionLog {
    fn needs(&self) -> Needs {
        let state = self.state();
        let cursor_of = |offset| {
            state
                .tail()
                .batch_from(offset)
                .map_or(u64::MAX, |it| it.start)
        };
        let (mut consumers, now) = (self.all_consumers(), now());
        let cursor_at = |position: Option<Offset>| {
            position.map_or(u64::MAX, |it| cursor_of(it.max(state.log_start())))
        };
        let lowest = consumers.connected.lowest(now);
        let backlog_consumers = cursor_at(lowest);
        let tail_start = state
            .tail()
            .batches
            .front()
            .map(|it| it.previous_end_offset());
        Needs {
            former_consumers: cursor_at(consumers.former.lowest(now)),
            backlog_consumers,
            consumers: match tail_start.filter(|start| lowest.is_some_and(|it| it < *start)) {
                Some(start) => cursor_at(consumers.connected.lowest_from(start)),
                None => backlog_consumers,
            },
            followers: cursor_of(state.removable_end()),
        }
    }

    fn oldest(&self, needs: Needs) -> Option<(Need, u64)> {
        self.state().tail().oldest_cached(needs)
    }

    fn evict_oldest(&self) {
        self.state_mut().tail_mut().evict_oldest();
    }

    /// One without a fetch session is a former consumer between its fetches.
    fn has_consumer_below(&self, offset: Offset) -> bool {
        let (mut consumers, now) = (self.all_consumers(), now());
        let lowest = [
            consumers.connected.lowest(now),
            consumers.former.lowest(now),
        ];
        lowest.into_iter().flatten().any(|it| it < offset)
    }
}
