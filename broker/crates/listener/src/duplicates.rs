//! Limits how often a request can have the same topic, partition or group described.
//!
//! A name takes a few bytes and its description can take megabytes. Some clients match response
//! entries to request entries by position, so a modest number of duplicates is still answered.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;

/// The number of duplicates that are answered. First occurrences do not count.
const MAX_DUPLICATES: usize = 100;
/// The total size of the duplicates that [`limit_bytes`] keeps.
const MAX_DUPLICATE_BYTES: usize = 16 << 20;

/// Removes the duplicates beyond `MAX_DUPLICATES`, and keeps the order of the other entries.
pub fn limit<T, K: Eq + Hash>(entries: &mut Vec<T>, key: impl Fn(&T) -> K) {
    let mut seen = HashSet::new();
    let mut duplicates = 0;
    entries.retain(|entry| seen.insert(key(entry)) || admit(&mut duplicates));
}

/// Like [`limit`], for partitions listed by topic. All topics share one limit.
pub(super) fn limit_partitions<'a, K: Eq + Hash>(
    topics: impl Iterator<Item = (K, &'a mut Vec<i32>)>,
) {
    let mut seen_by_topic: HashMap<K, HashSet<i32>> = HashMap::new();
    let mut duplicates = 0;
    for (topic, partitions) in topics {
        let seen = seen_by_topic.entry(topic).or_default();
        partitions.retain(|partition| seen.insert(*partition) || admit(&mut duplicates));
    }
}

/// Like [`limit`], for large entries of a response. `measure` returns an entry's key and size.
pub fn limit_bytes<T, K: Eq + Hash>(entries: &mut Vec<T>, measure: impl Fn(&T) -> (K, usize)) {
    let mut seen = HashSet::new();
    let mut total = 0;
    entries.retain(|entry| {
        let (key, bytes) = measure(entry);
        seen.insert(key) || {
            total += bytes;
            total <= MAX_DUPLICATE_BYTES
        }
    });
}

fn admit(duplicates: &mut usize) -> bool {
    *duplicates += 1;
    *duplicates <= MAX_DUPLICATES
}
