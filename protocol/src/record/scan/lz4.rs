//! Reads LZ4 frames block by block.
//!
//! Strict framing is what Kafka reads: one frame of independent blocks, whose descriptor and blocks
//! have the right checksums. Kafka ignores the checksum of the content.

use lz4_flex::block::{decompress_into, decompress_into_with_dict};

use super::ScanError;
use super::decoder::output;
use crate::record::lz4_frame::{
    Descriptor, MAX_EXPANSION, WINDOW_BYTES, read_descriptor, take_block,
};
use crate::record::{CompressionError, Lz4FrameError};

pub(super) struct Lz4Reader {
    is_strict: bool,
    /// `None` between frames.
    frame: Option<Descriptor>,
    /// The frame's latest output, if its blocks are linked.
    window: Vec<u8>,
}

impl Lz4Reader {
    pub(super) fn new(is_strict: bool) -> Self {
        Self {
            is_strict,
            frame: None,
            window: Vec::new(),
        }
    }

    /// Returns the bytes written to the start of `buffer`, or `None` after the last frame.
    pub(super) fn read(
        &mut self,
        input: &mut &[u8],
        buffer: &mut Vec<u8>,
    ) -> Result<Option<usize>, ScanError> {
        let frame = match self.frame.take() {
            Some(frame) => frame,
            None if input.is_empty() => return Ok(None),
            None => self.begin_frame(input)?,
        };
        let Some(block) = take_block(input, &frame).map_err(malformed)? else {
            self.require(|| input.is_empty(), "lz4: bytes follow the frame")?;
            return Ok(Some(0));
        };
        let bytes = block.bytes;
        // Kafka takes an empty block for the end of the frame.
        self.require(|| !bytes.is_empty(), "lz4: a block is empty")?;
        if let Some(checksum) = block.checksum {
            self.require(
                || checksum == xxhash32(bytes).to_le_bytes(),
                "lz4: wrong block checksum",
            )?;
        }
        let target = output(buffer, frame.max_block.min(bytes.len() * MAX_EXPANSION));
        let written = match (block.is_compressed, frame.linked) {
            (true, false) => decompress_into(bytes, target),
            (true, true) => decompress_into_with_dict(bytes, target, &self.window),
            (false, _) => {
                target[..bytes.len()].copy_from_slice(bytes);
                Ok(bytes.len())
            }
        };
        let written = written.map_err(|error| malformed(error.into()))?;
        if frame.linked {
            if self.window.len() > 2 * WINDOW_BYTES {
                self.window.drain(..self.window.len() - WINDOW_BYTES);
            }
            self.window
                .extend_from_slice(&target[written.saturating_sub(WINDOW_BYTES)..written]);
        }
        self.frame = Some(frame);
        Ok(Some(written))
    }

    fn begin_frame(&mut self, input: &mut &[u8]) -> Result<Descriptor, ScanError> {
        const MAGIC_BYTES: usize = 4;
        let start = *input;
        let frame = read_descriptor(input).map_err(malformed)?;
        let last = start.len() - input.len() - 1;
        let checksum = xxhash32(&start[MAGIC_BYTES..last]).to_le_bytes()[1];
        self.require(|| start[last] == checksum, "lz4: wrong descriptor checksum")?;
        self.require(|| !frame.linked, "lz4: the blocks are not independent")?;
        self.window.clear();
        Ok(frame)
    }

    /// Applies a rule of strict framing.
    fn require(&self, rule: impl FnOnce() -> bool, problem: &'static str) -> Result<(), ScanError> {
        match !self.is_strict || rule() {
            true => Ok(()),
            false => Err(ScanError::Framing(problem)),
        }
    }
}

fn malformed(error: Lz4FrameError) -> ScanError {
    CompressionError::from(error).into()
}

/// XXH32 with seed 0.
fn xxhash32(bytes: &[u8]) -> u32 {
    const P1: u32 = 0x9E37_79B1;
    const P2: u32 = 0x85EB_CA77;
    const P3: u32 = 0xC2B2_AE3D;
    const P4: u32 = 0x27D4_EB2F;
    const P5: u32 = 0x1656_67B1;
    let round = |hash: u32, input: u32, [before, rotation, after]: [u32; 3]| {
        let sum = hash.wrapping_add(input.wrapping_mul(before));
        sum.rotate_left(rotation).wrapping_mul(after)
    };
    let (words, last_bytes) = bytes.as_chunks::<4>();
    let (stripes, last_words) = words.as_chunks::<4>();
    let mut lanes = [P1.wrapping_add(P2), P2, 0, P1.wrapping_neg()];
    for stripe in stripes {
        for (lane, word) in lanes.iter_mut().zip(stripe) {
            *lane = round(*lane, u32::from_le_bytes(*word), [P2, 13, P1]);
        }
    }
    let lanes = lanes.into_iter().zip([1, 7, 12, 18]);
    let mut hash = match stripes {
        [] => P5,
        _ => lanes.fold(0, |sum, (lane, by)| lane.rotate_left(by).wrapping_add(sum)),
    };
    hash = hash.wrapping_add(bytes.len() as u32);
    for word in last_words {
        hash = round(hash, u32::from_le_bytes(*word), [P3, 17, P4]);
    }
    for byte in last_bytes {
        hash = round(hash, u32::from(*byte), [P5, 11, P1]);
    }
    hash = (hash ^ (hash >> 15)).wrapping_mul(P2);
    hash = (hash ^ (hash >> 13)).wrapping_mul(P3);
    hash ^ (hash >> 16)
}
