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
//! The letters follow from the sequence, so the reader can check them. They do not repeat within a
//! batch, where a codec would store them only once.

mod letters;

use std::time::{Duration, Instant};

/// Bytes of the stamp in front of the letters.
pub const STAMP: usize = 24;

/// The same with the time of sending.
pub const STAMP_AND_SENT: usize = STAMP + 8;

/// Bytes of the sequence, with which a value starts. They serve as its key.
pub const KEY: usize = 8;

/// The most bytes of values that are made together. They stay in a core's cache.
const TOGETHER_BYTES: usize = 64 << 10;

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
    /// The values of a workload file, which are sent in turn. `None`: random letters.
    pool: Option<Vec<u8>>,
    size: usize,
    /// The values that were stamped last.
    values: Vec<u8>,
}

impl Payloads {
    /// Values of `size` bytes: random capital letters, as Kafka's own load
    /// generator sends, which compress to about two thirds.
    pub fn new(size: usize) -> Self {
        assert!(size >= STAMP, "a value holds its stamp");
        Self {
            pool: None,
            size,
            values: Vec::new(),
        }
    }

    /// The values of `size` bytes that follow each other in `pool`. The stamp replaces the start of
    /// each.
    pub fn of_pool(pool: Vec<u8>, size: usize) -> Self {
        assert!(pool.len() >= size, "the pool holds a value");
        Self {
            pool: Some(pool),
            ..Self::new(size)
        }
    }

    /// Whether this many bytes of consecutive values hold one twice.
    pub fn repeat_within(&self, bytes: usize) -> bool {
        let pool = self.pool.as_ref();
        pool.is_some_and(|it| it.len() + self.size <= bytes)
    }

    /// The value with this stamp.
    pub fn stamped(&mut self, stamp: Stamp) -> &[u8] {
        self.stamp_at(0, stamp);
        &self.values[..self.size]
    }

    /// Like [`stamped`](Self::stamped), for payloads that many producers share. The time at which
    /// the record is `sent` follows the stamp.
    pub fn copy_stamped(&self, stamp: Stamp, sent: Duration, value: &mut Vec<u8>) {
        value.resize(self.size, 0);
        write_value(self.pool.as_deref(), stamp, value);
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

    /// The values for the first of these stamps: at least one, and as many as fit the cache.
    pub fn stamped_together(&mut self, stamps: impl Iterator<Item = Stamp>) -> Vec<&[u8]> {
        let mut end = 0;
        for stamp in stamps.take(TOGETHER_BYTES.div_ceil(self.size)) {
            self.stamp_at(end, stamp);
            end += self.size;
        }
        self.values[..end].chunks_exact(self.size).collect()
    }

    fn stamp_at(&mut self, start: usize, stamp: Stamp) {
        let end = start + self.size;
        self.values.resize(end.max(self.values.len()), 0);
        write_value(self.pool.as_deref(), stamp, &mut self.values[start..end]);
    }

    /// The stamp of a value that was read, if every byte of it is right.
    pub fn check(&self, value: &[u8]) -> Option<Stamp> {
        self.check_from(STAMP, value)
    }

    fn check_from(&self, first_letter: usize, value: &[u8]) -> Option<Stamp> {
        let (stamp, rest) = (value.first_chunk::<STAMP>()?, value.get(first_letter..)?);
        let crc = u32::from_le_bytes(array(&stamp[20..]));
        if value.len() != self.size || crc != crc32c::crc32c(&stamp[..20]) {
            return None;
        }
        let sequence = u64::from_le_bytes(array(&stamp[..8]));
        let is_intact = match &self.pool {
            Some(pool) => rest == &pooled(pool, sequence, self.size)[first_letter..],
            None => letters::matches(position(sequence, self.size, first_letter), rest),
        };
        is_intact.then(|| Stamp {
            producer: u32::from_le_bytes(array(&stamp[16..20])),
            sequence,
            due: Duration::from_nanos(u64::from_le_bytes(array(&stamp[8..16]))),
        })
    }
}

fn write_value(pool: Option<&[u8]>, stamp: Stamp, value: &mut [u8]) {
    match pool {
        Some(pool) => value.copy_from_slice(pooled(pool, stamp.sequence, value.len())),
        None => letters::fill(position(stamp.sequence, value.len(), 0), value),
    }
    stamp.write_into(value);
}

fn pooled(pool: &[u8], sequence: u64, size: usize) -> &[u8] {
    &pool[(sequence % (pool.len() / size) as u64) as usize * size..][..size]
}

/// Where a byte of a value lies in the stream of letters.
fn position(sequence: u64, size: usize, byte: usize) -> u64 {
    sequence.wrapping_mul(size as u64).wrapping_add(byte as u64)
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    bytes
        .try_into()
        .expect("the stamp's fields have fixed places")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::HashSet;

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
        for size in [STAMP, 100, 1024, TOGETHER_BYTES + 1] {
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
    fn no_letters_repeat_within_a_batch() {
        // A partition gets all records of a producer, or every 128th.
        for (size, step) in [(100, 1), (1024, 1), (1024, 128), (300_000, 1)] {
            let (mut payloads, mut seen) = (Payloads::new(size), HashSet::new());
            for record in 0..(1 << 20) / size as u64 {
                let letters = &payloads.stamped(stamp(record * step))[STAMP..];
                assert!(letters.iter().all(u8::is_ascii_uppercase));
                let (pieces, _) = letters.as_chunks::<16>();
                assert!(pieces.iter().all(|it| seen.insert(*it)), "size {size}");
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
