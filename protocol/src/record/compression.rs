//! Compression codecs, with Kafka's framing.
//!
//! Decompression is bounded by the caller's limit, and allocates as output is produced, never from
//! a size claimed by the input. A growing buffer may take up to twice the output's size.
//!
//! A codec's state is far larger than a small batch, so each thread keeps it for the next batch.

use std::cell::RefCell;
use std::io::{Read, Write};
use std::mem::take;

use bytes::buf::{Reader, Writer};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::bufread::{GzDecoder, MultiGzDecoder};
use flate2::write::DeflateEncoder;
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use zstd::zstd_safe::{self, CCtx, DCtx};

use super::lz4_frame::{self, Lz4FrameError, Outcome};
use crate::Compression;

/// The start of snappy-java's stream framing: magic, version 1, compatible version 1.
pub(super) const XERIAL_HEADER: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
/// Only the magic is checked on reading: snappy-java's versions have all been compatible.
pub(super) const XERIAL_MAGIC_BYTES: usize = 8;
/// snappy-java's default block, which Kafka uses.
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;
/// Snappy expands 3 bytes to at most 64, so a higher claimed ratio is invalid.
const SNAPPY_MAX_EXPANSION: usize = 22;
/// Kafka's default level (`compression.zstd.level`).
const ZSTD_LEVEL: i32 = 3;
/// Gzip's levels; any other number stands for its default, as Kafka's -1 does.
const GZIP_LEVELS: std::ops::RangeInclusive<i32> = 0..=9;
/// A gzip member's start (RFC 1952): deflate, without flags, a time or an operating system.
const GZIP_HEADER: [u8; 10] = [0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 0xFF];
/// Up to this size, an input does not pay for a state of its own.
const SMALL_INPUT_BYTES: usize = 16 * 1024;
/// The initial size of zstd's output buffer, which then doubles. A tiny input gets less.
const ZSTD_FIRST_BYTES: usize = 64 * 1024;
/// `ZSTD_error_dstSize_tooSmall`, one of the codes that zstd_errors.h declares stable. Codes are
/// returned negated.
const ZSTD_OUTPUT_TOO_SMALL: usize = 70_usize.wrapping_neg();

const IN_MEMORY: &str = "writing to memory does not fail";

thread_local! {
    static STATE: RefCell<CodecState> = RefCell::default();
}

/// Each part is allocated at its first use. Together they stay near 1 MiB.
#[derive(Default)]
struct CodecState {
    gzip_encoder: Option<(flate2::Compression, DeflateEncoder<Writer<BytesMut>>)>,
    gzip_decoder: Option<Box<GzDecoder<Reader<Bytes>>>>,
    snappy_encoder: Option<Box<snap::raw::Encoder>>,
    lz4_encoder: Option<FrameEncoder<Writer<BytesMut>>>,
    /// Only for small inputs at the default level, because it grows with both.
    zstd_encoder: Option<CCtx<'static>>,
    zstd_decoder: Option<DCtx<'static>>,
}

/// Why compressed records cannot be decompressed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CompressionError {
    /// The output would be larger than the caller allows.
    #[error("decompressed records exceed the limit of {limit} bytes")]
    TooLarge {
        /// The caller's limit.
        limit: usize,
    },
    /// Not gzip, or corrupt.
    #[error("gzip: {0}")]
    Gzip(#[source] std::io::Error),
    /// Not snappy, or corrupt.
    #[error("snappy: {0}")]
    Snappy(#[from] snap::Error),
    /// The framing around snappy's blocks is corrupt.
    #[error("snappy: block of {length} bytes where {available} are left")]
    SnappyBlock {
        /// Bytes of the block, as its framing says.
        length: i32,
        /// The bytes available.
        available: usize,
    },
    /// Snappy claims an output that its input cannot give.
    #[error("snappy: {claimed} bytes cannot come from {input} compressed bytes")]
    SnappyClaim {
        /// Bytes of output claimed.
        claimed: usize,
        /// Bytes of input.
        input: usize,
    },
    /// Not LZ4, or corrupt.
    #[error("lz4: {0}")]
    Lz4(#[from] Lz4FrameError),
    /// Not zstd, or corrupt.
    #[error("zstd: {reason}")]
    Zstd {
        /// What zstd says.
        reason: &'static str,
    },
}

/// Decompresses `input` into `out`, whose contents it replaces.
///
/// # Errors
/// [`CompressionError::TooLarge`] when more than `limit` bytes would be produced, or what is wrong
/// with the input. `out` then holds nothing of use.
pub fn decompress(
    codec: Compression,
    input: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), CompressionError> {
    out.clear();
    match codec {
        Compression::None => {
            if input.len() > limit {
                return Err(CompressionError::TooLarge { limit });
            }
            out.extend_from_slice(input);
            Ok(())
        }
        Compression::Gzip => decompress_gzip(input, limit, out),
        Compression::Snappy => decompress_snappy(input, limit, out),
        Compression::Lz4 => match lz4_frame::decompress(input, limit, out)? {
            Outcome::Complete => Ok(()),
            Outcome::LimitExceeded => Err(CompressionError::TooLarge { limit }),
        },
        Compression::Zstd => STATE.with_borrow_mut(|state| {
            let context = state.zstd_decoder.get_or_insert_with(DCtx::create);
            decompress_zstd(context, input, limit, out)
        }),
    }
}

fn decompress_gzip(input: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<(), CompressionError> {
    // Read one extra byte to detect output beyond the limit.
    let most = (limit as u64).saturating_add(1);
    let read = match input.len() <= SMALL_INPUT_BYTES {
        true => STATE.with_borrow_mut(|state| state.read_gzip_members(input, most, out)),
        false => MultiGzDecoder::new(input).take(most).read_to_end(out),
    };
    read.map_err(CompressionError::Gzip)?;
    if out.len() > limit {
        return Err(CompressionError::TooLarge { limit });
    }
    Ok(())
}

/// Reads both snappy-java's framing and a bare block, as Kafka's consumers do.
fn decompress_snappy(
    input: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), CompressionError> {
    if !input.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]) {
        return decompress_snappy_block(input, limit, out);
    }
    let mut rest = input.get(XERIAL_HEADER.len()..).unwrap_or_default();
    while !rest.is_empty() {
        decompress_snappy_block(take_xerial_block(&mut rest)?, limit, out)?;
    }
    Ok(())
}

pub(super) fn take_xerial_block<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], CompressionError> {
    let available = rest.len().saturating_sub(4);
    let Some(length) = rest.split_off(..4) else {
        return Err(CompressionError::SnappyBlock {
            length: 4,
            available: rest.len(),
        });
    };
    let length = i32::from_be_bytes(length.try_into().expect("four bytes were taken"));
    let block = usize::try_from(length)
        .ok()
        .and_then(|n| rest.split_off(..n));
    block.ok_or(CompressionError::SnappyBlock { length, available })
}

