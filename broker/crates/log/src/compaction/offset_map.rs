//! Maps each key in the dirty section to its latest offset, like Kafka's `SkimpyOffsetMap`.
//!
//! A fixed-size open-addressing table that stores a 128-bit keyed hash instead of the key: 24 bytes
//! per entry. A hash collision would lose the older key's record. With 2^32 keys the probability is
//! below 2^-64, and collisions cannot be crafted because the hash key is drawn at every startup.

use corelog_protocol::Offset;
use siphasher::sip128::SipHasher24;

/// Bytes of one slot: the hash, and the offset plus one, so that zero is an empty slot.
pub(super) const SLOT_BYTES: usize = size_of::<Slot>();
const _: () = assert!(SLOT_BYTES == 24);

type Slot = [u64; 3];

/// The map cannot take another key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Full;

pub(super) struct OffsetMap {
    hasher: SipHasher24,
    slots: Vec<Slot>,
    used: usize,
    limit: usize,
}

impl OffsetMap {
    /// Creates a map of at most `bytes` that is full at `load_factor`. It holds at least one key.
    pub(super) fn new(bytes: usize, load_factor: f64, hasher: SipHasher24) -> OffsetMap {
        let slots = (bytes / SLOT_BYTES).max(2);
        // Always keep one slot empty, so that probing terminates.
        let limit = (slots as f64 * load_factor) as usize;
        OffsetMap {
            hasher,
            slots: vec![[0; 3]; slots],
            used: 0,
            limit: limit.clamp(1, slots - 1),
        }
    }

    /// The size of a map for `keys` keys.
    pub(super) fn bytes_for(keys: u64, load_factor: f64) -> u64 {
        let slots = (keys as f64 / load_factor).ceil() as u64;
        slots.saturating_add(2).saturating_mul(SLOT_BYTES as u64)
    }

    /// Records that `key` occurs at `offset`. Called in offset order.
    pub(super) fn put(&mut self, key: &[u8], offset: Offset) -> Result<(), Full> {
        let hash = hash_key(&self.hasher, key);
        let at = self.find(hash);
        let slot = &mut self.slots[at];
        if slot[2] == 0 {
            if self.used == self.limit {
                return Err(Full);
            }
            self.used += 1;
            slot[..2].copy_from_slice(&hash);
        }
        slot[2] = slot[2].max(offset.get().cast_unsigned() + 1);
        Ok(())
    }

    /// The latest offset recorded for `key`.
    pub(super) fn newest(&self, key: &[u8]) -> Option<Offset> {
        let slot = &self.slots[self.find(hash_key(&self.hasher, key))];
        let offset = slot[2].checked_sub(1)?;
        Some(Offset::new(offset.cast_signed()))
    }

    /// Entries as a percentage of the map's limit.
    pub(super) fn fill_percent(&self) -> u64 {
        (self.used * 100 / self.limit) as u64
    }

    /// The slot of this hash, or the empty one where it would go.
    fn find(&self, hash: [u64; 2]) -> usize {
        debug_assert!(self.used < self.slots.len(), "one slot stays empty");
        let slots = self.slots.len();
        let mut at = ((u128::from(hash[0]) * slots as u128) >> 64) as usize;
        loop {
            let slot = &self.slots[at];
            if slot[2] == 0 || slot[..2] == hash {
                return at;
            }
            at += 1;
            if at == slots {
                at = 0;
            }
        }
    }
}

