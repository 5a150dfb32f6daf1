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
mod stamp_crcs;

use std::mem;
use std::slice::ChunksExact;
use std::time::{Duration, Instant};

use letters::Letters;
use stamp_crcs::{StampCrcs, StampFields};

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
    #[inline]
    fn fields(self) -> StampFields {
        let due = u64::try_from(self.due.as_nanos()).unwrap_or(u64::MAX);
        (self.sequence, due, self.producer)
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

    pub fn until(self, moment: Instant) -> Duration {
        moment - self.0
    }

    pub fn at(self, after: Duration) -> Instant {
        self.0 + after
    }
}

/// Record values of one size.
#[derive(Clone, Debug)]
pub struct Payloads {
    /// The values of a workload file, which are sent in turn. `None`: random letters.
    pool: Option<Vec<u8>>,
    letters: Letters,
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
            letters: Letters::new(),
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

    pub fn size(&self) -> usize {
        self.size
    }

    /// Whether this many bytes of consecutive values hold one twice.
    pub fn repeat_within(&self, bytes: usize) -> bool {
        let pool = self.pool.as_ref();
        pool.is_some_and(|it| it.len() + self.size <= bytes)
    }

    /// The value with this stamp.
    pub fn stamped(&mut self, stamp: Stamp) -> &[u8] {
        self.make(stamp, 1)
    }

    /// The values for `first` and the following sequences, up to `most`: at least one, and as many as
    /// fit the cache.
    pub fn stamped_from(&mut self, first: Stamp, most: usize) -> ChunksExact<'_, u8> {
        let size = self.size;
        let count = most.clamp(1, TOGETHER_BYTES.div_ceil(size));
        self.make(first, count).chunks_exact(size)
    }

    fn make(&mut self, first: Stamp, count: usize) -> &[u8] {
        let (mut values, bytes) = (mem::take(&mut self.values), count * self.size);
        values.resize(bytes.max(values.len()), 0);
        self.write(first, &mut values[..bytes]);
        self.values = values;
        &self.values[..bytes]
    }

    /// Fills `values` with those of consecutive sequences.
    fn write(&self, first: Stamp, values: &mut [u8]) {
        let (mut sequence, due, producer) = first.fields();
        if self.pool.is_none() {
            self.letters.fill(position(sequence, self.size, 0), values);
        }
        let mut crcs = StampCrcs::new();
        for value in values.chunks_exact_mut(self.size) {
            if let Some(pool) = &self.pool {
                value.copy_from_slice(pooled(pool, sequence, self.size));
            }
            let stamp = &mut value[..STAMP];
            stamp[..8].copy_from_slice(&sequence.to_le_bytes());
            stamp[8..16].copy_from_slice(&due.to_le_bytes());
            stamp[16..20].copy_from_slice(&producer.to_le_bytes());
            stamp[20..].copy_from_slice(&crcs.of((sequence, due, producer)).to_le_bytes());
            sequence = sequence.wrapping_add(1);
        }
    }

    /// Like [`stamped`](Self::stamped), for payloads that many producers share. The time at which
    /// the record is `sent` follows the stamp.
    pub fn copy_stamped(&self, stamp: Stamp, sent: Duration, value: &mut Vec<u8>) {
        value.resize(self.size, 0);
        self.write(stamp, value);
        let sent = u64::try_from(sent.as_nanos()).unwrap_or(u64::MAX);
        value[STAMP..STAMP_AND_SENT].copy_from_slice(&sent.to_le_bytes());
    }

    /// Like [`check`](Self::check), for a value of [`copy_stamped`](Self::copy_stamped).
    pub fn check_copy(&self, value: &[u8]) -> Option<(Stamp, Duration)> {
        let sent = u64::from_le_bytes(array(value.get(STAMP..STAMP_AND_SENT)?));
        Some((
            self.checker().check_from(STAMP_AND_SENT, value)?,
            Duration::from_nanos(sent),
        ))
    }

    /// The stamp of a value that was read, if every byte of it is right.
    pub fn check(&self, value: &[u8]) -> Option<Stamp> {
        self.checker().check(value)
    }

    #[inline]
    pub fn checker(&self) -> Checker<'_> {
        Checker {
            payloads: self,
            crcs: StampCrcs::new(),
        }
    }
}

/// Checks values as [`Payloads::check`] does, and consecutive ones faster.
pub struct Checker<'a> {
    payloads: &'a Payloads,
    crcs: StampCrcs,
}

impl Checker<'_> {
    #[inline]
    pub fn check(&mut self, value: &[u8]) -> Option<Stamp> {
        self.check_from(STAMP, value)
    }

    #[inline]
    fn check_from(&mut self, first_letter: usize, value: &[u8]) -> Option<Stamp> {
        let Payloads { size, letters, .. } = *self.payloads;
        let (stamp, rest) = (value.first_chunk::<STAMP>()?, value.get(first_letter..)?);
        let sequence = u64::from_le_bytes(array(&stamp[..8]));
        let due = u64::from_le_bytes(array(&stamp[8..16]));
        let producer = u32::from_le_bytes(array(&stamp[16..20]));
        let crc = u32::from_le_bytes(array(&stamp[20..]));
        if value.len() != size || crc != self.crcs.of((sequence, due, producer)) {
            return None;
        }
        let is_intact = match &self.payloads.pool {
            Some(pool) => rest == &pooled(pool, sequence, size)[first_letter..],
            None => letters.matches(position(sequence, size, first_letter), rest),
        };
        is_intact.then(|| Stamp {
            producer,
            sequence,
            due: Duration::from_nanos(due),
        })
    }
}

fn pooled(pool: &[u8], sequence: u64, size: usize) -> &[u8] {
    &pool[(sequence % (pool.len() / size) as u64) as usize * size..][..size]
}

/// Where a byte of a value lies in the stream of letters.
#[inline]
fn position(sequence: u64, size: usize, byte: usize) -> u64 {
    sequence.wrapping_mul(size as u64).wrapping_add(byte as u64)
}

#[inline]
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
    fn values_that_are_made_together_equal_those_made_alone() {
        for size in [STAMP, 100, 5_000] {
            let (mut payloads, mut alone) = (Payloads::new(size), Payloads::new(size));
            let values = payloads.stamped_from(stamp(250), 10);
            assert_eq!(values.len(), 10);
            for (value, sequence) in values.zip(250..) {
                assert_eq!(value, alone.stamped(stamp(sequence)));
            }
        }
    }

    #[test]
    fn any_flipped_bit_is_seen() {
        for size in (STAMP..=80).chain([100, 2_075]) {
            let mut payloads = Payloads::new(size);
            let value = payloads.stamped(stamp(9)).to_vec();
            let mut checker = payloads.checker();
            for bit in 0..value.len() * 8 {
                assert_eq!(checker.check(&value), Some(stamp(9)));
                let mut damaged = value.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(checker.check(&damaged), None, "bit {bit} of {size} bytes");
            }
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
