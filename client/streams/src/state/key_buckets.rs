//! Which time buckets may hold entries of a key, in a store whose keys end with their time.
//!
//! Such a store usually has a few buckets, and a read of a key looks into each. But while stream
//! time is held back nothing expires, and a backlog makes thousands. Only then does a store keep
//! this index, in memory, at about 14 bytes for each key and bucket.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::ops::RangeInclusive;

use foldhash::fast::RandomState;

use crate::working_set::without_order;

/// A store with more buckets gets an index. It loses it at half as many.
pub(super) const MAX_UNINDEXED_BUCKETS: usize = 16;

#[derive(Default)]
pub(super) struct KeyBuckets {
    /// A key's hash, and a bucket. `u32::MAX` also stands for all later buckets.
    pairs: BTreeSet<(u32, u32)>,
    hasher: RandomState,
    /// How many pairs were left when expired ones were last removed.
    swept_length: usize,
}

impl KeyBuckets {
    pub(super) fn note(&mut self, stored_key: &[u8], bucket: i64) {
        self.pairs.insert((self.hash(stored_key), narrow(bucket)));
    }

    /// The buckets from `first` on that may hold a key with any time, in ascending order.
    pub(super) fn of(
        &self,
        stored_key: &[u8],
        first: i64,
    ) -> impl Iterator<Item = RangeInclusive<i64>> {
        let hash = self.hash(stored_key);
        let pairs = self.pairs.range((hash, narrow(first))..=(hash, u32::MAX));
        pairs.map(move |&(_, bucket)| match bucket {
            u32::MAX => first.max(bucket.into())..=i64::MAX,
            _ => bucket.into()..=bucket.into(),
        })
    }

    pub(super) fn expire_before(&mut self, bucket: i64) {
        // That visits all pairs, so it waits until they have doubled.
        if self.pairs.len() > 2 * self.swept_length {
            self.pairs.retain(|it| it.1 >= narrow(bucket));
            self.swept_length = self.pairs.len();
        }
    }

    fn hash(&self, stored_key: &[u8]) -> u32 {
        self.hasher.hash_one(without_order(stored_key)) as u32
    }
}

fn narrow(bucket: i64) -> u32 {
    u32::try_from(bucket).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use corelog_client::TopicId;

    use super::super::StateStore;
    use crate::topology::Layout;

    const BUCKET_MS: i64 = 10_000;
    const FAR: i64 = 1 << 33;

    fn stored(key: u16, bucket: i64) -> Vec<u8> {
        let time = (bucket * BUCKET_MS).to_be_bytes();
        [&key.to_be_bytes()[..], &time, &[0; 8]].concat()
    }

    fn read(store: &StateStore, key: u16, first: i64) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        let scanned = store.read().scan_key(&stored(key, first), &mut |key, _| {
            found.push(key.to_vec());
            ControlFlow::Continue(())
        });
        scanned.expect("memory is readable");
        found
    }

    /// The number of buckets in which a read of the key looks.
    fn visits(store: &StateStore, key: u16) -> Option<usize> {
        let layers = store.read();
        Some(layers.key_buckets.get()?.of(&stored(key, 0), 0).count())
    }

    #[test]
    fn in_a_backlog_a_key_is_read_only_from_its_own_buckets() {
        let layout = Layout::TimeLast {
            retention_ms: 4 * BUCKET_MS,
            indexed: false,
        };
        let store = StateStore::in_memory(layout, TopicId::ZERO);
        let put = |key, bucket| store.write().apply(&stored(key, bucket), Some(&[]));
        (0..200).for_each(|it| put(it, it.into()));
        [100, FAR].into_iter().for_each(|it| put(3, it));
        assert_eq!(read(&store, 3, 0), [3, 100, FAR].map(|it| stored(3, it)));
        assert_eq!(read(&store, 3, 4), [100, FAR].map(|it| stored(3, it)));
        assert_eq!((visits(&store, 3), visits(&store, 999)), (Some(3), Some(0)));

        put(999, 150);
        store.write().apply(&stored(3, 100), None);
        store.write().expire_before(50 * BUCKET_MS);
        assert_eq!(read(&store, 999, 0), [stored(999, 150)]);
        assert_eq!(read(&store, 3, 0), [stored(3, FAR)]);
        assert_eq!(visits(&store, 3), Some(2));

        store.write().expire_before(196 * BUCKET_MS);
        assert_eq!(read(&store, 199, 0), [stored(199, 199)]);
        assert_eq!(visits(&store, 199), None);
    }
}
