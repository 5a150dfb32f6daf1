//! Reads the rows of a closed tumbling or hopping window in the order of their keys' bytes, with
//! commits and evictions between any two.

use std::ops::Range;

use super::{KeyValueSet, Scan, StateError, prefix_end};
use crate::Key;

/// A sort cannot pause, so a larger window is read from the store. Small in unit tests.
const MAX_SORTED_KEYS: usize = if cfg!(test) { 4 } else { 1 << 21 };

pub(crate) struct ClosingWindow {
    pub(crate) start: i64,
    /// How many rows it has returned.
    pub(crate) rows_read: u64,
    rest: Rest,
}

enum Rest {
    /// The cache has the whole window, so the store below need not be read.
    Cached {
        keys: Vec<u8>,
        rows: std::vec::IntoIter<CachedRow>,
    },
    Stored(Scan),
}

struct CachedRow {
    /// The key's first bytes, which settle most comparisons.
    head: u64,
    key: Range<usize>,
    slot: usize,
}

impl ClosingWindow {
    pub(crate) fn new<K: Key, V: 'static>(
        start: i64,
        set: &KeyValueSet<K, V>,
    ) -> Result<Self, StateError> {
        let rest = match set.complete && set.cache.len() <= MAX_SORTED_KEYS {
            true => sort_cached(set)?,
            false => Rest::Stored(scan_from(start, &[])),
        };
        Ok(Self {
            start,
            rows_read: 0,
            rest,
        })
    }

    /// The next key, with a copy of its value and its time.
    pub(crate) fn next<K: Key, V: 'static>(
        &mut self,
        set: &mut KeyValueSet<K, V>,
    ) -> Result<Option<(K, V, i64)>, StateError> {
        let row = match &mut self.rest {
            Rest::Stored(scan) => scan.next(set)?,
            Rest::Cached { keys, rows } => {
                let Some(CachedRow { key, slot, .. }) = rows.next() else {
                    return Ok(None);
                };
                if !set.complete {
                    // An eviction has made the slots invalid.
                    self.rest = Rest::Stored(scan_from(self.start, &keys[key]));
                    return self.next(set);
                }
                let entry = set.cache.content(slot);
                let value = entry.value.as_ref().expect("no row of a window is deleted");
                Some((
                    set.cache.key(slot).clone(),
                    set.backing().copy(value)?,
                    entry.time,
                ))
            }
        };
        self.rows_read += u64::from(row.is_some());
        Ok(row)
    }
}

fn sort_cached<K: Key, V: 'static>(set: &KeyValueSet<K, V>) -> Result<Rest, StateError> {
    let (mut keys, mut rows) = (Vec::new(), Vec::with_capacity(set.cache.len()));
    for slot in 0..set.cache.len() {
        let start = keys.len();
        set.backing().encode_key(set.cache.key(slot), &mut keys)?;
        let head = std::array::from_fn(|index| keys.get(start + index).copied().unwrap_or(0));
        rows.push(CachedRow {
            head: u64::from_be_bytes(head),
            key: start..keys.len(),
            slot,
        });
    }
    let key = |row: &CachedRow| &keys[row.key.clone()];
    rows.sort_unstable_by(|a, b| a.head.cmp(&b.head).then_with(|| key(a).cmp(key(b))));
    Ok(Rest::Cached {
        keys,
        rows: rows.into_iter(),
    })
}

fn scan_from(start: i64, key: &[u8]) -> Scan {
    let prefix = start.to_be_bytes();
    Scan::new([&prefix, key].concat(), prefix_end(&prefix))
}
