//! CRC-32C arithmetic: given two of crc(A), crc(B) and crc(AB), derives the third without reading
//! the data.
//!
//! A CRC is the remainder of the data, read as a polynomial, modulo a fixed polynomial. Each
//! appended byte multiplies the remainder by x^8, so crc(AB) is crc(A) times a power of x, plus
//! crc(B).

/// CRC-32C's polynomial. The highest bit is the coefficient of x^0, here and below.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Repeated squares of x^8: the multipliers for appending 1, 2, 4, … bytes.
const POWERS: [u32; 31] = {
    let mut powers = [1 << 23; 31];
    let mut index = 1;
    while index < powers.len() {
        powers[index] = multiply(powers[index - 1], powers[index - 1]);
        index += 1;
    }
    powers
};

/// Multiplies modulo the polynomial.
const fn multiply(left: u32, right: u32) -> u32 {
    let (mut product, mut shifted) = (0, right);
    let mut bit = 1 << 31;
    while bit != 0 {
        if left & bit != 0 {
            product ^= shifted;
        }
        let overflow = shifted & 1;
        shifted = (shifted >> 1) ^ (overflow * POLYNOMIAL);
        bit >>= 1;
    }
    product
}

/// The period of the powers, in bytes.
const CYCLE: usize = (1 << 31) - 1;

/// Computes crc(AB) from crc(A) and crc(B).
///
/// # Panics
/// If B is 2 GiB or longer.
#[must_use]
pub fn join(first: u32, second: u32, second_bytes: usize) -> u32 {
    shift_crc(first, second_bytes) ^ second
}

/// Computes crc(A) from crc(AB) and crc(B).
///
/// # Panics
/// If B is 2 GiB or longer.
#[must_use]
pub fn first_piece(both: u32, second: u32, second_bytes: usize) -> u32 {
    assert!(second_bytes <= CYCLE, "batches are smaller");
    shift_crc(both ^ second, CYCLE - second_bytes)
}

/// Computes crc(B) from crc(AB) and crc(A).
///
/// # Panics
/// If B is 2 GiB or longer.
#[must_use]
pub fn second_piece(both: u32, first: u32, second_bytes: usize) -> u32 {
    shift_crc(first, second_bytes) ^ both
}

/// Multiplies a CRC by x^8 for each of `bytes` appended bytes.
fn shift_crc(piece: u32, bytes: usize) -> u32 {
    assert!(bytes <= CYCLE, "batches are smaller");
    let ones = (0..POWERS.len()).filter(|index| (bytes >> index) & 1 == 1);
    ones.fold(piece, |piece, index| multiply(POWERS[index], piece))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_checksums_give_the_third() {
        let bytes: Vec<u8> = (0..100_000u32)
            .map(|byte| ((byte * 31) >> 3) as u8)
            .collect();
        for length in [0, 1, 2, 7, 40, 4_096, 65_537, bytes.len()] {
            for split in [0, 1, length / 3, length] {
                let split = split.min(length);
                let (first, second) = bytes[..length].split_at(split);
                let shift_crc = second.len();
                let (first, second) = (crc32c::crc32c(first), crc32c::crc32c(second));
                let both = crc32c::crc32c(&bytes[..length]);
                let context = format!("{split} of {length}");
                assert_eq!(join(first, second, shift_crc), both, "{context}");
                assert_eq!(first_piece(both, second, shift_crc), first, "{context}");
                assert_eq!(second_piece(both, first, shift_crc), second, "{context}");
            }
        }
    }
}
