//! A map of byte strings that is cheap to write: entries lie in one buffer and are found by hash.
//! Most stores are written at every commit and scanned only by checkpoints, so keys are sorted
//! when a scan asks for it.

use std::hash::BuildHasher;
use std::sync::OnceLock;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

/// A key, and its value or a tombstone.
pub(super) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// A slot, and its share of the hash table and of the order.
const ENTRY_BYTES: usize = size_of::<Slot>() + 20;
/// The value length of a tombstone.
const TOMBSTONE: u32 = u32::MAX;

#[derive(Default)]
pub(super) struct ByteMap {
    buffer: Vec<u8>,
    /// In the order of their keys' first insertion.
    slots: Vec<Slot>,
    /// Hash and slot. With the hash at hand, growing reads no keys.
    by_key: HashTable<(u32, u32)>,
    hasher: RandomState,
    /// All slots, sorted by key.
    order: OnceLock<Vec<u32>>,
    /// The last order, which lacks the slots that were added since.
    previous_order: Vec<u32>,
    greatest_key: Vec<u8>,
    /// Parts of the buffer that no slot refers to.
    unused_bytes: usize,
    tombstones: usize,
}

/// Where the buffer holds a key, followed by its value.
#[derive(Clone, Copy)]
struct Slot {
    start: usize,
    key_length: u32,
    value_length: u32,
}

impl ByteMap {
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// An estimate of the memory in use.
    pub(super) fn bytes(&self) -> usize {
        self.buffer.len() + self.slots.len() * ENTRY_BYTES
    }

    /// `Some(None)` is a tombstone.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let hash = self.hasher.hash_one(key) as u32;
        let is_key = |it: &(u32, u32)| it.0 == hash && self.key(it.1) == key;
        let &(_, slot) = self.by_key.find(spread(hash), is_key)?;
        Some(self.change(slot).1)
    }

    pub(super) fn insert(&mut self, key: &[u8], value: Option<&[u8]>) {
        let hash = self.hasher.hash_one(key) as u32;
        let is_key =
            |it: &(u32, u32)| it.0 == hash && self.slots[it.1 as usize].key(&self.buffer) == key;
        self.tombstones += usize::from(value.is_none());
        match self.by_key.entry(spread(hash), is_key, |it| spread(it.0)) {
            Entry::Occupied(found) => {
                let slot = found.get().1;
                self.replace(slot, (key, value));
            }
            Entry::Vacant(place) => {
                place.insert((hash, narrow(self.slots.len())));
                self.slots
                    .push(Slot::append(&mut self.buffer, (key, value)));
                if let Some(order) = self.order.take() {
                    self.previous_order = order;
                }
                if *key > *self.greatest_key {
                    key.clone_into(&mut self.greatest_key);
                }
            }
        }
    }

    fn replace(&mut self, slot: u32, (key, value): Change<'_>) {
        let slot = &mut self.slots[slot as usize];
        let old = slot.value(&self.buffer).map(<[u8]>::len);
        self.tombstones -= usize::from(old.is_none());
        let (room, new) = (old.unwrap_or(0), value.unwrap_or_default());
        if new.len() <= room {
            self.buffer[slot.start + key.len()..][..new.len()].copy_from_slice(new);
            slot.value_length = value.map_or(TOMBSTONE, |it| narrow(it.len()));
            self.unused_bytes += room - new.len();
        } else {
            *slot = Slot::append(&mut self.buffer, (key, value));
            self.unused_bytes += key.len() + room;
        }
        if self.unused_bytes > self.buffer.len() / 2 {
            self.compact();
        }
    }

    fn compact(&mut self) {
        let mut buffer = Vec::with_capacity(self.buffer.len() - self.unused_bytes);
        for slot in &mut self.slots {
            let change = (slot.key(&self.buffer), slot.value(&self.buffer));
            *slot = Slot::append(&mut buffer, change);
        }
        (self.buffer, self.unused_bytes) = (buffer, 0);
    }

    /// Deletes a key of a map whose tombstones hide nothing. They go when they are half of it.
    pub(super) fn remove(&mut self, key: &[u8]) {
        if self.get(key).is_some() {
            self.insert(key, None);
        }
        if self.tombstones > self.len() / 2 {
            let old = std::mem::take(self);
            for slot in 0..narrow(old.len()) {
                if let (key, value @ Some(_)) = old.change(slot) {
                    self.insert(key, value);
                }
            }
        }
    }

    /// The entries in `from..to`, in ascending order.
    pub(super) fn range<'a>(
        &'a self,
        from: &[u8],
        to: Option<&'a [u8]>,
    ) -> impl Iterator<Item = Change<'a>> + use<'a> {
        // Each new window asks this of the earlier windows' table, which need not be sorted for it.
        let order: &[u32] = match *from > *self.greatest_key {
            true => &[],
            false => self.order.get_or_init(|| self.sort()),
        };
        order[order.partition_point(|&slot| self.key(slot) < from)..]
            .iter()
            .map(|&slot| self.change(slot))
            .take_while(move |(key, _)| to.is_none_or(|to| *key < to))
    }

    /// Sorts the new slots, and merges them into the previous order.
    fn sort(&self) -> Vec<u32> {
        let mut previous = self.previous_order.as_slice();
        let mut order = Vec::with_capacity(self.len());
        for slot in self.sort_from(narrow(previous.len())) {
            let is_before = |&other: &u32| self.key(other) < self.key(slot);
            // Exponential search: the place is near if there are many new keys.
            let mut end = 1;
            while previous.get(end).is_some_and(is_before) {
                end *= 2;
            }
            let near = &previous[end / 2..end.min(previous.len())];
            let (before, after) = previous.split_at(end / 2 + near.partition_point(is_before));
            order.extend_from_slice(before);
            order.push(slot);
            previous = after;
        }
        order.extend_from_slice(previous);
        order
    }

    /// Sorts numbers made of the first bytes in which keys differ, and of the slot. Only keys
    /// that agree in those bytes are compared in the buffer, at the cost of cache misses.
    fn sort_from(&self, first: u32) -> impl Iterator<Item = u32> {
        const KEY_BYTES: usize = size_of::<u128>() - size_of::<u32>();
        let slots = first..narrow(self.len());
        let shared = slots.clone().fold(usize::MAX, |shared, slot| {
            let pairs = self.key(slot).iter().zip(&self.greatest_key).take(shared);
            pairs.take_while(|(one, other)| one == other).count()
        });
        let mut numbers = Vec::from_iter(slots.map(|slot| {
            let (rest, mut bytes) = (&self.key(slot)[shared..], u128::from(slot).to_be_bytes());
            let length = rest.len().min(KEY_BYTES);
            bytes[..length].copy_from_slice(&rest[..length]);
            u128::from_be_bytes(bytes)
        }));
        numbers.sort_unstable();
        for ties in numbers.chunk_by_mut(|one, other| one >> u32::BITS == other >> u32::BITS) {
            ties.sort_unstable_by_key(|&number| self.key(number as u32));
        }
        numbers.into_iter().map(|number| number as u32)
    }

    fn key(&self, slot: u32) -> &[u8] {
        self.slots[slot as usize].key(&self.buffer)
    }

    fn change(&self, slot: u32) -> Change<'_> {
        (
            self.key(slot),
            self.slots[slot as usize].value(&self.buffer),
        )
    }
}

