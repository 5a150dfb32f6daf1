//! Caches the timestamps of groups' next unread records. Each lookup fetches a whole batch, and
//! every tab asks again with every sample.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use corelog_client::{Offset, TopicPartition};
use tokio::sync::Mutex;

/// A record's timestamp never changes, but its topic may be created anew.
const FOUND_LIFETIME: Duration = Duration::from_secs(300);
const FAILED_LIFETIME: Duration = Duration::from_secs(30);
/// At this size the cache starts over.
const MAX_ENTRIES: usize = 8192;

type Key = (TopicPartition, Offset);
type Timestamps = HashMap<TopicPartition, i64>;

#[derive(Default)]
pub(super) struct TimestampCache {
    /// Locked during a lookup, so that tabs which ask at once share it.
    entries: Mutex<HashMap<Key, Entry>>,
}

struct Entry {
    timestamp: Option<i64>,
    expires: Instant,
}

impl TimestampCache {
    pub(super) async fn get<F: Future<Output = Timestamps>>(
        &self,
        keys: Vec<Key>,
        look_up: impl FnOnce(Vec<Key>) -> F,
    ) -> Timestamps {
        let mut entries = self.entries.lock().await;
        let (now, has_room) = (Instant::now(), entries.len() < MAX_ENTRIES);
        entries.retain(|_, it| has_room && it.expires > now);
        let mut missing = keys.clone();
        missing.retain(|it| !entries.contains_key(it));
        let found = look_up(missing.clone()).await;
        for key in missing {
            let timestamp = found.get(&key.0).copied();
            let expires = now + timestamp.map_or(FAILED_LIFETIME, |_| FOUND_LIFETIME);
            entries.insert(key, Entry { timestamp, expires });
        }
        let known = keys
            .into_iter()
            .filter_map(|key| entries[&key].timestamp.map(|it| (key.0, it)));
        known.collect()
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use corelog_client::PartitionIndex;

    use super::*;

    #[tokio::test]
    async fn a_position_is_looked_up_once_even_if_that_fails() {
        let partition = |topic: &str| TopicPartition::new(topic, PartitionIndex::ZERO);
        let found = Timestamps::from([(partition("a"), 7)]);
        let cache = TimestampCache::default();
        for (offset, lookups) in [(0, 2), (0, 0), (1, 2)] {
            let keys = ["a", "b"].map(|it| (partition(it), Offset::new(offset)));
            let getting = cache.get(keys.to_vec(), |missing| {
                assert_eq!(missing.len(), lookups);
                ready(found.clone())
            });
            assert_eq!(getting.await, found);
        }
    }
}
