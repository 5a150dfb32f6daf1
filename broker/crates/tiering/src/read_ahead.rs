//! Downloads ranges of objects in parallel, ahead of a sequential consumer. A failed download is
//! not retried here: the consumer's own read tries it again.

use std::collections::VecDeque;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{now, spawn};

use crate::Limits;
use crate::cache::{Lookup, Priority};
use crate::leader::Leader;
use crate::readers::Reader;

/// The *window* is the bytes that a reader has in the cache or on their way. It holds this many ranges.
const WINDOW_RANGES: usize = 8;
/// It is at most this many times what the reader has read, so that a short read wastes little.
const WINDOW_GROWTH: usize = 4;
/// The most small objects in a window, and the most trailers that are asked for ahead of it.
const OBJECTS_MAX: usize = 32;

/// What was asked for ahead of one reader.
#[derive(Default)]
pub(crate) struct ReadAhead {
    /// The ends and sizes of the ranges that it has not passed.
    ranges: VecDeque<(Offset, usize)>,
    /// The same of the objects whose trailers were asked for, or need no request.
    objects: VecDeque<(Offset, usize)>,
}

/// Forgets what ends at or below `offset`. Returns the end and the size of the rest.
fn rest_after(spans: &mut VecDeque<(Offset, usize)>, offset: Offset) -> (Offset, usize) {
    spans.retain(|(end, _)| *end > offset);
    let end = spans.back().map_or(offset, |(end, _)| *end);
    (end, spans.iter().map(|(_, bytes)| bytes).sum())
}

/// The window of a reader that has read `credited_bytes`, and whose part of the downloads is `memory`.
fn window_bytes(limits: &Limits, credited_bytes: usize, memory: usize) -> usize {
    (WINDOW_RANGES * limits.range_bytes)
        .min(WINDOW_GROWTH * credited_bytes)
        .min(memory / 2)
}

impl Leader {
    /// Starts the downloads that are missing in the reader's window.
    pub(crate) fn read_ahead(self: &Rc<Self>, reader: &Rc<Reader>) {
        let (store, cache) = (&self.shard.store, &self.shard.cache);
        let Ok(led) = self.led() else { return };
        // They would only queue before the pieces that readers await.
        if store.fetch_rate.held_until() > Some(now()) {
            return;
        }
        let next = reader.next_offset();
        let found = self.known_object(next).map(|it| cache.lookup(it, next));
        if matches!(found, Some(Lookup::Missing)) {
            let (_, bytes) = rest_after(&mut reader.ahead.borrow_mut().ranges, next);
            reader.miss_window(bytes);
        }
        let end = led.range.end.min(led.log.log_start_offset());
        let memory = cache.limit() / cache.readers.active();
        let window = window_bytes(&store.limits, reader.credited_bytes(), memory);
        let range_bytes = self.small_object_bytes().max(window / WINDOW_RANGES);
        self.download_ranges(reader, end, window, range_bytes);
        if window >= range_bytes {
            self.download_trailers(reader, end, window, range_bytes);
        }
    }

    /// `None` if it ends before the window is full.
    fn download_ranges(
        self: &Rc<Self>,
        reader: &Rc<Reader>,
        end: Offset,
        window: usize,
        range_bytes: usize,
    ) -> Option<()> {
        let (cache, ranges) = (&self.shard.cache, &mut reader.ahead.borrow_mut().ranges);
        let (mut from, mut bytes) = rest_after(ranges, reader.next_offset());
        while from < end && ranges.len() < OBJECTS_MAX {
            let object = self.known_object(from)?;
            let most = range_bytes.min(object.size as usize);
            if bytes + most > window {
                break;
            }
            let (next, size) = match cache.keep_for(reader, object, from) {
                Some((next, size)) => (next, size.unwrap_or(most)),
                None => {
                    let turn = cache.downloads_ahead.try_acquire(1)?;
                    let claim = match cache.trailer(object) {
                        Some(trailer) => {
                            cache.claim_pieces((object, &trailer), from, range_bytes)?
                        }
                        None if object.size <= range_bytes as u64 => cache.claim_object(object)?,
                        None => return None,
                    };
                    let (memory, this) = (cache.reserve_spare(&claim)?, Rc::clone(self));
                    cache.keep_for(reader, object, from);
                    let claimed = (claim.offsets.end, claim.size());
                    spawn(async move {
                        drop((this.download(claim, memory, Priority::InTurn).await, turn));
                    })
                    .detach();
                    claimed
                }
            };
            ranges.push_back((next, size));
            (from, bytes) = (next, bytes + size);
        }
        Some(())
    }

    /// Those of one more window, or each object's ranges would wait for a round trip.
    fn download_trailers(
        self: &Rc<Self>,
        reader: &Rc<Reader>,
        end: Offset,
        window: usize,
        range_bytes: usize,
    ) -> Option<()> {
        let ReadAhead { ranges, objects } = &mut *reader.ahead.borrow_mut();
        let (ranges_end, _) = rest_after(ranges, reader.next_offset());
        let (mut from, mut bytes) = rest_after(objects, ranges_end);
        // The ranges may have almost passed the first.
        while from < end && objects.len() < OBJECTS_MAX && (bytes < window || objects.len() < 2) {
            let object = self.known_object(from)?;
            if object.size > range_bytes as u64 {
                let (this, reader) = (Rc::clone(self), Rc::clone(reader));
                spawn(async move {
                    if this.trailer(object).await.is_ok() {
                        this.read_ahead(&reader);
                    }
                })
                .detach();
            }
            (from, bytes) = (object.name.end_offset, bytes + object.size as usize);
            objects.push_back((from, object.size as usize));
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use corelog_config::{BrokerConfig, ByteSize, MemoryAccount};

    use super::*;
    use crate::RemoteStore;

    /// The windows in which the only reader of a broker gets 100 MB. Each takes a round trip.
    fn round_trips(memory: Option<ByteSize>, shards: u16) -> usize {
        let mut config = BrokerConfig {
            remote_log_storage_url: Some("s3://bucket".to_owned()),
            ..BrokerConfig::default()
        };
        config.remote_log_memory_bytes = memory.unwrap_or(config.remote_log_memory_bytes);
        let limit = u64::from(shards.max(4)) << 30;
        MemoryAccount::new(&config, limit, shards.into()).apply(&mut config);
        let store = RemoteStore::new(Arc::new(config), shards, Vec::new());
        let (mut read, mut trips) = (0, 0);
        while read < 100_000_000 {
            let window = window_bytes(&store.limits, read, store.download_bytes(shards));
            (read, trips) = (read + window.max(store.limits.piece_bytes), trips + 1);
        }
        trips
    }

    #[test]
    fn a_reader_among_many_shards_keeps_its_read_ahead_unless_the_memory_is_set() {
        let trips = [2, 32, 64, 192].map(|shards| round_trips(None, shards));
        assert!(trips.iter().all(|it| *it <= 2 * trips[0]), "{trips:?}");
        assert!(round_trips(Some(ByteSize::mib(255)), 64) > 10 * trips[0]);
    }
}
