//! Fetched batches in a form that can cross to another shard.

use bytes::Bytes;
use corelog_log::{LogSlice, ReadBatches};

use super::request::FetchedData;

/// Whole batches, which any thread may hold.
#[derive(Debug)]
#[non_exhaustive]
pub enum SharedRecords {
    Copy(Bytes),
    Slices {
        slices: Box<[Bytes]>,
        held_bytes: usize,
    },
}

impl SharedRecords {
    /// Shares what was read from segments. Returns `None` if some of `data` is a tail's, whose
    /// buffers never leave their shard.
    #[inline]
    pub fn of_segments(data: &FetchedData) -> Option<Self> {
        match data {
            // A read that reaches the tail ends there.
            FetchedData::Local(read) if matches!(read.slices.last(), Some(LogSlice::Disk(_))) => {
                Some(Self::share(read))
            }
            _ => None,
        }
    }

    fn share(read: &ReadBatches) -> Self {
        let (is_dense, mut held_bytes) = (read.held_bytes() <= 2 * read.bytes, 0);
        let shared = read.slices.iter().map(|slice| match slice {
            LogSlice::Disk(buffer) if is_dense || buffer.held_bytes() <= 2 * buffer.len() => {
                held_bytes += buffer.held_bytes();
                buffer.to_shared()
            }
            _ => {
                held_bytes += slice.len();
                Bytes::copy_from_slice(slice)
            }
        });
        let slices = shared.collect();
        Self::Slices { slices, held_bytes }
    }

    /// The memory that they keep alive, which is at most twice their size.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        match self {
            Self::Copy(bytes) => bytes.len(),
            Self::Slices { held_bytes, .. } => *held_bytes,
        }
    }

    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Self::Copy(bytes) => bytes.len(),
            Self::Slices { slices, .. } => slices.iter().map(Bytes::len).sum(),
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.slices().is_empty()
    }

    /// The bytes in order. No slice is empty.
    #[inline]
    pub fn slices(&self) -> &[Bytes] {
        match self {
            Self::Copy(bytes) if bytes.is_empty() => &[],
            Self::Copy(bytes) => std::slice::from_ref(bytes),
            Self::Slices { slices, .. } => slices,
        }
    }
}

impl Default for SharedRecords {
    fn default() -> Self {
        Self::Copy(Bytes::new())
    }
}
