//! A stream of random capital letters that can be read at any position.
//!
//! A letter is the sum, modulo 26, of one entry in each of two tables. The tables fit a core's
//! cache. Their lengths are coprime, so the stream repeats only after their product, about 1 GB.

use std::sync::LazyLock;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

const ALPHABET: u8 = 26;
const LENGTHS: [usize; 2] = [32_768, 32_749];
/// The most letters that are made at a time.
const CHUNK: usize = 2048;

/// Each table ends with a copy of its first chunk, so that no chunk wraps around.
static TABLES: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    let mut random = SmallRng::seed_from_u64(0x0C04_E106);
    LENGTHS.map(|length| {
        let mut table = Vec::from_iter((0..length).map(|_| random.random_range(0..ALPHABET)));
        table.extend_from_within(..CHUNK);
        table
    })
});

pub(super) fn fill(mut position: u64, value: &mut [u8]) {
    for chunk in value.chunks_mut(CHUNK) {
        for (byte, letter) in chunk.iter_mut().zip(chunk_at(position)) {
            *byte = letter;
        }
        position = position.wrapping_add(CHUNK as u64);
    }
}

pub(super) fn matches(mut position: u64, value: &[u8]) -> bool {
    // Without an early exit, the loop is vectorised.
    let mut difference = 0;
    for chunk in value.chunks(CHUNK) {
        for (byte, letter) in chunk.iter().zip(chunk_at(position)) {
            difference |= byte ^ letter;
        }
        position = position.wrapping_add(CHUNK as u64);
    }
    difference == 0
}

fn chunk_at(position: u64) -> impl Iterator<Item = u8> {
    let tables: &'static [Vec<u8>; 2] = &TABLES;
    let window = |it: usize| &tables[it][(position % LENGTHS[it] as u64) as usize..][..CHUNK];
    window(0).iter().zip(window(1)).map(|(first, second)| {
        let sum = first.wrapping_add(*second);
        b'A'.wrapping_add(sum.min(sum.wrapping_sub(ALPHABET)))
    })
}
