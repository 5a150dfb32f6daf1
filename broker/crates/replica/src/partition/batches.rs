//! The payload of a produce, on the shard that received it.

use std::ops::Deref;

use bytes::Bytes;
use corelog_log::AppendReservation;

/// Whole record batches, as they arrived.
#[derive(Debug)]
pub enum Batches {
    /// In the request frame's buffer.
    Received(Bytes),
    /// In an append reservation of the partition's log.
    Reserved(AppendReservation),
}

impl Batches {
    /// Converts to bytes that can be sent to another thread. An append reservation is copied.
    pub fn into_bytes(self) -> Bytes {
        match self {
            Self::Received(bytes) => bytes,
            Self::Reserved(reservation) => Bytes::copy_from_slice(&reservation),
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
            Self::Reserved(reservation) => reservation,
        }
    }
}
