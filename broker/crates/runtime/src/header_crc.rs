//! CRC-32C of headers. The crate `crc32c` spends more instructions on aligning and dividing its input
//! than a header takes.

/// The same as [`crc32c::crc32c_append`].
#[inline]
pub fn header_crc32c<const N: usize>(crc: u32, header: &[u8; N]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") {
        #[expect(unsafe_code, reason = "calls code for a feature of the CPU")]
        // SAFETY: the CPU has SSE 4.2.
        return unsafe { with_sse(crc, header) };
    }
    crc32c::crc32c_append(crc, header)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn with_sse<const N: usize>(crc: u32, header: &[u8; N]) -> u32 {
    use std::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u64};
    let (words, rest) = header.as_chunks();
    let add_word = |crc, word: &[u8; 8]| _mm_crc32_u64(crc, u64::from_le_bytes(*word));
    let crc = words.iter().fold(u64::from(!crc), add_word) as u32;
    !rest.iter().fold(crc, |crc, byte| _mm_crc32_u8(crc, *byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agrees<const N: usize>() {
        let header: [u8; N] = std::array::from_fn(|at| (at * 37 + 200) as u8);
        for crc in [0, 1, 0xdead_beef, u32::MAX] {
            assert_eq!(
                header_crc32c(crc, &header),
                crc32c::crc32c_append(crc, &header)
            );
        }
    }

    #[test]
    fn it_agrees_with_the_crate_at_any_length() {
        agrees::<0>();
        agrees::<7>();
        agrees::<21>();
        agrees::<64>();
        agrees::<76>();
    }
}
