//! Validates a batch's records in steps, without holding them in memory. Internal to the broker.
//!
//! Compressed records pass through a small buffer. Keys, values and headers are skipped, so memory
//! depends on the codec's window or block, and not on the size of a record or batch.

mod decoder;
mod gzip;
mod lz4;
mod parser;
mod partial_record;
mod summary;
#[cfg(test)]
mod tests;
mod zstd_frame;

use std::ops::Range;

use super::{BatchError, BatchView, CompressionError, RecordError};
use crate::Timestamp;
use decoder::Decoder;
pub use decoder::DecoderMemory;
use parser::Parser;
pub use summary::{RecordsSummary, summarize};

/// The most decompressed bytes that one step parses. They stay in the CPU's cache.
const STEP_BYTES: usize = 128 << 10;
/// The cost of a step, and of a compressed byte, in decompressed bytes: input may have no output.
const STEP_COST: usize = 1024;
const INPUT_COST: usize = 4;

/// What a scan accepts.
#[derive(Clone, Copy, Debug)]
pub struct ScanRules {
    /// The limit on all decompressed records together.
    pub max_bytes: usize,
    /// The limit on one record of a compressed batch.
    pub max_record_bytes: usize,
    /// The limit on a zstd window or a snappy block.
    pub max_window_bytes: usize,
    /// Rejects framings that this crate reads, but Kafka's Java consumer does not.
    pub strict_framing: bool,
    pub utf8_header_keys: bool,
}

impl Default for ScanRules {
    fn default() -> Self {
        Self {
            max_bytes: i32::MAX as usize,
            max_record_bytes: usize::MAX,
            // The default limit of zstd, and so of Kafka.
            max_window_bytes: 128 << 20,
            strict_framing: false,
            utf8_header_keys: false,
        }
    }
}

/// A well-formed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScannedRecord {
    pub index: u32,
    pub offset_delta: i32,
    pub timestamp: Timestamp,
    pub has_key: bool,
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScanError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Compression(#[from] CompressionError),
    #[error("{0}")]
    Framing(&'static str),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("record {index} decompresses to {bytes} bytes")]
    RecordTooLarge { index: u32, bytes: usize },
    #[error("the compression codec's window or block exceeds {limit} bytes")]
    WindowTooLarge { limit: usize },
}

/// Scans all records of an uncompressed batch.
///
/// # Errors
/// The first malformed record, or trailing bytes.
#[inline]
pub fn scan_uncompressed(
    batch: &BatchView<'_>,
    utf8_header_keys: bool,
    mut visit: impl FnMut(ScannedRecord),
) -> Result<(), ScanError> {
    let mut parser = Parser::new(batch, usize::MAX, utf8_header_keys);
    parser.feed(batch.records_bytes(), &mut visit)?;
    parser.finish()
}

/// A scan of a compressed batch.
pub struct CompressedScan<'a> {
    decoder: Decoder<'a>,
    parser: Parser,
    /// The part of the decoder's buffer that the parser has not seen.
    unparsed: Range<usize>,
}

impl<'a> CompressedScan<'a> {
    /// # Errors
    /// The batch has no known codec, or its framing begins wrongly.
    pub fn new(
        batch: &BatchView<'a>,
        rules: ScanRules,
        memory: &'a mut DecoderMemory,
    ) -> Result<Self, ScanError> {
        Ok(Self {
            decoder: Decoder::new(batch, rules, memory)?,
            parser: Parser::new(batch, rules.max_record_bytes, rules.utf8_header_keys),
            unparsed: 0..0,
        })
    }

    /// Visits some more records. Returns the work done, in decompressed bytes, or `None` once the
    /// whole batch has proved valid.
    ///
    /// # Errors
    /// The batch is malformed or breaks a rule. This ends the scan.
    pub fn step(
        &mut self,
        mut visit: impl FnMut(ScannedRecord),
    ) -> Result<Option<usize>, ScanError> {
        let input = self.decoder.input_left();
        if self.unparsed.is_empty() {
            match self.decoder.fill()? {
                Some(bytes) => self.unparsed = 0..bytes,
                None => return self.parser.finish().map(|()| None),
            }
        }
        let bytes = self.unparsed.len().min(STEP_BYTES);
        let piece = &self.decoder.buffer()[self.unparsed.start..][..bytes];
        self.unparsed.start += bytes;
        self.parser.feed(piece, &mut visit)?;
        Ok(Some(
            STEP_COST + INPUT_COST * (input - self.decoder.input_left()) + bytes,
        ))
    }
}
