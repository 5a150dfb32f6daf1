//! Splits a record of the usual shape into its fields: one that has a value, whose numbers take at
//! most three bytes, and whose lengths are right.
//! One bounds check covers all numbers before the key.
//!
//! This reports no errors. The caller reads any other record field by field, which finds the error
//! if there is one.

/// Length, attributes, the two deltas, the key's length and, without a key, the value's.
const HEAD_BYTES: usize = 16;
/// The zigzag encoding of -1.
const NULL: usize = 1;

pub(super) struct Fields<'a> {
    /// The timestamp delta before [`Fields::timestamp_delta`] has decoded it.
    pub(super) timestamp_zigzag: usize,
    /// Above `u32::MAX` if it is negative.
    pub(super) offset_delta: u64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: &'a [u8],
    /// The number of headers and the headers, unchecked. `None` if the number is 0 and nothing follows.
    pub(super) headers: Option<&'a [u8]>,
    /// The bytes after the record.
    pub(super) rest: &'a [u8],
}

impl<'a> Fields<'a> {
    /// Reads the record at the start of `bytes`.
    #[inline(always)]
    pub(super) fn split(bytes: &'a [u8]) -> Option<Self> {
        let head = bytes.first_chunk::<HEAD_BYTES>()?;
        let (length, at) = zigzag_at(head, 0)?;
        let (record, rest) = bytes.split_at_checked(at + non_negative(length))?;
        let (timestamp_zigzag, at) = zigzag_at(head, at + 1)?;
        let (offset, at) = zigzag_at(head, at)?;
        let (key, (length, at)) = match usize::from(head[at]) {
            NULL => (None, zigzag_at(head, at + 1)?),
            _ => {
                let (length, at) = zigzag_at(head, at)?;
                let (key, after) = record.get(at..)?.split_at_checked(non_negative(length))?;
                let (length, width) = zigzag_at(after.first_chunk::<3>()?, 0)?;
                (Some(key), (length, at + key.len() + width))
            }
        };
        let (value, headers) = record.get(at..)?.split_at_checked(non_negative(length))?;
        Some(Self {
            timestamp_zigzag,
            offset_delta: (offset as u64).rotate_right(1),
            key,
            value,
            headers: (headers != [0]).then_some(headers),
            rest,
        })
    }

    #[inline(always)]
    pub(super) fn timestamp_delta(&self) -> i64 {
        (self.timestamp_zigzag >> 1) as i64 ^ -((self.timestamp_zigzag & 1) as i64)
    }
}

/// A varint before its zigzag decoding, and the position after it.
#[inline(always)]
fn zigzag_at<const N: usize>(bytes: &[u8; N], at: usize) -> Option<(usize, usize)> {
    // Subtracting the continuation bits at the end takes fewer instructions than masking each.
    let first = usize::from(bytes[at]);
    if first < 0x80 {
        return Some((first, at + 1));
    }
    let second = usize::from(bytes[at + 1]);
    if second < 0x80 {
        return Some((first + (second << 7) - 0x80, at + 2));
    }
    let third = usize::from(bytes[at + 2]);
    (third < 0x80).then(|| (first + (second << 7) + (third << 14) - 0x4080, at + 3))
}

/// Decodes a length. A negative one becomes so large that the next bounds check rejects it.
#[inline(always)]
fn non_negative(zigzag: usize) -> usize {
    zigzag.rotate_right(1)
}
