//! A single-waker slot for tasks on one shard.

use std::cell::RefCell;
use std::task::{Context, Waker};

/// Where a task leaves its waker before it returns `Pending`.
///
/// One task parks here at a time; waking an empty slot does nothing, so the task must look at
/// its condition after it parked.
#[derive(Default)]
pub(super) struct WakeSlot(RefCell<Option<Waker>>);

impl WakeSlot {
    #[inline]
    pub(super) fn park(&self, context: &Context<'_>) {
        let mut waker = self.0.borrow_mut();
        if !waker
            .as_ref()
            .is_some_and(|it| it.will_wake(context.waker()))
        {
            *waker = Some(context.waker().clone());
        }
    }

    #[inline]
    pub(super) fn wake(&self) {
        if let Some(waker) = self.0.take() {
            waker.wake();
        }
    }
}
