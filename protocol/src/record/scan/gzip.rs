//! Reads gzip members (RFC 1952) in steps.
//!
//! `flate2`'s own reader allocates its state for each input, and does not return while its input
//! produces nothing.

use flate2::{Crc, Decompress, FlushDecompress, Status};

use super::ScanError;
use crate::record::CompressionError;

/// The most input of one step. Empty blocks are slow: each builds its Huffman tables.
const INPUT_BYTES: usize = 32 << 10;
/// The longest file name or comment that `flate2` reads.
const MAX_TEXT_BYTES: usize = 65_535;
const TRUNCATED: &str = "gzip: the bytes end within the member";

pub(super) struct GzipReader<'a> {
    inflate: &'a mut Decompress,
    /// The checksum of the current member's output; `None` between members.
    member: Option<Crc>,
}

impl<'a> GzipReader<'a> {
    pub(super) fn new(inflate: &'a mut Decompress) -> Self {
        Self {
            inflate,
            member: None,
        }
    }

    /// Returns the bytes written, or `None` after the last member.
    pub(super) fn read(
        &mut self,
        input: &mut &[u8],
        output: &mut [u8],
    ) -> Result<Option<usize>, ScanError> {
        let inflate = &mut *self.inflate;
        let crc = match &mut self.member {
            Some(crc) => crc,
            None if input.is_empty() => return Ok(None),
            None => {
                skip_header(input).ok_or(ScanError::Framing("gzip: invalid header"))?;
                inflate.reset(false);
                self.member.insert(Crc::new())
            }
        };
        let before = (inflate.total_in(), inflate.total_out());
        let some = &input[..input.len().min(INPUT_BYTES)];
        let status = inflate.decompress(some, output, FlushDecompress::None);
        let status = status.map_err(|error| CompressionError::Gzip(error.into()))?;
        let read = (inflate.total_in() - before.0) as usize;
        let written = (inflate.total_out() - before.1) as usize;
        *input = &input[read..];
        crc.update(&output[..written]);
        if status == Status::StreamEnd {
            let trailer = input.split_off(..8).ok_or(ScanError::Framing(TRUNCATED))?;
            if trailer
                != [crc.sum(), crc.amount()]
                    .map(u32::to_le_bytes)
                    .as_flattened()
            {
                return Err(ScanError::Framing("gzip: wrong checksum or length"));
            }
            self.member = None;
        } else if read + written == 0 {
            return Err(ScanError::Framing(TRUNCATED));
        }
        Ok(Some(written))
    }
}

fn skip_header(input: &mut &[u8]) -> Option<()> {
    const HEADER_CRC: u8 = 1 << 1;
    const EXTRA: u8 = 1 << 2;
    const NAME: u8 = 1 << 3;
    const COMMENT: u8 = 1 << 4;
    const FIRST_RESERVED: u8 = 1 << 5;
    let start = *input;
    let &[0x1f, 0x8b, 8, flags @ ..FIRST_RESERVED, ..] = input.split_off(..10)? else {
        return None;
    };
    if flags & EXTRA != 0 {
        let length = u16::from_le_bytes(*input.split_off(..2)?.first_chunk()?);
        input.split_off(..usize::from(length))?;
    }
    for text in [NAME, COMMENT] {
        if flags & text != 0 {
            let end = input
                .iter()
                .take(MAX_TEXT_BYTES + 1)
                .position(|byte| *byte == 0)?;
            *input = &input[end + 1..];
        }
    }
    if flags & HEADER_CRC != 0 {
        let mut crc = Crc::new();
        crc.update(&start[..start.len() - input.len()]);
        *input = input.strip_prefix(&crc.sum().to_le_bytes()[..2])?;
    }
    Some(())
}