/// The size of a block's output, if that is possible, and within `limit` after `produced` bytes.
pub(super) fn snappy_output_bytes(
    block: &[u8],
    produced: usize,
    limit: usize,
) -> Result<usize, CompressionError> {
    let claimed = snap::raw::decompress_len(block)?;
    if claimed > limit - produced {
        return Err(CompressionError::TooLarge { limit });
    }
    if claimed > block.len().saturating_mul(SNAPPY_MAX_EXPANSION) {
        return Err(CompressionError::SnappyClaim {
            claimed,
            input: block.len(),
        });
    }
    Ok(claimed)
}

fn decompress_snappy_block(
    block: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), CompressionError> {
    let start = out.len();
    out.resize(start + snappy_output_bytes(block, start, limit)?, 0);
    snap::raw::Decoder::new().decompress(block, &mut out[start..])?;
    Ok(())
}

/// Decompresses in one call into a buffer that doubles until the output fits: unlike streaming,
/// this takes no window of the size that the frame's header claims (128 MiB at level 22).
fn decompress_zstd(
    context: &mut DCtx<'_>,
    input: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), CompressionError> {
    let mut frames = input;
    while !frames.is_empty() {
        check_zstd_magic(frames)?;
        let bytes = zstd_safe::find_frame_compressed_size(frames).map_err(zstd_error)?;
        frames = frames.get(bytes..).unwrap_or_default();
    }
    let mut capacity = ZSTD_FIRST_BYTES
        .min(input.len().max(1).saturating_mul(16))
        .max(input.len().saturating_mul(4))
        .min(limit);
    loop {
        out.clear();
        out.reserve_exact(capacity);
        // zstd may use all of the capacity, which the allocator may have rounded up.
        match context.decompress(out, input) {
            Ok(_) if out.len() > limit => return Err(CompressionError::TooLarge { limit }),
            Ok(_) => return Ok(()),
            Err(ZSTD_OUTPUT_TOO_SMALL) if capacity < limit => {
                capacity = capacity.saturating_mul(2).min(limit);
            }
            Err(ZSTD_OUTPUT_TOO_SMALL) => return Err(CompressionError::TooLarge { limit }),
            Err(code) => return Err(zstd_error(code)),
        }
    }
}

/// Accepts only the two kinds of frame in RFC 8878: compressed and skippable.
///
/// Any crate in a build can turn on zstd's legacy decoders, as librdkafka does. They ignore the
/// limit on windows, and a consumer without them could not read what they accept.
pub(super) fn check_zstd_magic(frame: &[u8]) -> Result<(), CompressionError> {
    match frame.first_chunk().copied().map(u32::from_le_bytes) {
        // zstd itself reports a frame that ends within its magic number.
        Some(0xFD2F_B528 | 0x184D_2A50..=0x184D_2A5F) | None => Ok(()),
        Some(_) => Err(CompressionError::Zstd {
            reason: "not a frame of zstd 0.8 or later",
        }),
    }
}

fn zstd_error(code: usize) -> CompressionError {
    CompressionError::Zstd {
        reason: zstd_safe::get_error_name(code),
    }
}

/// Compresses batches with one codec.
pub(super) struct Compressor {
    codec: Compression,
    /// The level for gzip and zstd. Other codecs ignore it.
    level: Option<i32>,
    /// For the inputs that the thread's context does not serve.
    zstd: Option<CCtx<'static>>,
}

