//! Tracks whether this thread runs the real or the simulated back end.
//!
//! A running executor registers here, so that free functions such as [`super::now`] and
//! [`super::spawn`] need no handle. A thread without an executor (a test, the HTTP thread) reads
//! the real clock and allocates from the heap, but cannot spawn or sleep through this module.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::sim::Core;

#[derive(Clone)]
pub(super) enum Backend {
    Real,
    Simulated(Rc<Core>),
}

thread_local! {
    static CURRENT: RefCell<Option<Backend>> = const { RefCell::new(None) };
    /// Whether `CURRENT` is the real back end. It has no destructor, which makes it cheaper to read.
    static IS_REAL: Cell<bool> = const { Cell::new(false) };
}

/// Restores the previous back end when the executor stops or panics.
pub(super) struct Entered(Option<Backend>);

pub(super) fn enter(backend: Backend) -> Entered {
    Entered(replace(Some(backend)))
}

impl Drop for Entered {
    fn drop(&mut self) {
        replace(self.0.take());
    }
}

fn replace(backend: Option<Backend>) -> Option<Backend> {
    IS_REAL.set(matches!(backend, Some(Backend::Real)));
    CURRENT.replace(backend)
}

#[inline]
pub(super) fn current() -> Option<Backend> {
    match IS_REAL.get() {
        true => Some(Backend::Real),
        false => unless_real(),
    }
}

#[inline(never)]
fn unless_real() -> Option<Backend> {
    CURRENT.with_borrow(Clone::clone)
}

/// Returns this thread's back end. Panics outside an executor.
#[track_caller]
pub(super) fn expect_current() -> Backend {
    current().expect("called outside an executor: use launch_shard or Simulator::run")
}
