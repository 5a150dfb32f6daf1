//! Tracks whether this thread runs the real or the simulated back end.
//!
//! A running executor registers here, so that free functions such as [`super::now`] and
//! [`super::spawn`] need no handle. A thread without an executor (a test, the HTTP thread) reads
//! the real clock and allocates from the heap, but cannot spawn or sleep through this module.

use std::cell::RefCell;
use std::rc::Rc;

use super::sim::Core;

#[derive(Clone)]
pub(super) enum Backend {
    Real,
    Simulated(Rc<Core>),
}

thread_local! {
    static CURRENT: RefCell<Option<Backend>> = const { RefCell::new(None) };
}

/// Restores the previous back end when the executor stops or panics.
pub(super) struct Entered(Option<Backend>);

pub(super) fn enter(backend: Backend) -> Entered {
    Entered(CURRENT.with(|current| current.borrow_mut().replace(backend)))
}

impl Drop for Entered {
    fn drop(&mut self) {
        let previous = self.0.take();
        CURRENT.with(|current| *current.borrow_mut() = previous);
    }
}

pub(super) fn current() -> Option<Backend> {
    CURRENT.with(|current| current.borrow().clone())
}

/// Returns this thread's back end. Panics outside an executor.
#[track_caller]
pub(super) fn expect_current() -> Backend {
    current().expect("called outside an executor: use launch_shard or Simulator::run")
}
