//! Decompresses a batch piece by piece, into memory that is reused from one batch to the next.

use zstd::zstd_safe::{self, DCtx, DParameter, InBuffer, OutBuffer, ResetDirective};

use super::gzip::GzipReader;
use super::lz4::Lz4Reader;
use super::{STEP_BYTES, ScanError, ScanRules, zstd_frame};
use crate::Compression;
use crate::record::compression::{
    XERIAL_HEADER, XERIAL_MAGIC_BYTES, check_zstd_magic, snappy_output_bytes, take_xerial_block,
};
use crate::record::{BatchError, BatchView, CompressionError};

/// `ZSTD_error_frameParameter_windowTooLarge`, a stable code of zstd_errors.h, negated.
const ZSTD_WINDOW_TOO_LARGE: usize = 16_usize.wrapping_neg();

/// The codecs' state and output buffer. Each part is allocated at its first use.
#[derive(Default)]
pub struct DecoderMemory {
    buffer: Vec<u8>,
    inflate: Option<flate2::Decompress>,
    zstd: Option<DCtx<'static>>,
}

impl DecoderMemory {
    /// The size of the parts that grow with windows and blocks.
    pub fn bytes(&self) -> usize {
        self.buffer.capacity() + self.zstd.as_ref().map_or(0, DCtx::sizeof)
    }
}

pub(super) struct Decoder<'a> {
    codec: Codec<'a>,
    input: &'a [u8],
    buffer: &'a mut Vec<u8>,
    produced: usize,
    rules: ScanRules,
}

enum Codec<'a> {
    Gzip(GzipReader<'a>),
    Snappy {
        is_framed: bool,
    },
    Lz4(Lz4Reader),
    Zstd {
        context: &'a mut DCtx<'static>,
        is_in_frame: bool,
        /// The output that the current frame still owes, if it declares its size.
        bytes_left: Option<u64>,
    },
}

impl<'a> Decoder<'a> {
    pub(super) fn new(
        batch: &BatchView<'a>,
        rules: ScanRules,
        memory: &'a mut DecoderMemory,
    ) -> Result<Self, ScanError> {
        let mut input = batch.records_bytes();
        let codec = match batch.compression() {
            None | Some(Compression::None) => {
                let id = batch.attributes().codec_id();
                return Err(BatchError::UnknownCodec { id }.into());
            }
            Some(Compression::Gzip) => {
                let raw_deflate = || flate2::Decompress::new(false);
                Codec::Gzip(GzipReader::new(
                    memory.inflate.get_or_insert_with(raw_deflate),
                ))
            }
            Some(Compression::Snappy) => Codec::Snappy {
                is_framed: take_xerial_header(&mut input, rules.strict_framing)?,
            },
            Some(Compression::Lz4) => Codec::Lz4(Lz4Reader::new(rules.strict_framing)),
            Some(Compression::Zstd) => {
                let context = memory.zstd.get_or_insert_with(DCtx::create);
                let window = DParameter::WindowLogMax(rules.max_window_bytes.max(1 << 10).ilog2());
                context
                    .reset(ResetDirective::SessionOnly)
                    .and_then(|_| context.set_parameter(window))
                    .map_err(|code| zstd_error(code, &rules))?;
                Codec::Zstd {
                    context,
                    is_in_frame: false,
                    bytes_left: None,
                }
            }
        };
        Ok(Self {
            codec,
            input,
            buffer: &mut memory.buffer,
            produced: 0,
            rules,
        })
    }

    pub(super) fn input_left(&self) -> usize {
        self.input.len()
    }

    pub(super) fn buffer(&self) -> &[u8] {
        self.buffer
    }

    /// Decompresses the next piece to the start of the buffer. Returns its size, which may be zero,
    /// or `None` at the end.
    pub(super) fn fill(&mut self) -> Result<Option<usize>, ScanError> {
        let (input, buffer, rules) = (&mut self.input, &mut *self.buffer, &self.rules);
        let limit = rules.max_bytes;
        let filled = match &mut self.codec {
            Codec::Gzip(reader) => reader.read(input, output(buffer, STEP_BYTES))?,
            Codec::Lz4(reader) => reader.read(input, buffer)?,
            Codec::Snappy { .. }
            | Codec::Zstd {
                is_in_frame: false, ..
            } if input.is_empty() => None,
            Codec::Snappy { is_framed } => {
                let block = match is_framed {
                    true => take_xerial_block(input)?,
                    false => std::mem::take(input),
                };
                let bytes = snappy_output_bytes(block, self.produced, limit)?;
                if bytes > rules.max_window_bytes {
                    return Err(ScanError::WindowTooLarge {
                        limit: rules.max_window_bytes,
                    });
                }
                let written = snap::raw::Decoder::new().decompress(block, output(buffer, bytes));
                Some(written.map_err(CompressionError::from)?)
            }
            Codec::Zstd {
                context,
                is_in_frame,
                bytes_left,
            } => {
                if !*is_in_frame {
                    check_zstd_magic(input)?;
                    *bytes_left = zstd_frame::check_blocks(input)?;
                }
                let mut from = InBuffer::around(&input[..input.len().min(STEP_BYTES)]);
                let mut to = OutBuffer::around(output(buffer, STEP_BYTES));
                let wanted = context.decompress_stream(&mut to, &mut from);
                *is_in_frame = wanted.map_err(|code| zstd_error(code, rules))? > 0;
                if *is_in_frame && from.pos() + to.pos() == 0 {
                    return Err(ScanError::Framing(
                        "zstd: the compressed bytes end within the frame",
                    ));
                }
                *bytes_left = bytes_left.map(|it| it.wrapping_sub(to.pos() as u64));
                if !*is_in_frame && bytes_left.is_some_and(|it| it != 0) {
                    return Err(ScanError::Framing(
                        "zstd: a frame has not the size that it declares",
                    ));
                }
                *input = &input[from.pos()..];
                Some(to.pos())
            }
        };
        self.produced += filled.unwrap_or(0);
        match self.produced <= limit {
            true => Ok(filled),
            false => Err(CompressionError::TooLarge { limit }.into()),
        }
    }
}

/// The first `bytes` of the buffer, with any contents.
pub(super) fn output(buffer: &mut Vec<u8>, bytes: usize) -> &mut [u8] {
    if buffer.len() < bytes {
        *buffer = vec![0; bytes.next_multiple_of(STEP_BYTES)];
    }
    &mut buffer[..bytes]
}

/// Takes snappy-java's header. Returns false for a bare block, which has none.
fn take_xerial_header(input: &mut &[u8], is_strict: bool) -> Result<bool, ScanError> {
    let Some(rest) = input.strip_prefix(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]) else {
        return Ok(false);
    };
    let version = rest.first_chunk().copied().map_or(0, i32::from_be_bytes);
    if is_strict && version < 1 {
        return Err(ScanError::Framing(
            "snappy: the header's version is below 1",
        ));
    }
    *input = input.get(XERIAL_HEADER.len()..).unwrap_or_default();
    Ok(true)
}

fn zstd_error(code: usize, rules: &ScanRules) -> ScanError {
    let (limit, reason) = (rules.max_window_bytes, zstd_safe::get_error_name(code));
    match code {
        ZSTD_WINDOW_TOO_LARGE => ScanError::WindowTooLarge { limit },
        _ => CompressionError::Zstd { reason }.into(),
    }
}
