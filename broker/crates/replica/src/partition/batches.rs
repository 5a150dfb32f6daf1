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

/// Batches that are copied or shared only if their append has to wait.
#[derive(Debug)]
pub enum BatchesRef<'a> {
    /// A part of a request, and that request if it can be shared.
    InRequest(&'a [u8], Option<&'a Bytes>),
    Owned(Batches),
}

impl BatchesRef<'_> {
    pub fn into_owned(self) -> Batches {
        match self {
            Self::InRequest(bytes, Some(request)) => request.slice_ref(bytes).into(),
            Self::InRequest(bytes, None) => Bytes::copy_from_slice(bytes).into(),
            Self::Owned(batches) => batches,
        }
    }
}

impl From<Bytes> for BatchesRef<'_> {
    fn from(bytes: Bytes) -> Self {
        Self::Owned(bytes.into())
    }
}

impl Deref for BatchesRef<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::InRequest(bytes, _) => bytes,
            Self::Owned(batches) => batches,
        }
    }
}
