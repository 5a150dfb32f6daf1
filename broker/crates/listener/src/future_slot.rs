//! A place for one future at a time. Each reuses the first one's allocation.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll};

pub(super) struct FutureSlot<F>(RefCell<Option<Pin<Box<Option<F>>>>>);

impl<F: Future> FutureSlot<F> {
    pub(super) fn new() -> Self {
        Self(RefCell::new(None))
    }

    #[inline]
    pub(super) fn is_occupied(&self) -> bool {
        self.0.borrow().as_ref().is_some_and(|slot| slot.is_some())
    }

    /// `make` saves a copy of the future.
    #[inline]
    pub(super) fn fill(&self, make: impl FnOnce() -> F) {
        let mut slot = self.0.borrow_mut();
        let slot = slot.get_or_insert_with(|| Box::pin(None));
        assert!(slot.is_none(), "a slot holds one future");
        slot.set(Some(make()));
    }

    /// Returns the future's output once, and frees the slot.
    #[inline]
    pub(super) fn poll(&self, context: &mut Context<'_>) -> Option<F::Output> {
        let mut slot = self.0.borrow_mut();
        let slot = slot.as_mut()?;
        let Poll::Ready(output) = slot.as_mut().as_pin_mut()?.poll(context) else {
            return None;
        };
        slot.set(None);
        Some(output)
    }
}
