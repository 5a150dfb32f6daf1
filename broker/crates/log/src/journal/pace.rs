//! How fast appends may fill the journal while a checkpoint makes room in it.
//!
//! Files become free only at the end of a checkpoint. Appends at full speed would fill what is left long
//! before, and then all stand still until it ends: a second and more with a thousand partitions. So they
//! get a quarter of the room at once, and the rest as the checkpoint gets on.

use std::cell::Cell;

/// The checkpoint under way, if there is one.
#[derive(Default)]
pub(super) struct Pace {
    checkpoint: Cell<Option<Progress>>,
}

#[derive(Clone, Copy)]
struct Progress {
    /// Bytes of the journal that were free when it began.
    room: u64,
    steps: u64,
    done: u64,
}

impl Pace {
    /// A checkpoint of so many steps begins.
    pub(super) fn begin(&self, room: u64, steps: usize) {
        self.checkpoint.set(Some(Progress {
            room,
            steps: steps as u64,
            done: 0,
        }));
    }

    /// It is done with so many more.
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

    /// Bytes of the journal that appends have to leave for now.
    pub(super) fn reserve(&self) -> u64 {
        self.checkpoint.get().map_or(0, |progress| {
            let left = progress.steps.saturating_sub(progress.done);
            progress.room / 4 * 3 / progress.steps.max(1) * left
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_journal_may_be_filled_as_far_as_the_checkpoint_is() {
        let pace = Pace::default();
        assert_eq!(pace.reserve(), 0);
        pace.begin(4000, 10);
        assert_eq!(pace.reserve(), 3000);
        (0..5).for_each(|_| pace.step(1));
        assert_eq!(pace.reserve(), 1500);
        pace.step(8);
        assert_eq!(pace.reserve(), 0);
        pace.begin(4000, 10);
        pace.end();
        assert_eq!(pace.reserve(), 0);
        pace.begin(4000, 0);
        assert_eq!(pace.reserve(), 0, "a checkpoint of nothing");
    }
}