impl Compressor {
    pub(super) fn new(codec: Compression) -> Self {
        Self::with_level(codec, None)
    }

    /// `level` uses the codec's own scale.
    pub(super) fn with_level(codec: Compression, level: Option<i32>) -> Self {
        Self {
            codec,
            level,
            zstd: None,
        }
    }

    pub(super) fn codec(&self) -> Compression {
        self.codec
    }

    /// Appends `input`, compressed, to `out`.
    pub(super) fn compress(&mut self, input: &[u8], out: &mut BytesMut) {
        STATE.with_borrow_mut(|state| match self.codec {
            Compression::None => out.extend_from_slice(input),
            Compression::Gzip => state.compress_gzip(self.level, input, out),
            Compression::Snappy => state.compress_snappy(input, out),
            Compression::Lz4 => state.compress_lz4(input, out),
            Compression::Zstd => {
                let level = self.level.unwrap_or(ZSTD_LEVEL);
                let context = match level == ZSTD_LEVEL && input.len() <= SMALL_INPUT_BYTES {
                    true => &mut state.zstd_encoder,
                    false => &mut self.zstd,
                };
                compress_zstd(context.get_or_insert_with(CCtx::create), level, input, out);
            }
        });
    }
}

impl CodecState {
    /// Like `MultiGzDecoder`, which cannot be reset. A decoder that outlives `input` needs a copy.
    fn read_gzip_members(
        &mut self,
        input: &[u8],
        most: u64,
        out: &mut Vec<u8>,
    ) -> std::io::Result<usize> {
        let new = || Box::new(GzDecoder::new(Bytes::new().reader()));
        let decoder = self.gzip_decoder.get_or_insert_with(new);
        let mut rest = Bytes::copy_from_slice(input);
        loop {
            decoder.reset(rest.reader());
            let read = decoder.take(most - out.len() as u64).read_to_end(out);
            rest = take(decoder.get_mut().get_mut());
            if read.is_err() || rest.is_empty() || out.len() as u64 == most {
                return read;
            }
        }
    }

    fn compress_gzip(&mut self, level: Option<i32>, input: &[u8], out: &mut BytesMut) {
        let level = level.filter(|level| GZIP_LEVELS.contains(level));
        let level = level.map_or(flate2::Compression::default(), |level| {
            flate2::Compression::new(level.unsigned_abs())
        });
        self.gzip_encoder.take_if(|it| it.0 != level);
        let new = || (level, DeflateEncoder::new(BytesMut::new().writer(), level));
        let (_, encoder) = self.gzip_encoder.get_or_insert_with(new);
        out.extend_from_slice(&GZIP_HEADER);
        *encoder.get_mut() = take(out).writer();
        encoder.write_all(input).expect(IN_MEMORY);
        let written = encoder.reset(BytesMut::new().writer());
        *out = written.expect(IN_MEMORY).into_inner();
        let mut checksum = flate2::Crc::new();
        checksum.update(input);
        out.put_u32_le(checksum.sum());
        out.put_u32_le(checksum.amount());
    }

    fn compress_lz4(&mut self, input: &[u8], out: &mut BytesMut) {
        // Only a new encoder writes a frame for an empty input.
        self.lz4_encoder.take_if(|_| input.is_empty());
        let encoder = self.lz4_encoder.get_or_insert_with(|| {
            let info = FrameInfo::new()
                .block_size(BlockSize::Max64KB)
                .block_mode(BlockMode::Independent);
            FrameEncoder::with_frame_info(info, BytesMut::new().writer())
        });
        *encoder.get_mut() = take(out).writer();
        encoder.write_all(input).expect(IN_MEMORY);
        encoder.try_finish().expect(IN_MEMORY);
        *out = take(encoder.get_mut().get_mut());
    }

    fn compress_snappy(&mut self, input: &[u8], out: &mut BytesMut) {
        let new = || Box::new(snap::raw::Encoder::new());
        let encoder = self.snappy_encoder.get_or_insert_with(new);
        out.extend_from_slice(&XERIAL_HEADER);
        for block in input.chunks(XERIAL_BLOCK_BYTES) {
            let length_at = out.len();
            let start = length_at + 4;
            out.resize(start + snap::raw::max_compress_len(block.len()), 0);
            let written = encoder
                .compress(block, &mut out[start..])
                .expect("the output has the size that snappy asks for");
            out.truncate(start + written);
            let length = i32::try_from(written).expect("a block of 32 KiB stays small");
            out[length_at..start].copy_from_slice(&length.to_be_bytes());
        }
    }
}

fn compress_zstd(context: &mut CCtx<'_>, level: i32, input: &[u8], out: &mut BytesMut) {
    let start = out.len();
    out.resize(start + zstd_safe::compress_bound(input.len()), 0);
    let written = context
        .compress(&mut out[start..], input, level)
        .map_err(zstd_safe::get_error_name)
        .expect("the output has the size that zstd asks for");
    out.truncate(start + written);
}