fn hash_key(hasher: &SipHasher24, key: &[u8]) -> [u64; 2] {
    let hash = hasher.hash(key);
    [hash.h1, hash.h2]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn hasher() -> SipHasher24 {
        SipHasher24::new_with_keys(7, 8)
    }

    #[test]
    fn the_newest_offset_of_every_key_is_found() {
        let mut map = OffsetMap::new(1000 * SLOT_BYTES, 0.9, hasher());
        let mut expected = BTreeMap::new();
        for offset in 0..5000_i64 {
            let key = (offset * 7919 % 800).to_string();
            if map.put(key.as_bytes(), Offset::new(offset)).is_ok() {
                expected.insert(key, offset);
            }
        }
        assert_eq!(expected.len(), 800);
        for (key, offset) in expected {
            assert_eq!(
                map.newest(key.as_bytes()),
                Some(Offset::new(offset)),
                "{key}"
            );
        }
        assert_eq!(map.newest(b"another"), None);
    }

    #[test]
    fn a_full_map_rejects_new_keys_and_follows_those_it_has() {
        let mut map = OffsetMap::new(100 * SLOT_BYTES, 0.5, hasher());
        for n in 0..50_u8 {
            assert_eq!(map.put(&[n], Offset::new(i64::from(n))), Ok(()));
        }
        assert_eq!(map.fill_percent(), 100);
        assert_eq!(map.put(&[50], Offset::new(50)), Err(Full));
        assert_eq!(map.newest(&[50]), None);
        assert_eq!(map.put(&[7], Offset::new(51)), Ok(()));
        assert_eq!(map.newest(&[7]), Some(Offset::new(51)));
    }

    #[test]
    fn the_smallest_map_takes_one_key() {
        let mut map = OffsetMap::new(0, 0.9, hasher());
        assert_eq!(map.put(b"a", Offset::new(0)), Ok(()));
        assert_eq!(map.put(b"b", Offset::new(1)), Err(Full));
        assert_eq!(map.newest(b"a"), Some(Offset::new(0)));
        assert_eq!(map.newest(b"b"), None);
    }

    #[test]
    fn a_map_sized_for_some_keys_takes_them() {
        for keys in [1, 2, 10, 1000, 4321] {
            let bytes = OffsetMap::bytes_for(keys, 0.9);
            let mut map = OffsetMap::new(usize::try_from(bytes).unwrap_or(0), 0.9, hasher());
            for n in 0..keys {
                assert_eq!(
                    map.put(&n.to_le_bytes(), Offset::new(1)),
                    Ok(()),
                    "{n} of {keys}"
                );
            }
        }
    }

    /// The first vectors of the reference implementation (`vectors.h`, `vectors_sip128`): the key
    /// is 00 01 .. 0f, the input 00 01 .. of growing length.
    #[test]
    fn the_hash_matches_the_reference_vectors() {
        let hasher = SipHasher24::new_with_keys(
            u64::from_le_bytes([0, 1, 2, 3, 4, 5, 6, 7]),
            u64::from_le_bytes([8, 9, 10, 11, 12, 13, 14, 15]),
        );
        let expected: [[u8; 16]; 3] = [
            [
                0xa3, 0x81, 0x7f, 0x04, 0xba, 0x25, 0xa8, 0xe6, 0x6d, 0xf6, 0x72, 0x14, 0xc7, 0x55,
                0x02, 0x93,
            ],
            [
                0xda, 0x87, 0xc1, 0xd8, 0x6b, 0x99, 0xaf, 0x44, 0x34, 0x76, 0x59, 0x11, 0x9b, 0x22,
                0xfc, 0x45,
            ],
            [
                0x81, 0x77, 0x22, 0x8d, 0xa4, 0xa4, 0x5d, 0xc7, 0xfc, 0xa3, 0x8b, 0xde, 0xf6, 0x0a,
                0xff, 0xe4,
            ],
        ];
        for (length, expected) in expected.iter().enumerate() {
            let input: Vec<u8> = (0..length as u8).collect();
            let [first, second] = hash_key(&hasher, &input);
            let bytes = [first.to_le_bytes(), second.to_le_bytes()].concat();
            assert_eq!(bytes, expected, "{length} bytes");
        }
    }

    #[test]
    fn every_byte_of_a_longer_key_counts() {
        let hasher = SipHasher24::new_with_keys(1, 2);
        let input: Vec<u8> = (0..40).collect();
        let hash = hash_key(&hasher, &input);
        for at in 0..input.len() {
            let mut other = input.clone();
            other[at] ^= 1;
            assert_ne!(hash_key(&hasher, &other), hash, "byte {at}");
        }
        assert_ne!(hash_key(&SipHasher24::new_with_keys(1, 3), &input), hash);
    }
}
