//! Throttles appends while a checkpoint is running.
//!
//! Journal files are freed only when the checkpoint completes. Unthrottled appends would fill the
//! journal early and then stall, for a second or more with a thousand partitions. So a quarter of
//! the free space is available immediately, and the rest in proportion to the checkpoint's
//! progress.

use std::cell::Cell;

/// Tracks the progress of the running checkpoint, if any.
#[derive(Default)]
pub(super) struct AppendThrottle {
    checkpoint: Cell<Option<Progress>>,
}

#[derive(Clone, Copy)]
struct Progress {
    /// Free journal bytes when the checkpoint started.
    capacity: u64,
    steps: u64,
    done: u64,
}

impl AppendThrottle {
    /// Starts a checkpoint of `steps` steps.
    pub(super) fn begin(&self, capacity: u64, steps: usize) {
        self.checkpoint.set(Some(Progress {
            capacity,
            steps: steps as u64,
            done: 0,
        }));
    }

    /// Records `steps` more completed steps.
    pub(super) fn step(&self, steps: usize) {
        let progress = self.checkpoint.get().map(|progress| Progress {
            done: progress.done + steps as u64,
            ..progress
        });
        self.checkpoint.set(progress);
    }

    pub(super) fn end(&self) {
        self.checkpoint.set(None);
    }

    /// Journal bytes that appends must currently leave free.
    pub(super) fn reserve(&self) -> u64 {
        self.checkpoint.get().map_or(0, |progress| {
            let left = progress.steps.saturating_sub(progress.done);
            progress.capacity / 4 * 3 / progress.steps.max(1) * left
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_journal_may_be_filled_as_far_as_the_checkpoint_is() {
        let throttle = AppendThrottle::default();
        assert_eq!(throttle.reserve(), 0);
        throttle.begin(4000, 10);
        assert_eq!(throttle.reserve(), 3000);
        (0..5).for_each(|_| throttle.step(1));
        assert_eq!(throttle.reserve(), 1500);
        throttle.step(8);
        assert_eq!(throttle.reserve(), 0);
        throttle.begin(4000, 10);
        throttle.end();
        assert_eq!(throttle.reserve(), 0);
        throttle.begin(4000, 0);
        assert_eq!(throttle.reserve(), 0, "a checkpoint of nothing");
    }
}
