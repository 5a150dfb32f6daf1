//! The progress bar of `corelog log verify`.

use std::cell::Cell;

use indicatif::{ProgressBar, ProgressStyle};

/// Each update of the bar reads the clock, which would slow the check of small batches.
const UPDATE_BYTES: u64 = 1 << 20;

pub(super) struct Progress {
    bar: ProgressBar,
    done: Cell<u64>,
}

impl Progress {
    /// Nothing is shown where stderr is no terminal.
    pub(super) fn new(bytes: u64) -> Progress {
        let style = ProgressStyle::with_template(
            "{wide_bar} {bytes}/{total_bytes} {binary_bytes_per_sec} {eta}",
        )
        .unwrap_or_else(|_| ProgressStyle::default_bar());
        Progress {
            bar: ProgressBar::new(bytes).with_style(style),
            done: Cell::new(0),
        }
    }

    pub(super) fn add(&self, bytes: u64) {
        let before = self.done.replace(self.done.get() + bytes);
        if before / UPDATE_BYTES < self.done.get() / UPDATE_BYTES {
            self.bar.set_position(self.done.get());
        }
    }

    pub(super) fn finish(&self) {
        self.bar.finish_and_clear();
    }
}
