//! What zstd's streaming decoder accepts, and its one-call decoder refuses. librdkafka, the Rust
//! client and compaction use the latter, so the leader must refuse such a frame too.

use zstd::zstd_safe;

use super::ScanError;

const MAGIC: [u8; 4] = 0xFD2F_B528_u32.to_le_bytes();
const RLE_BLOCK: u32 = 1;
const COMPRESSED_BLOCK: u32 = 2;

/// Checks the block headers (RFC 8878) of the frame at the start of `input`. Returns the size that
/// the frame declares, which the streaming decoder ignores after an empty last block. zstd itself
/// reports a truncated frame.
pub(super) fn check_blocks(input: &[u8]) -> Result<Option<u64>, ScanError> {
    let Some([descriptor, rest @ ..]) = input.strip_prefix(&MAGIC) else {
        return Ok(None);
    };
    let is_single_segment = usize::from(descriptor >> 5 & 1);
    let window_bytes = 1 - is_single_segment;
    let dictionary_bytes = [0, 1, 2, 4][usize::from(descriptor & 3)];
    let size_bytes = [is_single_segment, 2, 4, 8][usize::from(descriptor >> 6)];
    let mut blocks = rest.get(window_bytes + dictionary_bytes + size_bytes..);
    while let Some([low, middle, high, rest @ ..]) = blocks {
        let header = u32::from_le_bytes([*low, *middle, *high, 0]);
        let length = match (header >> 1 & 3, header >> 3) {
            (COMPRESSED_BLOCK, 0) => {
                return Err(ScanError::Framing("zstd: a compressed block is empty"));
            }
            (RLE_BLOCK, _) => 1,
            (_, length) => length as usize,
        };
        blocks = rest.get(length..).filter(|_| header & 1 == 0);
    }
    Ok(zstd_safe::get_frame_content_size(input).ok().flatten())
}
