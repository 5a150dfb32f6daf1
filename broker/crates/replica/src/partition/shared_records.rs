//! Fetched batches in a form that can cross to another shard.

use bytes::Bytes;
use corelog_log::LogSlice;

use super::request::FetchedData;

/// Whole batches, which any thread may hold.
#[derive(Debug)]
#[non_exhaustive]
pub enum SharedRecords {
    Copy(Bytes),
    /// They keep at most twice their size in memory.
    Slices(Box<[Bytes]>),
}

impl SharedRecords {
    /// Shares what was read from segments. Returns `None` if some of `data` is a tail's, whose
    /// buffers never leave their shard.
    #[inline]
    pub fn of_segments(data: &FetchedData) -> Option<Self> {
        match data {
            // A read that reaches the tail ends there.
            FetchedData::Local(read) if matches!(read.slices.last(), Some(LogSlice::Disk(_))) => {
                Some(Self::share(&read.slices))
            }
            _ => None,
        }
    }

    fn share(slices: &[LogSlice]) -> Self {
        let shared = slices.iter().map(|slice| match slice {
            LogSlice::Disk(buffer) if 2 * buffer.len() >= buffer.held_bytes() => buffer.to_shared(),
            _ => Bytes::copy_from_slice(slice),
        });
        Self::Slices(shared.collect())
    }

    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Self::Copy(bytes) => bytes.len(),
            Self::Slices(slices) => slices.iter().map(Bytes::len).sum(),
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
            Self::Slices(slices) => slices,
        }
    }
}

impl Default for SharedRecords {
    fn default() -> Self {
        Self::Copy(Bytes::new())
    }
}
