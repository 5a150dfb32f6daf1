//! A stream of random capital letters that can be read at any position.
//!
//! A letter is the sum, modulo 26, of one entry in each of two tables. The tables fit a core's
//! cache. Their lengths are coprime, so the stream repeats only after their product, about 1 GB.

use std::array;
use std::sync::LazyLock;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const ALPHABET: u8 = 26;
const LENGTHS: [usize; 2] = [32_768, 32_749];
/// The most letters that are made at a time.
const CHUNK: usize = 2048;
/// What a vector register holds on every CPU.
const LANES: usize = 16;

type Vector = [u8; LANES];

/// Each table goes on with a copy of its start, so that no chunk wraps around.
type Table = [u8; LENGTHS[0] + CHUNK];

static TABLES: LazyLock<Box<[Table; 2]>> = LazyLock::new(|| {
    let mut random = SmallRng::seed_from_u64(0x0C04_E106);
    Box::new(LENGTHS.map(|length| {
        let letters = Vec::from_iter((0..length).map(|_| random.random_range(0..ALPHABET)));
        array::from_fn(|index| letters[index % length])
    }))
});

#[derive(Clone, Copy, Debug)]
pub(super) struct Letters(&'static [Table; 2]);

impl Letters {
    pub(super) fn new() -> Self {
        Self(&TABLES)
    }

    pub(super) fn fill(self, mut position: u64, value: &mut [u8]) {
        for chunk in value.chunks_mut(CHUNK) {
            let [first, second] = self.windows(position);
            for ((byte, first), second) in chunk.iter_mut().zip(first).zip(second) {
                *byte = letter(*first, *second);
            }
            position = position.wrapping_add(CHUNK as u64);
        }
    }

    #[inline]
    pub(super) fn matches(self, mut position: u64, mut value: &[u8]) -> bool {
        while value.len() > CHUNK {
            if !self.matches_chunk(position, &value[..CHUNK]) {
                return false;
            }
            (position, value) = (position.wrapping_add(CHUNK as u64), &value[CHUNK..]);
        }
        self.matches_chunk(position, value)
    }

    #[inline(always)]
    fn matches_chunk(self, position: u64, value: &[u8]) -> bool {
        let [first, second] = self.windows(position);
        let all = [value, &first[..value.len()], &second[..value.len()]];
        // The last vector overlaps the one before, where a compiler's loop would end byte by byte.
        let [Some(value), Some(first), Some(second)] = all.map(<[u8]>::last_chunk) else {
            return (0..value.len()).all(|at| value[at] == letter(first[at], second[at]));
        };
        let mut differences = [0; LANES];
        add_differences(&mut differences, value, [first, second]);
        let [value, first, second] = all.map(|it| it.as_chunks().0);
        for ((value, first), second) in value.iter().zip(first).zip(second) {
            add_differences(&mut differences, value, [first, second]);
        }
        differences.iter().fold(0, |all, it| all | it) == 0
    }

    #[inline]
    fn windows(self, position: u64) -> [&'static [u8]; 2] {
        [0, 1].map(|it| &self.0[it][(position % LENGTHS[it] as u64) as usize..][..CHUNK])
    }
}

#[inline(always)]
fn add_differences(differences: &mut Vector, value: &Vector, [first, second]: [&Vector; 2]) {
    for lane in 0..LANES {
        differences[lane] |= value[lane] ^ letter(first[lane], second[lane]);
    }
}

#[inline]
fn letter(first: u8, second: u8) -> u8 {
    let sum = first.wrapping_add(second);
    b'A'.wrapping_add(sum.min(sum.wrapping_sub(ALPHABET)))
}
