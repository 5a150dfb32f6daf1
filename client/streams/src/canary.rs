//! Deliberate bugs that the tests must catch. Not part of the API, and absent from release builds.

use std::cell::Cell;

/// A bug that a test can plant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Canary {
    /// Every `< stream time - grace` acts as `<=`: windows close a millisecond early.
    InclusiveHorizon,
}

thread_local! {
    static PLANTED: Cell<Option<Canary>> = const { Cell::new(None) };
}

/// Plants a bug on this thread, or removes it.
pub fn plant(canary: Option<Canary>) {
    PLANTED.set(canary);
}

#[inline]
pub(crate) fn is_planted(canary: Canary) -> bool {
    cfg!(debug_assertions) && PLANTED.get() == Some(canary)
}
