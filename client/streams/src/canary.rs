//! Deliberate bugs that this repository's tests and kill runs must catch. Only a build with the
//! internal feature `__canaries` can plant one.
#![cfg_attr(
    not(feature = "__canaries"),
    allow(unreachable_pub, reason = "public with the feature")
)]

#[cfg(feature = "__canaries")]
pub(crate) use planted::is_planted;
#[cfg(feature = "__canaries")]
pub use planted::{plant, plant_in_process};

/// A bug that a test can plant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Canary {
    /// Every `< stream time - grace` acts as `<=`: windows close a millisecond early.
    InclusiveHorizon,
    /// A transaction without input has no offsets, so nothing fences it.
    UnchangedOffsetsNotSent,
    /// A restore misses the commits behind an open transaction (KAFKA-10167).
    RestoreEndsAtLastStableOffset,
}

#[cfg(not(feature = "__canaries"))]
pub(crate) fn is_planted(_: Canary) -> bool {
    false
}

#[cfg(feature = "__canaries")]
mod planted {
    use std::cell::Cell;
    use std::sync::OnceLock;

    use super::Canary;

    static IN_PROCESS: OnceLock<Canary> = OnceLock::new();

    thread_local! {
        static ON_THREAD: Cell<Option<Canary>> = const { Cell::new(None) };
    }

    /// Plants a bug on this thread, or removes it.
    pub fn plant(canary: Option<Canary>) {
        ON_THREAD.set(canary);
    }

    /// Plants a bug on all threads of a debug build, for good.
    pub fn plant_in_process(canary: Canary) {
        IN_PROCESS.set(canary).expect("a process plants one canary");
    }

    pub(crate) fn is_planted(canary: Canary) -> bool {
        let in_process = IN_PROCESS.get().filter(|_| cfg!(debug_assertions));
        ON_THREAD.get().or(in_process.copied()) == Some(canary)
    }
}