impl Slot {
    fn append(buffer: &mut Vec<u8>, (key, value): Change<'_>) -> Self {
        let start = buffer.len();
        buffer.extend_from_slice(key);
        buffer.extend_from_slice(value.unwrap_or_default());
        Self {
            start,
            key_length: narrow(key.len()),
            value_length: value.map_or(TOMBSTONE, |it| narrow(it.len())),
        }
    }

    fn key(self, buffer: &[u8]) -> &[u8] {
        &buffer[self.start..][..self.key_length as usize]
    }

    fn value(self, buffer: &[u8]) -> Option<&[u8]> {
        let start = self.start + self.key_length as usize;
        (self.value_length != TOMBSTONE).then(|| &buffer[start..][..self.value_length as usize])
    }
}

/// The hash table uses a hash's lowest bits and its highest.
fn spread(hash: u32) -> u64 {
    u64::from(hash) << u32::BITS | u64::from(hash)
}

fn narrow(number: usize) -> u32 {
    u32::try_from(number).expect("a record has less than 4 GiB, and a table fewer than 2³² keys")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Keys that repeat, are prefixes of each other, and differ only after many bytes.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let parts = [&[0][..], &[1], &[0; 13]];
        vec(prop::sample::select(parts.to_vec()), 0..4).prop_map(|it| it.concat())
    }

    proptest! {
        #[test]
        fn it_reads_like_a_sorted_map(
            removes: bool,
            rounds in vec((vec((key(), prop::option::of(vec(any::<u8>(), 0..40))), 0..12), key(), prop::option::of(key())), 1..8),
        ) {
            let (mut map, mut model) = (ByteMap::default(), BTreeMap::new());
            let counts = |value: &Option<&[u8]>| value.is_some() || !removes;
            for (changes, from, to) in &rounds {
                for (key, value) in changes {
                    match value {
                        None if removes => map.remove(key),
                        _ => map.insert(key, value.as_deref()),
                    }
                    model.insert(key.as_slice(), value.as_deref());
                }
                model.retain(|_, value| counts(value));
                let (from, to) = (from.as_slice(), to.as_deref());
                prop_assert_eq!(map.get(from).filter(counts), model.get(from).copied());
                let expected = model.range(from..).map(|(key, value)| (*key, *value));
                prop_assert_eq!(
                    Vec::from_iter(map.range(from, to).filter(|it| counts(&it.1))),
                    Vec::from_iter(expected.filter(|it| to.is_none_or(|to| it.0 < to)))
                );
            }
        }
    }

    #[test]
    fn replaced_values_and_removed_keys_give_their_memory_back() {
        let mut map = ByteMap::default();
        for number in 0..10_000_usize {
            map.insert(b"kept", Some(&vec![0; number % 100]));
            map.insert(&number.to_be_bytes(), Some(&[0; 100]));
            map.remove(&number.to_be_bytes());
            assert!(map.bytes() < 1000, "{} bytes", map.bytes());
        }
    }
}
