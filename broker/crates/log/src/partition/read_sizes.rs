//! Chooses the sizes of disk reads.

use std::cell::Cell;

use corelog_runtime::BLOCK;

/// The maximum size of one read-ahead I/O.
const LARGEST_STEP: usize = 512 << 10;

/// Fits a log's disk reads to the size of its batches.
#[derive(Default)]
pub(crate) struct ReadSizes {
    /// The size of the last batch appended or read, as an estimate for its neighbours.
    batch_bytes: Cell<usize>,
}

impl ReadSizes {
    #[inline]
    pub(crate) fn note_batch(&self, bytes: usize) {
        self.batch_bytes.set(bytes);
    }

    /// The read size: at least `window`, and likely to hold a whole batch, since a smaller read is
    /// wasted.
    #[inline]
    pub(crate) fn window(&self, window: usize) -> usize {
        let batch = self.batch_bytes.get();
        window.max(batch + batch / 16 + BLOCK)
    }

    /// Estimates the memory that a read of `window` pins. It may span two buffers.
    pub(crate) fn held_by(&self, window: usize) -> usize {
        let window = self.window(window);
        window + read_ahead_step(window)
    }
}

/// Bytes of one read ahead, for a reader that takes `window` at a time.
pub(crate) fn read_ahead_step(window: usize) -> usize {
    window.min(LARGEST_STEP)
}
