//! CRC-32C of batches, and of a concatenation from the CRCs of its parts.
//!
//! Appending `n` bytes multiplies a CRC by x^8n, modulo its polynomial. That takes a few cycles with
//! carry-less multiplication, which `corelog_protocol` cannot use because it has no unsafe code.

#![cfg_attr(
    target_arch = "x86_64",
    expect(unsafe_code, reason = "calls code for features of the CPU")
)]

/// The highest bit is the coefficient of x^0, here and below.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// `POWERS[place][digit]` is the multiplier for appending `digit` × 256^`place` bytes.
static POWERS: [[u32; 256]; 4] = {
    let mut powers = [[1 << 31; 256]; 4];
    let (mut place, mut unit) = (0, 1 << 23);
    while place < 4 {
        let mut digit = 1;
        while digit < 256 {
            powers[place][digit] = multiply(powers[place][digit - 1], unit);
            digit += 1;
        }
        unit = multiply(powers[place][255], unit);
        place += 1;
    }
    powers
};

/// The same as [`crc32c::crc32c_append`], with fewer instructions and cache misses.
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if x86::is_supported() {
        // SAFETY: the CPU has the features.
        return unsafe { x86::append(crc, bytes) };
    }
    crc32c::crc32c_append(crc, bytes)
}

/// Computes crc(AB) from crc(A) and crc(B).
pub fn crc32c_join(first: u32, second: u32, second_bytes: u32) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if x86::is_supported() {
        // SAFETY: the CPU has the features.
        return unsafe { x86::shift(first, second_bytes) } ^ second;
    }
    multipliers(second_bytes).fold(first, multiply) ^ second
}

/// The factors of the multiplier for appending `bytes`.
#[inline(always)]
fn multipliers(bytes: u32) -> impl Iterator<Item = u32> {
    (0..POWERS.len()).filter_map(move |place| {
        let digit = (bytes >> (8 * place)) as u8;
        (digit > 0).then(|| POWERS[place][usize::from(digit)])
    })
}

const fn multiply(mut left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    while left != 0 {
        product ^= (left >> 31) * right;
        right = (right >> 1) ^ ((right & 1) * POLYNOMIAL);
        left <<= 1;
    }
    product
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::{
        _mm_clmulepi64_si128, _mm_crc32_u8, _mm_crc32_u32, _mm_crc32_u64, _mm_cvtsi64_si128,
        _mm_cvtsi128_si64,
    };

    /// Three parts are checksummed side by side, because the instruction takes three cycles. Each has
    /// this many words.
    const MIN_PART_WORDS: usize = 16;
    const MAX_PART_WORDS: usize = 1024;

    #[inline]
    pub(super) fn is_supported() -> bool {
        is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq")
    }

    #[target_feature(enable = "sse4.2,pclmulqdq")]
    pub(super) fn append(crc: u32, bytes: &[u8]) -> u32 {
        let (mut words, rest) = bytes.as_chunks::<8>();
        let mut crc = u64::from(!crc);
        while words.len() >= 3 * MIN_PART_WORDS {
            let part = MAX_PART_WORDS.min(words.len() / 3);
            let (first, others) = words.split_at(part);
            let (second, others) = others.split_at(part);
            let (third, others) = others.split_at(part);
            let (mut second_crc, mut third_crc) = (0, 0);
            for ((first, second), third) in first.iter().zip(second).zip(third) {
                crc = _mm_crc32_u64(crc, u64::from_le_bytes(*first));
                second_crc = _mm_crc32_u64(second_crc, u64::from_le_bytes(*second));
                third_crc = _mm_crc32_u64(third_crc, u64::from_le_bytes(*third));
            }
            for next in [second_crc, third_crc] {
                crc = u64::from(shift(crc as u32, 8 * part as u32)) ^ next;
            }
            words = others;
        }
        for word in words {
            crc = _mm_crc32_u64(crc, u64::from_le_bytes(*word));
        }
        let mut crc = crc as u32;
        for byte in rest {
            crc = _mm_crc32_u8(crc, *byte);
        }
        !crc
    }

    #[target_feature(enable = "sse4.2,pclmulqdq")]
    pub(super) fn shift(mut crc: u32, bytes: u32) -> u32 {
        for multiplier in super::multipliers(bytes) {
            let left = _mm_cvtsi64_si128(crc.into());
            let right = _mm_cvtsi64_si128(multiplier.into());
            let product = _mm_cvtsi128_si64(_mm_clmulepi64_si128::<0>(left, right));
            let product = product.cast_unsigned() << 1;
            // The low half holds the powers from x^32 on, which the instruction reduces.
            crc = _mm_crc32_u32(0, product as u32) ^ (product >> 32) as u32;
        }
        crc
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_agrees_with_the_crate_at_any_length_and_alignment() {
        let bytes = Vec::from_iter((0..100_000_u32).map(|at| (at.wrapping_mul(at) >> 5) as u8));
        for length in (0..1_000).chain([24_575, 24_576, 24_577, 25_000, 99_000]) {
            let bytes = &bytes[length % 11..][..length];
            for crc in [0, 0xdead_beef] {
                assert_eq!(crc32c_append(crc, bytes), crc32c::crc32c_append(crc, bytes));
            }
        }
    }

    #[test]
    fn the_crcs_of_two_parts_give_that_of_the_whole_on_any_cpu() {
        let (first, second) = (0x1234_5678, 0xdead_beef);
        for bytes in [1, 255, 256, 2_049, 65_536, 0x0102_0304, u32::MAX] {
            let both = crc32c::crc32c_combine(first, second, bytes as usize);
            assert_eq!(crc32c_join(first, second, bytes), both);
            assert_eq!(multipliers(bytes).fold(first, multiply) ^ second, both);
        }
    }
}
