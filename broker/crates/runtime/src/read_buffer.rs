//! The reference-counted result of a file read.

use std::ops::{Deref, Range};
use std::rc::Rc;

use super::buffer::Charge;
use super::engine::ReadBytes;

/// Immutable bytes that are cheap to clone and slice. Any slice keeps the whole buffer and its
/// charge alive.
#[derive(Clone)]
pub struct ReadBuffer {
    bytes: Bytes,
    part: Range<usize>,
    charge: Option<Rc<Charge>>,
}

#[derive(Clone)]
enum Bytes {
    Direct(ReadBytes),
    Shared(Rc<Vec<u8>>),
}

impl ReadBuffer {
    #[doc(hidden)]
    pub fn from_bytes(bytes: Rc<Vec<u8>>) -> Self {
        Self {
            part: 0..bytes.len(),
            bytes: Bytes::Shared(bytes),
            charge: None,
        }
    }

    pub(super) fn from_direct(bytes: ReadBytes) -> Self {
        Self {
            part: 0..bytes.len(),
            bytes: Bytes::Direct(bytes),
            charge: None,
        }
    }

    /// Attaches a memory charge, which is released with the last slice.
    pub fn with_charge(mut self, charge: Option<Charge>) -> Self {
        self.charge = charge.map(Rc::new);
        self
    }

    /// The memory that this buffer keeps alive: its charge, or its length if that is larger.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        let charged = self.charge.as_ref().map_or(0, |charge| charge.bytes());
        charged.max(self.len())
    }

    /// Extends this slice by `next`, if that continues it in the same charged buffer.
    #[doc(hidden)]
    pub fn try_extend(&mut self, next: &Self) -> bool {
        let charges = self.charge.as_ref().zip(next.charge.as_ref());
        let continues = charges.is_some_and(|(one, other)| Rc::ptr_eq(one, other))
            && self.part.end == next.part.start;
        if continues {
            self.part.end = next.part.end;
        }
        continues
    }

    /// The same bytes for another thread, which must charge them by itself. They keep the whole
    /// buffer alive, or are a copy if the buffer cannot leave its thread.
    #[doc(hidden)]
    pub fn to_shared(&self) -> bytes::Bytes {
        #[cfg(not(feature = "glommio"))]
        if let Bytes::Direct(whole) = &self.bytes {
            return bytes::Bytes::from_owner(whole.clone()).slice(self.part.clone());
        }
        bytes::Bytes::copy_from_slice(self)
    }

    /// Returns a subslice. The range is relative to this buffer.
    #[inline]
    pub fn slice(&self, range: Range<usize>) -> Self {
        assert!(range.start <= range.end, "a range runs forward");
        assert!(range.end <= self.len(), "a part lies within the whole");
        Self {
            part: self.part.start + range.start..self.part.start + range.end,
            ..self.clone()
        }
    }
}

impl Deref for ReadBuffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.bytes {
            Bytes::Direct(bytes) => &bytes[self.part.clone()],
            Bytes::Shared(bytes) => &bytes[self.part.clone()],
        }
    }
}

impl AsRef<[u8]> for ReadBuffer {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl std::fmt::Debug for ReadBuffer {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "ReadBuffer({} bytes)", self.len())
    }
}
