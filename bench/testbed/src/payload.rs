//! Record payloads that a consumer can verify.
//!
//! ```text
//! value  0        8        16       20      24                     record size
//!        +--------+--------+--------+-------+--------------------------+
//!        |sequence|  due   |producer|CRC-32C| letters of the sequence  |
//!        +--------+--------+--------+-------+--------------------------+
//!        little-endian; the CRC covers the 20 bytes before it
//! ```
//!
//! The letters come from a pool made once, so that neither side pays for
//! random numbers: the producer patches the stamp into the next slot of its
//! pool and sends that, the reader compares with its own copy.

use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

/// Bytes of the stamp in front of the letters.
pub const STAMP: usize = 24;

/// The same with the time of sending.
pub const STAMP_AND_SENT: usize = STAMP + 8;

/// Bytes of the sequence, with which a value starts. They serve as its key.
pub const KEY: usize = 8;

/// A pool is about this large: it stays in a core's cache.
const POOL_BYTES: usize = 256 << 10;

/// Every pool is made from this seed, so all hold the same letters.
const SEED: u64 = 0x0C04_E106;

/// The header of a record's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub producer: u32,
    /// Counts a producer's records from zero.
    pub sequence: u64,
    /// When the record should have been sent, after the run's [`Epoch`].
    pub due: Duration,
}

impl Stamp {
    fn write_into(self, value: &mut [u8]) {
        let due = u64::try_from(self.due.as_nanos()).unwrap_or(u64::MAX);
        value[..8].copy_from_slice(&self.sequence.to_le_bytes());
        value[8..16].copy_from_slice(&due.to_le_bytes());
        value[16..20].copy_from_slice(&self.producer.to_le_bytes());
        let crc = crc32c::crc32c(&value[..20]);
        value[20..STAMP].copy_from_slice(&crc.to_le_bytes());
    }
}

/// The moment that a run's stamps count from. All clients are in one process.
#[derive(Clone, Copy, Debug)]
pub struct Epoch(Instant);

impl Epoch {
    pub fn now() -> Self {
        Self(Instant::now())
    }

    pub fn elapsed(self) -> Duration {
        self.0.elapsed()
    }

    pub fn at(self, after: Duration) -> Instant {
        self.0 + after
    }
}

/// Record values of one size.
#[derive(Clone)]
pub struct Payloads {
    pool: Vec<u8>,
    size: usize,
    slots: usize,
}

impl Payloads {
    /// Values of `size` bytes: random capital letters, as Kafka's own load
    /// generator sends, which compress to about two thirds.
    pub fn new(size: usize) -> Self {
        let slots = (POOL_BYTES / size).max(1);
        let mut random = SmallRng::seed_from_u64(SEED);
        let pool = (0..size * slots)
            .map(|_| random.random_range(b'A'..=b'Z'))
            .collect();
        Self::of_pool(pool, size)
    }

    /// The values of `size` bytes that follow each other in `pool`. The stamp replaces the start of
    /// each.
    pub fn of_pool(pool: Vec<u8>, size: usize) -> Self {
        assert!(size >= STAMP, "a value holds its stamp");
        let slots = pool.len() / size;
        assert!(slots > 0, "the pool holds a value");
        Self { pool, size, slots }
    }

    /// The value with this stamp.
    pub fn stamped(&mut self, stamp: Stamp) -> &[u8] {
        let start = self.start_of(stamp.sequence);
        let value = &mut self.pool[start..start + self.size];
        stamp.write_into(value);
        value
    }

    /// Like [`stamped`](Self::stamped), for a pool that many producers share. The time at which the
    /// record is `sent` follows the stamp.
    pub fn copy_stamped(&self, stamp: Stamp, sent: Duration, value: &mut Vec<u8>) {
        value.clear();
        value.extend_from_slice(&self.pool[self.start_of(stamp.sequence)..][..self.size]);
        stamp.write_into(value);
        let sent = u64::try_from(sent.as_nanos()).unwrap_or(u64::MAX);
        value[STAMP..STAMP_AND_SENT].copy_from_slice(&sent.to_le_bytes());
    }

    /// Like [`check`](Self::check), for a value of [`copy_stamped`](Self::copy_stamped).
    pub fn check_copy(&self, value: &[u8]) -> Option<(Stamp, Duration)> {
        let sent = u64::from_le_bytes(array(value.get(STAMP..STAMP_AND_SENT)?));
        Some((
            self.check_from(STAMP_AND_SENT, value)?,
            Duration::from_nanos(sent),
        ))
    }

    /// The values for consecutive stamps, as many as fit in the pool.
    pub fn stamped_together(&mut self, stamps: impl Iterator<Item = Stamp>) -> Vec<&[u8]> {
        let sequences: Vec<_> = stamps
            .take(self.slots)
            .inspect(|stamp| {
                self.stamped(*stamp);
            })
            .map(|stamp| stamp.sequence)
            .collect();
        let value = |sequence| &self.pool[self.start_of(sequence)..][..self.size];
        sequences.into_iter().map(value).collect()
    }

    /// The stamp of a value that was read, if every byte of it is right.
    pub fn check(&self, value: &[u8]) -> Option<Stamp> {
        self.check_from(STAMP, value)
    }

    fn check_from(&self, first_letter: usize, value: &[u8]) -> Option<Stamp> {
        let (stamp, letters) = (value.first_chunk::<STAMP>()?, value.get(first_letter..)?);
        let crc = u32::from_le_bytes(array(&stamp[20..]));
        if value.len() != self.size || crc != crc32c::crc32c(&stamp[..20]) {
            return None;
        }
        let sequence = u64::from_le_bytes(array(&stamp[..8]));
        let start = self.start_of(sequence);
        let sent = &self.pool[start + first_letter..start + self.size];
        (letters == sent).then(|| Stamp {
            producer: u32::from_le_bytes(array(&stamp[16..20])),
            sequence,
            due: Duration::from_nanos(u64::from_le_bytes(array(&stamp[8..16]))),
        })
    }

    fn start_of(&self, sequence: u64) -> usize {
        (sequence % self.slots as u64) as usize * self.size
    }
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    bytes
        .try_into()
        .expect("the stamp's fields have fixed places")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn stamp(sequence: u64) -> Stamp {
        Stamp {
            producer: 3,
            sequence,
            due: Duration::from_micros(1_234_567),
        }
    }

    #[test]
    fn a_value_carries_its_stamp() {
        for size in [STAMP, 100, 1024, POOL_BYTES + 1] {
            let mut payloads = Payloads::new(size);
            let reader = payloads.clone();
            for sequence in [0, 1, 255, 256, 1_000_000] {
                let value = payloads.stamped(stamp(sequence)).to_vec();
                assert_eq!(value.len(), size);
                assert_eq!(reader.check(&value), Some(stamp(sequence)));
            }
        }
    }

    #[test]
    fn any_flipped_bit_is_seen() {
        let mut payloads = Payloads::new(64);
        let reader = payloads.clone();
        let value = payloads.stamped(stamp(9)).to_vec();
        for bit in 0..value.len() * 8 {
            let mut damaged = value.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(reader.check(&damaged), None, "bit {bit}");
        }
    }

    #[test]
    fn a_value_of_another_length_is_not_ours() {
        let mut payloads = Payloads::new(64);
        let value = payloads.stamped(stamp(9)).to_vec();
        let reader = Payloads::new(64);
        for length in [0, STAMP - 1, STAMP, 63] {
            assert_eq!(reader.check(&value[..length]), None);
        }
        assert_eq!(reader.check(&[&value[..], b"x"].concat()), None);
    }
}
