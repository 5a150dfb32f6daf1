//! A sorted map whose clones share their entries in chunks.
//!
//! A clone copies one pointer and one key per chunk, and a write copies the chunk that it touches.
//! Two versions are compared without visiting the entries of the chunks that they share.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

/// A larger chunk is split in half. Small in this crate's tests, so that they have many chunks.
const CHUNK_ENTRIES_MAX: usize = if cfg!(test) { 4 } else { 128 };

type Chunk<K, V> = Arc<Vec<(K, V)>>;

#[derive(Clone)]
pub(super) struct ChunkedMap<K, V> {
    /// Sorted by key. There is at least one, and only a sole chunk may be empty.
    chunks: Vec<Chunk<K, V>>,
    /// `bounds[i]` is above the keys of chunk `i`, and not above those of chunk `i + 1`.
    bounds: Vec<K>,
    len: usize,
}

impl<K, V> ChunkedMap<K, V> {
    fn entries(&self) -> impl Iterator<Item = &(K, V)> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    /// In the order of their keys.
    pub(super) fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        let mut entries = self.entries();
        let counted = (0..self.len).map(move |_| entries.next().expect("`len` counts the entries"));
        counted.map(|(_, value)| value)
    }

    #[inline]
    pub(super) fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let (chunk, found) = self.search(key);
        Some(&self.chunks[chunk][found.ok()?].1)
    }

    /// The chunk that `key` belongs to, and the result of a binary search in it.
    #[inline]
    fn search<Q>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let compare = |other: &K| Q::cmp(other.borrow(), key);
        let chunk = self.bounds.partition_point(|bound| compare(bound).is_le());
        let found = self.chunks[chunk].binary_search_by(|(other, _)| compare(other));
        (chunk, found)
    }
}

impl<K: Ord + Clone, V: Clone> ChunkedMap<K, V> {
    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, found) = self.search(key);
        let at = found.ok()?;
        Some(&mut Arc::make_mut(&mut self.chunks[chunk])[at].1)
    }

    /// Copies every shared chunk.
    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        let chunks = self.chunks.iter_mut();
        let entries = chunks.flat_map(|chunk| Arc::make_mut(chunk).iter_mut());
        entries.map(|(_, value)| value)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        let (chunk, found) = self.search(&key);
        let entries = Arc::make_mut(&mut self.chunks[chunk]);
        match found {
            Ok(at) => entries[at].1 = value,
            Err(at) => {
                entries.insert(at, (key, value));
                self.len += 1;
            }
        }
        if entries.len() > CHUNK_ENTRIES_MAX {
            let upper = entries.split_off(CHUNK_ENTRIES_MAX / 2);
            entries.shrink_to_fit();
            self.bounds.insert(chunk, upper[0].0.clone());
            self.chunks.insert(chunk + 1, Arc::new(upper));
        }
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk, found) = self.search(key);
        let at = found.ok()?;
        let (_, value) = Arc::make_mut(&mut self.chunks[chunk]).remove(at);
        self.len -= 1;
        if self.chunks[chunk].is_empty() && self.chunks.len() > 1 {
            self.chunks.remove(chunk);
            self.bounds.remove(chunk.saturating_sub(1));
        }
        Some(value)
    }

    /// The values in the chunks that `other` does not share. They include every value that `other`
    /// lacks or has in another version.
    pub(super) fn unshared_values(&self, other: &Self) -> Vec<&V> {
        let mut values = Vec::new();
        let mut theirs = 0;
        for (at, chunk) in self.chunks.iter().enumerate() {
            // Advance to the chunk of `other` that ends no earlier than this one.
            let end = self.bounds.get(at);
            let ends_earlier = |bound: &K| end.is_none_or(|end| bound < end);
            while other.bounds.get(theirs).is_some_and(ends_earlier) {
                theirs += 1;
            }
            if !Arc::ptr_eq(chunk, &other.chunks[theirs]) {
                values.extend(chunk.iter().map(|(_, value)| value));
            }
        }
        values
    }
}

impl<K, V> Default for ChunkedMap<K, V> {
    fn default() -> Self {
        Self {
            chunks: vec![Arc::default()],
            bounds: Vec::new(),
            len: 0,
        }
    }
}

/// Ignores the chunk bounds, which depend on the order of the writes.
impl<K: PartialEq, V: PartialEq> PartialEq for ChunkedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.entries().eq(other.entries())
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for ChunkedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.entries()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_as_a_btree_map_and_a_write_unshares_at_most_two_chunks(
            writes in vec((0..3_u8, 0..40_u8), 0..150),
        ) {
            let mut map = ChunkedMap::<u8, usize>::default();
            let mut model = BTreeMap::<u8, usize>::new();
            for (value, (kind, key)) in writes.into_iter().enumerate() {
                let before = map.clone();
                let replace = |old: &mut usize| std::mem::replace(old, value);
                match kind {
                    0 => assert_eq!(map.remove(&key), model.remove(&key)),
                    1 => assert_eq!(map.get_mut(&key).map(replace), model.get_mut(&key).map(replace)),
                    _ => {
                        map.insert(key, value);
                        model.insert(key, value);
                    }
                }
                assert!(map.values().eq(model.values()));
                assert!(map.unshared_values(&before).len() <= 2 * CHUNK_ENTRIES_MAX);
                assert!(before.unshared_values(&map).len() <= 2 * CHUNK_ENTRIES_MAX);
            }
            for key in 0..40_u8 {
                assert_eq!(map.get(&key), model.get(&key));
            }
            let mut rebuilt = ChunkedMap::<u8, usize>::default();
            for (key, value) in model {
                rebuilt.insert(key, value);
            }
            assert_eq!(map, rebuilt);
        }
    }
}
