//! The bytes of a produce on the core that received them.

use std::ops::Deref;

use bytes::Bytes;
use corelog_log::Berth;

/// Whole record batches, as they arrived.
#[derive(Debug)]
pub enum Batches {
    /// In the buffer of their frame.
    Received(Bytes),
    /// In memory that their partition's log gave for them.
    Berthed(Berth),
}

impl Batches {
    /// For another thread, to which no berth can go.
    pub fn into_bytes(self) -> Bytes {
        match self {
            Self::Received(bytes) => bytes,
            Self::Berthed(berth) => Bytes::copy_from_slice(&berth),
        }
    }
}

impl From<Bytes> for Batches {
    fn from(bytes: Bytes) -> Self {
        Self::Received(bytes)
    }
}

impl Deref for Batches {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Received(bytes) => bytes,
            Self::Berthed(berth) => berth,
        }
    }
}
