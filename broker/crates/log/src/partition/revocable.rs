//! The input of an append, which the caller may take back while the append waits.
//!
//! An append cannot be cancelled during disk I/O. But a produce that has timed out no longer counts
//! in the request budget, so its bytes must be freed even if the disk hangs.

use std::cell::RefCell;

use bytes::Bytes;

use crate::AppendError;

/// Batches that an append borrows only between its waits.
#[derive(Debug, Default)]
pub struct RevocableBatches(RefCell<Option<Bytes>>);

impl RevocableBatches {
    /// Replaces the batches.
    #[inline]
    pub fn set(&self, batches: Bytes) {
        self.0.replace(Some(batches));
    }

    /// Frees the batches. The append fails with [`AppendError::Revoked`] when its wait ends.
    pub fn revoke(&self) {
        self.0.take();
    }
}

/// The batches that an append has yet to copy.
#[derive(Clone, Copy)]
pub(super) enum AppendInput<'a> {
    Borrowed(&'a [u8]),
    /// From this byte on.
    Revocable(&'a RevocableBatches, usize),
}

impl AppendInput<'_> {
    #[inline]
    pub(super) fn read<T>(
        self,
        read: impl FnOnce(&[u8]) -> Result<T, AppendError>,
    ) -> Result<T, AppendError> {
        let borrowed;
        read(match self {
            Self::Borrowed(batches) => batches,
            Self::Revocable(batches, from) => {
                borrowed = batches.0.borrow();
                match &*borrowed {
                    Some(batches) => &batches[from..],
                    None => return Err(AppendError::Revoked),
                }
            }
        })
    }

    #[inline]
    pub(super) fn len(self) -> Result<usize, AppendError> {
        self.read(|batches| Ok(batches.len()))
    }

    #[inline]
    pub(super) fn skip(self, bytes: usize) -> Self {
        match self {
            Self::Borrowed(batches) => Self::Borrowed(&batches[bytes..]),
            Self::Revocable(batches, from) => Self::Revocable(batches, from + bytes),
        }
    }
}
