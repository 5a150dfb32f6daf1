//! Encodes a record of the usual shape: one that has a value and no headers, and whose numbers are
//! not negative and take at most three bytes. Each number costs one store.

use bytes::BytesMut;

/// Numbers below this take at most three bytes.
const LIMIT: usize = 1 << 20;
/// Holds the numbers before a key or value, and the excess of the last one's store.
const WINDOW_BYTES: usize = 20;
/// The attributes, and the number of headers.
const ZERO_BYTES: usize = 2;

pub(super) struct UsualRecord<'a> {
    length: Varint,
    body_bytes: usize,
    timestamp_delta: Varint,
    offset_delta: Varint,
    key: Option<&'a [u8]>,
    key_length: Varint,
    value: &'a [u8],
    value_length: Varint,
}

impl<'a> UsualRecord<'a> {
    #[inline(always)]
    pub(super) fn new(
        timestamp_delta: i64,
        offset_delta: i32,
        key: Option<&'a [u8]>,
        value: &'a [u8],
    ) -> Option<Self> {
        let timestamp_delta = Varint::of(usize::try_from(timestamp_delta).ok()?)?;
        let offset_delta = Varint::of(usize::try_from(offset_delta).ok()?)?;
        let (key_length, key_bytes) = match key {
            Some(key) => (Varint::of(key.len())?, key.len()),
            None => (Varint::NULL, 0),
        };
        let value_length = Varint::of(value.len())?;
        let numbers = [timestamp_delta, offset_delta, key_length, value_length];
        let numbers: usize = numbers.iter().map(|it| it.width).sum();
        let body_bytes = ZERO_BYTES + numbers + key_bytes + value.len();
        Some(Self {
            length: Varint::of(body_bytes)?,
            body_bytes,
            timestamp_delta,
            offset_delta,
            key,
            key_length,
            value,
            value_length,
        })
    }

    #[inline(always)]
    pub(super) fn size(&self) -> usize {
        self.length.width + self.body_bytes
    }

    /// The spare capacity with which [`UsualRecord::put`] does not allocate.
    #[inline(always)]
    pub(super) fn room(&self) -> usize {
        self.size() + WINDOW_BYTES
    }

    #[inline(always)]
    pub(super) fn put(&self, out: &mut BytesMut) {
        // The attributes are the zero that follows the length.
        let length = Varint {
            width: self.length.width + 1,
            ..self.length
        };
        let (timestamp, offset, key) = (self.timestamp_delta, self.offset_delta, self.key_length);
        match self.key {
            None => put_all(out, [length, timestamp, offset, key, self.value_length]),
            Some(bytes) => {
                put_all(out, [length, timestamp, offset, key]);
                out.extend_from_slice(bytes);
                put_all(out, [self.value_length]);
            }
        }
        out.extend_from_slice(self.value);
        out.extend_from_slice(&[0]);
    }
}

#[derive(Clone, Copy)]
struct Varint {
    /// Little-endian, and zero beyond `width`.
    bytes: u32,
    width: usize,
}

impl Varint {
    /// The encoding of -1.
    const NULL: Self = Self { bytes: 1, width: 1 };

    #[inline(always)]
    fn of(number: usize) -> Option<Self> {
        // Adding a number's high bits to it moves them up by one, past a continuation bit.
        let spread = |bits: usize, from: u32| bits + (bits >> from << from);
        let (bytes, width) = match number {
            ..0x40 => (2 * number, 1),
            0x40..0x2000 => (spread(2 * number, 7) + 0x80, 2),
            0x2000..LIMIT => (spread(spread(2 * number, 7), 15) + 0x8080, 3),
            _ => return None,
        };
        let bytes = bytes as u32;
        Some(Self { bytes, width })
    }
}

#[inline(always)]
fn put_all<const N: usize>(out: &mut BytesMut, numbers: [Varint; N]) {
    let start = out.len();
    out.extend_from_slice(&[0; WINDOW_BYTES]);
    let window: &mut [u8; WINDOW_BYTES] = out.last_chunk_mut().expect("it was just appended");
    let mut at = 0;
    for number in numbers {
        window[at..at + 4].copy_from_slice(&number.bytes.to_le_bytes());
        at += number.width;
    }
    out.truncate(start + at);
}
